import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer } from 'node:net';

/** A loopback address that refuses connections. */
export interface ClosedPort extends Disposable {
  readonly address: string;
}

/**
 * Reserves a port on which nothing listens: the local end of an open connection. Unlike a port that was merely free,
 * it is not given to another test's server before it is disposed of.
 */
export async function closedPort(): Promise<ClosedPort> {
  const server = createServer((peer) => peer.resume()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  // With an explicit local address the socket is bound, so no other connection shares its port.
  const socket = connect({ host: '127.0.0.1', port, localAddress: '127.0.0.1' });
  await Promise.all([once(socket, 'connect'), once(server, 'connection')]);
  server.close();
  return { address: `127.0.0.1:${socket.localPort}`, [Symbol.dispose]: () => void socket.destroy() };
}
