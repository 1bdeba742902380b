import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import type { CallInfo } from '../call-info.ts';

/** What the connection of a request reveals about its sender. */
export type Peer = Pick<CallInfo, 'address' | 'certificate' | 'peer'>;

/** Describes the other end of a connection. Without `isDirect`, the address is withheld, so the peer is never local. */
export function peerOf(socket: Socket, isDirect: boolean): Peer {
  return {
    peer: `${socket.remoteAddress ?? ''}:${socket.remotePort ?? 0}`,
    address: isDirect ? socket.remoteAddress : undefined,
    certificate: () => {
      const verified = socket instanceof TLSSocket && socket.authorized;
      const certificate = verified ? socket.getPeerCertificate() : undefined;
      return certificate?.raw ? certificate : undefined;
    },
  };
}
