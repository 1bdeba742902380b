import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer } from 'node:http';
import https from 'node:https';
import type { AddressInfo } from 'node:net';
import { CERTIFICATE } from '../access/certificate.ts';
import { SeededRandom } from '../random.ts';

/** A fault to inject into a request. */
export type Fault =
  /** The proxy responds with this status, without forwarding the request. */
  | { readonly kind: 'refuse'; readonly status: number; readonly retryAfter?: number }
  /** The connection is reset, before or (`done`) after the API server has handled the request. */
  | { readonly kind: 'reset'; readonly done: boolean }
  | { readonly kind: 'delay'; readonly ms: number }
  /** A read gets the oldest response that the proxy has stored for its URL. */
  | { readonly kind: 'stale' }
  /** A watch is cut after this many lines. */
  | { readonly kind: 'cut'; readonly after: number }
  /** A watch stays open, but falls silent after this many lines. */
  | { readonly kind: 'silence'; readonly after: number }
  /** A watch gets a 410 Expired event after this many lines. */
  | { readonly kind: 'expire'; readonly after: number };

/** A request, as the proxy sees it. */
export interface Seen {
  readonly method: string;
  readonly path: string;
  readonly query: URLSearchParams;
  readonly watch: boolean;
  /** Whether the request is a write. */
  readonly write: boolean;
}

/** Chooses the fault for a request, if any. */
export type Plan = (request: Seen) => Fault | undefined;

const REASONS: Readonly<Record<number, string>> = {
  403: 'Forbidden',
  404: 'NotFound',
  409: 'Conflict',
  410: 'Expired',
  429: 'TooManyRequests',
  500: 'InternalError',
  503: 'ServiceUnavailable',
};
const MAX_STALE_RESPONSES = 8;
const NEWLINE = 0x0a;

/** An HTTP proxy that injects faults into requests to an API server. */
export class KubeFaults {
  /** The proxy's plain HTTP address. */
  readonly url: string;
  /** All requests in order, including refused ones. */
  readonly seen: Seen[] = [];
  /** The faults so far. */
  readonly done: Fault[] = [];
  plan: Plan = () => undefined;
  readonly #next: { readonly matches: (request: Seen) => boolean; readonly fault: Fault }[] = [];
  readonly #target: URL;
  readonly #agent = new https.Agent({ keepAlive: true, ca: CERTIFICATE });
  readonly #server;
  readonly #responses = new Map<string, Buffer[]>();
  readonly #watches = new Set<ServerResponse>();

  static async start(target: string): Promise<KubeFaults> {
    const server = createServer();
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    return new KubeFaults(new URL(target), server);
  }

