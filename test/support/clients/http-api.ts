import { once } from 'node:events';
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { request as httpRequest } from 'node:http';
import type { RequestOptions } from 'node:https';
import { request as httpsRequest } from 'node:https';
import { text } from 'node:stream/consumers';

/** Options of a request. Unlike with `fetch`, any header can be set, and the path is sent as it is. */
export interface Sending extends RequestOptions {
  readonly body?: string | Buffer;
}

/** A complete response. */
export interface Reply {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
  /** The body, parsed if it is JSON. */
  readonly json: ReturnType<typeof JSON.parse>;
}

/** A server-sent event with JSON data. */
export interface SentEvent {
  readonly id: number;
  readonly event: string;
  readonly data: Record<string, unknown>;
}

/** A client of a broker's HTTP port. Each request has its own connection. */
export class HttpClient {
  readonly port: number;
  private readonly defaults: Sending;

  /** With `defaults.ca`, the client uses TLS. */
  constructor(port: number, defaults: Sending = {}) {
    this.port = port;
    this.defaults = defaults;
  }

  get(path: string, options: Sending = {}): Promise<Reply> {
    return this.open(path, options).then(replyOf);
  }

  post(path: string, body: string | Buffer = '', headers: Sending['headers'] = {}): Promise<Reply> {
    return this.open(path, { method: 'POST', body, headers }).then(replyOf);
  }

  /** Publishes a task, and returns its path. */
  async publish(mailbox: string, body = '', query = ''): Promise<string> {
    const reply = await this.post(`/v1/mailboxes/${encodeURIComponent(mailbox)}/tasks?${query}`, body);
    if (reply.status !== 202) throw new Error(`the task was refused: ${reply.text}`);
    return reply.headers.location!;
  }

  /** Resolves as soon as the headers of the response have arrived. */
  async open(path: string, options: Sending = {}): Promise<IncomingMessage> {
    const { body, ...settings } = { ...this.defaults, ...options };
    const headers = { ...this.defaults.headers, ...options.headers };
    const send = settings.ca === undefined ? httpRequest : httpsRequest;
    const request = send({ host: '127.0.0.1', port: this.port, agent: false, path, ...settings, headers });
    // A connection that breaks later fails the response, too.
    request.on('error', () => {});
    const [response] = await once(request.end(body), 'response');
    return response;
  }
}

/** Reads the rest of a response. */
export async function replyOf(response: IncomingMessage): Promise<Reply> {
  const { statusCode = 0, headers } = response;
  const body = await text(response);
  const json = headers['content-type']?.includes('json') && body !== '' ? JSON.parse(body) : undefined;
  return { status: statusCode, headers, text: body, json };
}

/** The complete events in the text of an event stream. */
export function eventsIn(stream: string): SentEvent[] {
  return [...stream.matchAll(/^id: (\d+)\nevent: (\w+)\ndata: ([^\n]*)\n\n/gm)].map(
    ([, id, event, data]) => ({
      id: Number(id),
      event: event!,
      data: JSON.parse(data!),
    }),
  );
}

/** Collects the text of a response as it arrives. `closed` resolves however the response ends. */
export function follow(response: IncomingMessage): { text: string; closed: Promise<unknown> } {
  const followed = { text: '', closed: new Promise((resolve) => response.once('close', resolve)) };
  response.setEncoding('utf8');
  response.on('data', (chunk: string) => (followed.text += chunk)).on('error', () => {});
  return followed;
}
