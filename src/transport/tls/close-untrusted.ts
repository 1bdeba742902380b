import type { X509Certificate } from 'node:crypto';
import type { Server, TLSSocket } from 'node:tls';
import { authoritiesIn } from './certificates.ts';
import type { TlsSource } from './reloader.ts';

/**
 * When the client CAs change, closes the connections whose certificate none of them has signed. Checking only new
 * handshakes would let the holder of a stolen certificate stay connected forever.
 */
export function closeUntrusted(server: Server, tls: TlsSource): void {
  const open = new Set<TLSSocket>();
  server.on('secureConnection', (socket) => {
    if (!socket.authorized) return;
    open.add(socket);
    socket.once('close', () => open.delete(socket));
  });
  tls.watch(({ clientCa }) => {
    if (clientCa === null) return;
    const authorities = authoritiesIn(clientCa);
    for (const socket of open) if (!isTrusted(socket, authorities)) socket.destroy();
  });
}

/** Whether one of the CAs has signed the client's certificate, or another certificate in its chain. */
function isTrusted(socket: TLSSocket, authorities: readonly X509Certificate[]): boolean {
  for (let each = socket.getPeerX509Certificate(); each; each = each.issuerCertificate) {
    const certificate = each;
    const isSignedBy = (authority: X509Certificate): boolean =>
      certificate.checkIssued(authority) && certificate.verify(authority.publicKey);
    if (authorities.some(isSignedBy)) return true;
  }
  return false;
}