  private constructor(target: URL, server: ReturnType<typeof createServer>) {
    this.#target = target;
    this.#server = server;
    this.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    server.on('request', (request, response) => void this.#handle(request, response));
  }

  /** Applies `fault` once, to the next request that matches. Takes precedence over {@link plan}. */
  next(matches: (request: Seen) => boolean, fault: Fault): void {
    this.#next.push({ matches, fault });
  }

  /** Cuts all open watches. */
  cutWatches(): void {
    for (const response of this.#watches) response.destroy();
  }

  /** Number of write requests so far. */
  get writes(): number {
    return this.seen.filter(({ write }) => write).length;
  }

  async close(): Promise<void> {
    this.#server.close();
    this.#server.closeAllConnections();
    this.#agent.destroy();
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    response.on('error', () => {});
    const url = new URL(request.url ?? '/', this.#target);
    const method = request.method ?? 'GET';
    const watch = url.searchParams.get('watch') === 'true';
    const seen = { method, path: url.pathname, query: url.searchParams, watch, write: method !== 'GET' };
    this.seen.push(seen);
    const body: Buffer[] = [];
    for await (const chunk of request as AsyncIterable<Buffer>) body.push(chunk);
    const next = this.#next.findIndex(({ matches }) => matches(seen));
    const fault = next === -1 ? this.plan(seen) : this.#next.splice(next, 1)[0]?.fault;
    if (fault !== undefined) this.done.push(fault);
    if (fault?.kind === 'refuse') return refuse(response, fault.status, fault.retryAfter);
    if (fault?.kind === 'reset' && !fault.done) return cut(response);
    if (fault?.kind === 'delay') await new Promise((resolve) => setTimeout(resolve, fault.ms));
    if (fault?.kind === 'stale') {
      const oldest = this.#responses.get(url.href)?.[0];
      if (oldest !== undefined) {
        response.writeHead(200, { 'content-type': 'application/json' }).end(oldest);
        return;
      }
    }
    if (watch) {
      // Registered before the response, so that a watch that is still opening is cut too.
      this.#watches.add(response);
      response.on('close', () => this.#watches.delete(response));
    }
    const { host: _, ...headers } = request.headers;
    const onward = https.request(url, { method, headers, agent: this.#agent }, (upstream) => {
      if (fault?.kind === 'reset') {
        upstream.resume();
        upstream.on('end', () => cut(response));
      } else if (watch && upstream.statusCode === 200) this.#relayWatch(upstream, response, fault);
      else this.#relay(url.href, method, upstream, response);
    });
    onward.on('error', () => cut(response));
    response.on('close', () => onward.destroy());
    onward.end(Buffer.concat(body));
  }

  #relay(href: string, method: string, upstream: IncomingMessage, response: ServerResponse): void {
    const chunks: Buffer[] = [];
    upstream.on('data', (chunk: Buffer) => chunks.push(chunk));
    upstream.on('error', () => cut(response));
    upstream.on('end', () => {
      const body = Buffer.concat(chunks);
      if (method === 'GET' && upstream.statusCode === 200) {
        const responses = this.#responses.get(href) ?? [];
        responses.push(body);
        if (responses.length > MAX_STALE_RESPONSES) responses.shift();
        this.#responses.set(href, responses);
      }
      const { 'transfer-encoding': _, ...headers } = upstream.headers;
      response.writeHead(upstream.statusCode ?? 500, headers).end(body);
    });
  }

  #relayWatch(upstream: IncomingMessage, response: ServerResponse, fault: Fault | undefined): void {
    response.writeHead(200, { 'content-type': 'application/json' });
    response.flushHeaders();
    upstream.on('error', () => cut(response));
    upstream.on('end', () => response.end());
    const limit = fault !== undefined && 'after' in fault ? fault.after : Infinity;
    let lines = 0;
    const inject = (): void => {
      upstream.destroy();
      if (fault?.kind === 'cut') cut(response);
      if (fault?.kind === 'expire') {
        const status = { kind: 'Status', code: 410, reason: 'Expired', message: 'too old resource version' };
        response.end(`${JSON.stringify({ type: 'ERROR', object: status })}\n`);
      }
    };
    if (limit === 0) return inject();
    upstream.on('data', (chunk: Buffer) => {
      let from = 0;
      for (let at = chunk.indexOf(NEWLINE); at !== -1; at = chunk.indexOf(NEWLINE, from)) {
        response.write(chunk.subarray(from, at + 1));
        from = at + 1;
        if (++lines >= limit) return inject();
      }
      response.write(chunk.subarray(from));
    });
  }
}

/** Probabilities of faults per request; any other request succeeds. */
export interface Rates {
  /** Any of 409 (only writes), 410 (only reads), 429, 500 and 503. */
  readonly refuse?: number;
  readonly reset?: number;
  readonly delay?: number;
  readonly stale?: number;
  /** For watches: cut, silence or expire. */
  readonly watch?: number;
}

/** Draws faults at random, from a seed. */
export function seededPlan(seed: number, rates: Rates): Plan {
  const random = new SeededRandom(seed);
  return ({ watch, write }) => {
    if (watch) {
      if (!random.chance(rates.watch ?? 0)) return undefined;
      const kind = (['cut', 'cut', 'expire', 'silence'] as const)[random.below(4)] ?? 'cut';
      return { kind, after: random.below(6) };
    }
    if (random.chance(rates.refuse ?? 0)) {
      const statuses = write ? [409, 429, 500, 503] : [410, 429, 500, 503];
      const status = statuses[random.below(4)] ?? 500;
      return { kind: 'refuse', status, ...(status === 429 ? { retryAfter: 0 } : {}) };
    }
    if (random.chance(rates.reset ?? 0)) return { kind: 'reset', done: random.chance(0.5) };
    if (random.chance(rates.delay ?? 0)) return { kind: 'delay', ms: random.below(50) };
    if (!write && random.chance(rates.stale ?? 0)) return { kind: 'stale' };
    return undefined;
  };
}

function refuse(response: ServerResponse, code: number, retryAfter: number | undefined): void {
  const reason = REASONS[code] ?? 'Unknown';
  response.writeHead(code, {
    'content-type': 'application/json',
    ...(retryAfter === undefined ? {} : { 'retry-after': `${retryAfter}` }),
  });
  response.end(
    JSON.stringify({ kind: 'Status', status: 'Failure', code, reason, message: `planned: ${reason}` }),
  );
}

function cut(response: ServerResponse): void {
  response.socket?.resetAndDestroy();
  response.destroy();
}
