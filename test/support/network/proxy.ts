import type { AddressInfo, Socket } from 'node:net';
import { connect, createServer } from 'node:net';

/** A TCP proxy between a client and a broker, which injects network faults. */
export interface Proxy {
  readonly address: string;
  /** The number of connections so far. */
  readonly accepted: number;
  /** Whether the connection that the server sees coming from this `host:port` passes through the proxy. */
  carries(peer: string): boolean;
  /** Breaks all connections. New ones can be made at once. */
  cut(): void;
  /** Breaks all connections, and refuses new ones until it is called with `false`. */
  shut(isRefusing: boolean): void;
  /** Stalls the current connections without closing them, until it is called with `false`. */
  stall(stalled: boolean): void;
  close(): Promise<void>;
}

/** Starts a proxy in front of `127.0.0.1:port`. */
export async function startProxy(port: number): Promise<Proxy> {
  const pairs = new Set<readonly [Socket, Socket]>();
  let refuses = false;
  let accepted = 0;
  const server = createServer((near) => {
    accepted++;
    if (refuses) return void near.destroy();
    const far = connect(port, '127.0.0.1');
    const pair = [near, far] as const;
    pairs.add(pair);
    near.pipe(far).pipe(near);
    for (const socket of pair) {
      socket.on('error', () => {});
      socket.on('close', () => {
        pairs.delete(pair);
        near.destroy();
        far.destroy();
      });
    }
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const cut = (): void => {
    for (const [near, far] of pairs) {
      near.resetAndDestroy();
      far.resetAndDestroy();
    }
  };
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    get accepted() {
      return accepted;
    },
    carries: (peer) => [...pairs].some(([, far]) => peer.endsWith(`:${far.localPort}`)),
    cut,
    shut(isRefusing) {
      refuses = isRefusing;
      if (isRefusing) cut();
    },
    stall(stalled) {
      for (const [near, far] of pairs) {
        if (stalled) {
          near.unpipe(far).pause();
          far.unpipe(near).pause();
        } else near.pipe(far).pipe(near);
      }
    },
    close() {
      cut();
      return new Promise((resolve) => server.close(() => resolve()));
    },
  };
}
