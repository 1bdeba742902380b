import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect } from 'node:net';

/** The only way in which webhooks reach other machines. */
export interface Network {
  /** Returns the IP addresses of a DNS name. */
  resolve(name: string): Promise<readonly string[]>;
  /** Opens a TCP connection to an IP address. `signal` aborts the attempt, but not an open connection. */
  connect(address: string, port: number, signal: AbortSignal): Promise<Socket>;
}

/** The resolver and the sockets of this machine. */
export const systemNetwork: Network = {
  resolve: async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
  async connect(host, port, signal) {
    const socket = connect({ host, port, noDelay: true });
    try {
      await once(socket, 'connect', { signal });
      return socket;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  },
};
