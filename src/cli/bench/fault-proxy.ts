import { once } from 'node:events';
import type { AddressInfo, Server, Socket } from 'node:net';
import { connect, createServer } from 'node:net';

/** A proxy to a broker, on loopback, that breaks connections on demand. */
export class FaultProxy {
  private readonly server: Server;
  private readonly pairs: (readonly [Socket, Socket])[] = [];
  private nextIndex = 0;
  /** Number of broken connections. */
  broken = 0;

  /** Starts forwarding to a host and port. */
  static async start(host: string, port: number): Promise<FaultProxy> {
    const proxy = new FaultProxy(host, port);
    proxy.server.listen(0, '127.0.0.1');
    await once(proxy.server, 'listening');
    return proxy;
  }

  private constructor(host: string, port: number) {
    this.server = createServer((client) => {
      const upstream = connect(port, host);
      const pair = [client, upstream] as const;
      this.pairs.push(pair);
      const end = (): void => {
        client.destroy();
        upstream.destroy();
        const index = this.pairs.indexOf(pair);
        if (index >= 0) this.pairs.splice(index, 1);
      };
      for (const socket of pair) {
        socket.setNoDelay(true);
        socket.on('error', end);
        socket.on('close', end);
      }
      client.pipe(upstream).pipe(client);
    });
  }

  /** The address for clients. */
  get address(): string {
    return `127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  /** Resets one connection, chosen round-robin. */
  break(): void {
    const pair = this.pairs[this.nextIndex++ % Math.max(1, this.pairs.length)];
    if (pair === undefined) return;
    this.broken++;
    for (const socket of pair) socket.resetAndDestroy();
  }

  close(): void {
    this.server.close();
    for (const pair of [...this.pairs]) for (const socket of pair) socket.destroy();
  }
}
