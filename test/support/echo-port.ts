import { once } from 'node:events';
import type { AddressInfo, Server, Socket } from 'node:net';
import { createServer } from 'node:net';
import { setImmediate as turn } from 'node:timers/promises';
import { createServer as createTlsServer } from 'node:tls';
import type { CallParts, Handler, Method, ServerCall } from '../../src/transport/grpc/call.ts';
import { Calls } from '../../src/transport/grpc/call.ts';
import type { ConnectionOptions } from '../../src/grpc/connection.ts';
import { Connection } from '../../src/grpc/connection.ts';
import type { Clock } from '../../src/std/clock.ts';
import { systemClock } from '../../src/std/system.ts';
import { identityMethod } from '../../src/wire/native/service.ts';
import { statusOf } from '../../src/wire/native/status.ts';
import { CERTIFICATE, KEY } from './certificate.ts';
import { until } from './inbox.ts';

type Call = ServerCall<Buffer, Buffer>;

/** Methods of a service that returns what it gets. */
export const ECHO = {
  /** One message for one. */
  one: identityMethod('/test.Echo/One', { requestStream: false, responseStream: false }),
  /** Each message as it comes. */
  each: identityMethod('/test.Echo/Each', { requestStream: true, responseStream: true }),
  /** All messages as one. */
  joined: identityMethod('/test.Echo/Joined', { requestStream: true, responseStream: false }),
  /** The first message, whatever comes after it. */
  first: identityMethod('/test.Echo/First', { requestStream: true, responseStream: true }),
  /** One message, byte by byte. */
  bytes: identityMethod('/test.Echo/Bytes', { requestStream: false, responseStream: true }),
};

const HANDLERS: Readonly<Record<keyof typeof ECHO, Handler<Buffer, Buffer>>> = {
  one: (call, respond) => void turn().then(() => respond(null, call.request)),
  each: (call) => {
    call.on('data', (message) => {
      if (!call.write(message, () => call.resume())) call.pause();
    });
    call.on('end', () => call.end());
  },
  joined: (call, respond) => {
    const parts: Buffer[] = [];
    call.on('data', (part) => {
      parts.push(part);
      call.pause();
      setImmediate(() => call.resume());
    });
    call.on('end', () => respond(null, Buffer.concat(parts)));
  },
  first: (call) => {
    call.on('data', (message) => {
      call.write(message);
      call.end();
    });
  },
  bytes: (call) => {
    for (const byte of call.request) call.write(Buffer.of(byte));
    call.end();
  },
};

/** A port that echoes, and that counts the memory which its connections hold. */
export class EchoPort implements AsyncDisposable {
  readonly connections = new Set<Connection>();
  readonly #server: Server;
  readonly #options: ConnectionOptions;
  readonly #calls: Calls;
  readonly #clock: Clock;
  /** What each call of a method does, if not echo. */
  readonly handlers: Record<keyof typeof ECHO, Handler<Buffer, Buffer>> = { ...HANDLERS };
  /** The bytes that all connections hold now, and how many of them were closed. */
  held = 0;
  closed = 0;

  private constructor(options: Partial<ConnectionOptions>, parts: Partial<CallParts>, tls: boolean) {
    const serve = (socket: Socket): void => this.#serve(socket);
    this.#server = tls
      ? createTlsServer({ key: KEY, cert: CERTIFICATE, ALPNProtocols: ['h2'] }, serve)
      : createServer(serve);
    this.#options = {
      maxConcurrentStreams: 1000,
      maxAgeMs: Infinity,
      maxAgeGraceMs: 0,
      idleTimeoutMs: Infinity,
      keepaliveMs: Infinity,
      keepaliveTimeoutMs: Infinity,
      ...options,
    };
    const methods = Object.entries(ECHO).map(([name, definition]) => {
      const handler = (call: Call, respond: Parameters<Handler<Buffer, Buffer>>[1]): void =>
        this.handlers[name as keyof typeof ECHO](call, respond);
      return [definition.path, { definition, handler } as unknown as Method] as const;
    });
    this.#clock = parts.clock ?? systemClock;
    this.#calls = new Calls(new Map(methods), {
      clock: systemClock,
      maxMessageBytes: 2 ** 24,
      requestTimeoutMs: Infinity,
      statusOf,
      limited() {},
      ...parts,
    });
  }

  /** Listens on any free port. With `tls`, it shows the certificate for tests. */
  static async open(
    options: Partial<ConnectionOptions> = {},
    parts: Partial<CallParts> = {},
    tls = false,
  ): Promise<EchoPort> {
    const port = new EchoPort(options, parts, tls);
    await once(port.#server.listen(0, '127.0.0.1'), 'listening');
    return port;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** Resolves when all connections are closed. */
  async empty(): Promise<void> {
    await until(() => this.connections.size === 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const connection of this.connections) connection.destroy();
    this.#server.close();
    await this.empty();
  }

  #serve(socket: Socket): void {
    const connection: Connection = new Connection(
      socket,
      this.#clock,
      {
        hold: (bytes) => void (this.held += bytes),
        controlled() {},
        wasted() {},
        broken() {},
        closed: () => {
          this.connections.delete(connection);
          this.closed++;
        },
      },
      (stream, headers) => this.#calls.open(stream, headers),
      this.#options,
    );
    this.connections.add(connection);
  }
}
