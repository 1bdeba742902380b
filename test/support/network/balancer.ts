import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, request } from 'node:http';
import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import { connect, createServer as createHttp2Server } from 'node:http2';
import type { AddressInfo, Server, Socket } from 'node:net';
import { pipeline } from 'node:stream';

/** The ports of a broker on 127.0.0.1. */
export interface Backend {
  readonly httpPort: number;
  readonly grpcPort: number;
}

/** A load balancer that sends each HTTP request and each gRPC call to the next broker. It never retries. */
export class Balancer {
  /** The brokers that get calls. A test may replace them at any time. */
  backends: readonly Backend[] = [];
  /** Overrides the broker of a gRPC call, given its path. */
  route: (path: string) => Backend | undefined = () => undefined;
  readonly #http = createServer((incoming, response) => this.#forwardRequest(incoming, response));
  readonly #grpc = createHttp2Server().on('stream', (call, headers) => this.#forwardCall(call, headers));
  readonly #sockets = new Set<Socket>();
  #calls = 0;

  static async start(): Promise<Balancer> {
    const balancer = new Balancer();
    await Promise.all([balancer.#http, balancer.#grpc].map((server) => balancer.#listen(server)));
    return balancer;
  }

  get origin(): string {
    return `http://${addressOf(this.#http)}`;
  }

  get grpcAddress(): string {
    return addressOf(this.#grpc);
  }

  close(): void {
    this.#http.close();
    this.#grpc.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  async #listen(server: Server): Promise<void> {
    server.on('connection', (socket) => {
      this.#sockets.add(socket.on('close', () => this.#sockets.delete(socket)));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
  }

  #next(): Backend {
    return this.backends[this.#calls++ % this.backends.length]!;
  }

  #forwardRequest(incoming: IncomingMessage, response: ServerResponse): void {
    const { method, url: path, headers } = incoming;
    const port = this.#next().httpPort;
    const outgoing = request({ host: '127.0.0.1', port, method, path, headers, agent: false }, (answer) => {
      response.writeHead(answer.statusCode!, answer.headers).flushHeaders();
      pipeline(answer, response, () => {});
    });
    outgoing.on('error', () => response.destroy());
    response.on('close', () => outgoing.destroy());
    incoming.pipe(outgoing);
  }

  #forwardCall(call: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    const { grpcPort } = this.route(headers[':path']!) ?? this.#next();
    const session = connect(`http://127.0.0.1:${grpcPort}`);
    const outgoing = session.request(headers);
    for (const emitter of [session, outgoing, call]) emitter.on('error', () => {});
    let trailers: IncomingHttpHeaders = { 'grpc-status': '14', 'grpc-message': 'the broker has gone' };
    outgoing.on('trailers', (received) => (trailers = received));
    outgoing.on('response', (received) => {
      if (call.destroyed) return;
      const isLast = 'grpc-status' in received;
      call.respond(received, { endStream: isLast, waitForTrailers: !isLast });
      outgoing.on('data', (chunk) => call.write(chunk));
    });
    outgoing.on('close', () => call.end());
    call.on('wantTrailers', () => call.sendTrailers(trailers));
    call.on('close', () => session.destroy());
    call.pipe(outgoing);
  }
}

function addressOf(server: Server): string {
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}
