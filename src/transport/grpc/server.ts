import { lookup } from 'node:dns/promises';
import type { Server, Socket } from 'node:net';
import { createServer } from 'node:net';
import type { Server as TlsServer, TLSSocket } from 'node:tls';
import { createServer as createTlsServer } from 'node:tls';
import type { ServiceDefinition } from '@grpc/grpc-js';
import type { Handler, Method } from './call.ts';
import { Calls } from './call.ts';
import { Connection } from '../../grpc/connection.ts';
import type { GuardCounts, GuardLimits } from '../../grpc/guard.ts';
import { Guard } from '../../grpc/guard.ts';
import type { Clock, Random } from '../../std/clock.ts';
import type { Logger } from '../../std/logger.ts';
import { secureContext } from '../tls/certificates.ts';
import { closeUntrusted } from '../tls/close-untrusted.ts';
import { statusOf } from '../../obs/internal-errors.ts';
import { cantListen } from '../listen.ts';
import type { TlsSource } from '../tls/reloader.ts';

/** Settings of the gRPC port. Times in milliseconds, sizes in bytes. */
export interface GrpcOptions extends GuardLimits {
  /** The largest message that is accepted. */
  readonly maxMessageBytes: number;
  readonly host: string;
  readonly port: number;
  /** This process's own port, if `port` is shared by several processes. */
  readonly ownPort?: number | undefined;
  readonly keepaliveMs: number;
  readonly keepaliveTimeoutMs: number;
  readonly maxConnectionAgeMs: number;
  /** How long running calls may continue after that. 0 means as long as they need. */
  readonly maxConnectionAgeGraceMs: number;
  readonly maxConcurrentStreams: number;
  /** How long a connection may stay open without calls. */
  readonly idleTimeoutMs: number;
  readonly tls?: TlsSource | undefined;
}

/** A service, and a {@link Handler} for each of its methods. */
export interface Service {
  readonly definition: ServiceDefinition;
  readonly implementation: Readonly<Record<string, unknown>>;
}

/** The dependencies of the gRPC port, apart from its services. */
export interface GrpcParts {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly counts: GuardCounts;
}

/** Connections end up to a tenth earlier or later than at their age, so that their clients don't all come back at once. */
const AGE_SPREAD = 0.1;

/** The gRPC port. It serves the given services, and a {@link Guard} limits its connections. */
export class GrpcServer {
  private readonly options: GrpcOptions;
  private readonly parts: GrpcParts;
  private readonly guard: Guard;
  private readonly calls: Calls;
  private readonly servers: Server[] = [];

  constructor(services: readonly Service[], parts: GrpcParts, options: GrpcOptions) {
    const { clock, logger, counts } = parts;
    this.parts = parts;
    this.options = options;
    const guard = new Guard({ limits: options, clock, logger, counts });
    this.guard = guard;
    this.calls = new Calls(methodsOf(services), {
      clock,
      maxMessageBytes: options.maxMessageBytes,
      requestTimeoutMs: options.requestTimeoutMs,
      statusOf,
      limited: ({ connection }, key, what) => guard.met(key, connection.socket.remoteAddress, what),
    });
  }

  /** The number of open connections. */
  get connections(): number {
    return this.guard.open;
  }

  /**
   * Starts listening, and returns the port.
   *
   * @throws HubError `conflict` if the address is not available.
   */
  async listen(): Promise<number> {
    const { port, ownPort } = this.options;
    this.guard.start();
    const bound = await this.bind(port);
    if (ownPort !== undefined) await this.bind(ownPort);
    return bound;
  }

  /** Accepts no new calls. Resolves when the running ones have ended, but no later than after `deadlineMs`. */
  async close(deadlineMs: number): Promise<void> {
    const { clock } = this.parts;
    const closed = this.servers.map((server) => new Promise((resolve) => server.close(resolve)));
    for (const connection of this.guard.connections()) connection.close();
    await new Promise<void>((resolve) => {
      const force = clock.after(deadlineMs, () => {
        for (const connection of this.guard.connections()) connection.destroy();
        // A peer that vanished is not waited for.
        resolve();
      });
      void Promise.all(closed).then(() => {
        force.cancel();
        resolve();
      });
    });
    this.guard.stop();
  }

