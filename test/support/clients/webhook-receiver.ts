import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { createServer } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { Webhook } from 'standardwebhooks';
import { Inbox } from '../inbox.ts';

/** A request that a receiver has got. It stays unanswered until the test responds. */
export interface Received {
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly body: string;
  readonly response: ServerResponse;
}

/** A receiver of webhooks on loopback. */
export class WebhookReceiver {
  readonly requests = new Inbox<Received>();
  port = 0;
  readonly #server: Server;

  constructor(tls?: { key: string; cert: string }) {
    const receive = (request: IncomingMessage, response: ServerResponse): void => {
      const headers = request.headers as Record<string, string>;
      text(request).then(
        (body) => this.requests.push({ path: request.url!, headers, body, response }),
        () => {},
      );
    };
    this.#server = tls ? createTlsServer(tls, receive) : createServer(receive);
  }

  get origin(): string {
    return `http://127.0.0.1:${this.port}`;
  }

  async start(port = 0): Promise<this> {
    await once(this.#server.listen(port, '127.0.0.1'), 'listening');
    this.port = (this.#server.address() as AddressInfo).port;
    return this;
  }

  /** Takes the next request to a path, without answering it. */
  next(path: string): Promise<Received> {
    return this.requests.next((request) => request.path === path);
  }

  /** Takes the next request to a path, and answers it. */
  async answer(path: string, status = 204): Promise<Received> {
    const request = await this.next(path);
    request.response.writeHead(status).end();
    return request;
  }

  /** The requests to a path that no test has taken. */
  pending(path: string): Received[] {
    return this.requests.pending.filter((request) => request.path === path);
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }
}

/** Generates a signing secret. */
export function webhookSecret(): string {
  return `whsec_${randomBytes(32).toString('base64')}`;
}

/** The JSON of a request. Throws unless the reference library accepts its signature. */
export function verified({ body, headers }: Received, secret: string): ReturnType<typeof JSON.parse> {
  return new Webhook(secret).verify(body, headers);
}