  /** Listens on all addresses of the host; `localhost` has two. */
  private async bind(port: number): Promise<number> {
    const { host } = this.options;
    const enter = this.entrance();
    let bound = port;
    let unavailable: Error | undefined;
    try {
      const addresses =
        host === '' ? [undefined] : (await lookup(host, { all: true })).map(({ address }) => address);
      for (const address of new Set(addresses)) {
        try {
          bound = await this.open(enter, bound, address);
        } catch (error) {
          // A machine without IPv6 may still know an address of it.
          if ((error as NodeJS.ErrnoException).code !== 'EADDRNOTAVAIL') throw error;
          unavailable = error as Error;
        }
      }
      if (this.servers.length === 0 && unavailable) throw unavailable;
      return bound;
    } catch (error) {
      throw cantListen(
        host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`,
        'grpc.port',
        error as Error,
      );
    }
  }

  private open(enter: (socket: Socket) => void, port: number, host: string | undefined): Promise<number> {
    const server = createServer({ pauseOnConnect: true });
    // Otherwise, while all workers are full, they would pass a connection on to each other instead of refusing it.
    Object.assign(server, { maxConnections: this.options.maxConnections, dropMaxConnection: true });
    server.on('drop', (dropped) => {
      this.guard.met('grpc.maxConnections', dropped?.remoteAddress, 'a connection was refused');
    });
    server.on('connection', (socket: Socket) => {
      // An error that nobody listens for would end the process.
      socket.on('error', () => {});
      this.guard.admit(socket, () => enter(socket));
    });
    return new Promise((resolve, reject) => {
      server.once('error', reject);
      server.listen({ port, host }, () => {
        server.off('error', reject);
        this.servers.push(server);
        const address = server.address();
        resolve(typeof address === 'object' && address ? address.port : port);
      });
    });
  }

  /** What a connection passes on its way to being served: TLS, if it is configured. */
  private entrance(): (socket: Socket) => void {
    const { tls } = this.options;
    if (!tls) return (socket) => this.serve(socket);
    const server = this.encrypted(tls);
    return (socket) => {
      socket.read(0);
      server.emit('connection', socket);
    };
  }

  private encrypted(tls: TlsSource): TlsServer {
    const { clientCa } = tls.current;
    const server = createTlsServer({
      ...secureContext(tls.current),
      ALPNProtocols: ['h2'],
      requestCert: clientCa !== null,
      rejectUnauthorized: clientCa !== null && tls.clientCertificates === 'require',
      handshakeTimeout: this.options.handshakeTimeoutMs,
    });
    tls.watch((material) => server.setSecureContext(secureContext(material)));
    closeUntrusted(server, tls);
    server.on('secureConnection', (socket) => {
      if (socket.alpnProtocol === 'h2') return this.serve(socket);
      this.parts.counts.broken('protocol');
      socket.destroy();
    });
    server.on('tlsClientError', (_: Error, socket: TLSSocket & { readonly _parent?: Socket }) => {
      this.parts.counts.broken('tls');
      const { authorizationError: why, _parent: plain } = socket;
      // Node does not tell the client why. Only the socket below still knows its address.
      if (why)
        this.guard.tell('tls.clientCaFile', plain?.remoteAddress, `a client certificate is refused: ${why}`);
    });
    return server;
  }

  private serve(socket: Socket): void {
    const { clock, random } = this.parts;
    const { maxConnectionAgeMs, maxConnectionAgeGraceMs: maxAgeGraceMs } = this.options;
    const maxAgeMs = maxConnectionAgeMs * (1 - AGE_SPREAD + 2 * AGE_SPREAD * random.float());
    this.guard.watch(
      (keeper) =>
        new Connection(socket, clock, keeper, (stream, headers) => this.calls.open(stream, headers), {
          ...this.options,
          maxAgeMs,
          maxAgeGraceMs,
        }),
    );
    socket.resume();
  }
}

function methodsOf(services: readonly Service[]): ReadonlyMap<string, Method> {
  const methods = services.flatMap(({ definition, implementation }) =>
    Object.entries(definition).map(([name, method]) => {
      const handler = implementation[name] ?? implementation[method.originalName ?? ''];
      if (typeof handler !== 'function') throw new Error(`there is no handler for ${method.path}`);
      return [method.path, { definition: method, handler: handler as Handler<unknown, unknown> }] as const;
    }),
  );
  return new Map(methods);
}
