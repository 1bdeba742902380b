import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:http';
import type { Socket } from 'node:net';
import { isIP } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { Clock } from '../../std/clock.ts';
import { messageOf } from '../../std/errors.ts';
import { retryAfterMsOf } from '../../std/retry-after.ts';
import type { AllowList } from './allow-list.ts';
import { hostOf } from './allow-list.ts';
import type { Network } from './network.ts';
import { signatureHeaders } from './signature.ts';

/** How many addresses of one name are tried. They share the time of the request. */
const MAX_ADDRESSES = 4;

/**
 * Sends signed requests to allowed receivers. It connects to the very address that it has checked, and uses that socket
 * without an agent, so neither a second DNS answer nor a proxy variable can divert a request. It follows no redirect,
 * and reads no response body.
 */
export class Sender {
  readonly #options: SenderOptions;
  /** Lookups block threads of a small pool, so all requests to a name with a slow DNS server share one. */
  readonly #lookups = new Map<string, Promise<readonly string[]>>();

  constructor(options: SenderOptions) {
    this.#options = options;
  }

  /** Makes one attempt. Rejects only if `signal` aborts. */
  async send(message: Message, signal: AbortSignal): Promise<SendOutcome> {
    const { allowList, clock, timeoutMs } = this.#options;
    const refusal = allowList.refusal(message.url);
    if (refusal !== undefined) return { result: 'refused', reason: refusal };
    using limit = timeLimit(clock, timeoutMs, signal);
    try {
      return await this.#attempt(message, limit.signal);
    } catch (error) {
      signal.throwIfAborted();
      const reason = limit.signal.aborted
        ? `no response within ${timeoutMs} ms (webhooks.timeoutMs)`
        : messageOf(error);
      return { result: 'failed', reason };
    }
  }

  async #attempt(message: Message, signal: AbortSignal): Promise<SendOutcome> {
    const { allowList, clock, secrets } = this.#options;
    const url = new URL(message.url);
    const host = hostOf(url);
    const resolved = isIP(host) === 0 ? await this.#resolve(host, signal) : [host];
    const addresses = resolved.filter((address) => allowList.allowsAddress(url, address));
    if (addresses.length === 0) {
      const reason = `${host} resolves to [${resolved.join(', ')}], and to no public address (webhooks.allowNetworks)`;
      return { result: 'refused', reason };
    }
    const port = Number(url.port) || (url.protocol === 'https:' ? 443 : 80);
    const socket = await this.#connect(addresses.slice(0, MAX_ADDRESSES), port, signal);
    try {
      const headers = { ...message.headers, ...signatureHeaders(message, secrets(), clock.now()) };
      return outcomeOf(await post(socket, url, { headers, body: message.body }, signal), clock.now());
    } finally {
      socket.destroy();
    }
  }

  async #resolve(name: string, signal: AbortSignal): Promise<readonly string[]> {
    signal.throwIfAborted();
    let lookup = this.#lookups.get(name);
    if (!lookup) {
      lookup = this.#options.network.resolve(name).finally(() => this.#lookups.delete(name));
      this.#lookups.set(name, lookup);
    }
    const addresses = await Promise.race([lookup, once(signal, 'abort').then(() => [])]);
    signal.throwIfAborted();
    return addresses;
  }

  async #connect(addresses: readonly string[], port: number, signal: AbortSignal): Promise<Socket> {
    const { network, clock, timeoutMs } = this.#options;
    for (const address of addresses.slice(0, -1)) {
      using share = timeLimit(clock, timeoutMs / addresses.length, signal);
      const socket = await network.connect(address, port, share.signal).catch(() => undefined);
      if (socket) return socket;
      signal.throwIfAborted();
    }
    return network.connect(addresses.at(-1)!, port, signal);
  }
}

/** The dependencies of a {@link Sender}. */
export interface SenderOptions {
  readonly allowList: AllowList;
  readonly network: Network;
  /** The current signing secrets. */
  readonly secrets: () => readonly string[];
  readonly timeoutMs: number;
  readonly clock: Clock;
}

/** One notification for one receiver. */
export interface Message {
  /** The same in every attempt. */
  readonly id: string;
  /** Of the task, which selects the secrets. */
  readonly namespace: string;
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

/** How an attempt has ended. `refused`: by the allow list. `gone`: the receiver wants no further requests. */
export type SendOutcome = { readonly result: 'delivered' } | SendFailure;

/** An attempt that has not delivered its message. */
export interface SendFailure {
  readonly result: 'failed' | 'refused' | 'gone';
  readonly reason: string;
  /** The delay that the receiver has asked for, in milliseconds. It may be of any size. */
  readonly retryAfterMs?: number | undefined;
}

/** Resolves with the response, whose body is discarded. */
function post(
  socket: Socket,
  url: URL,
  { headers, body }: Pick<Message, 'headers' | 'body'>,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const host = hostOf(url);
  const createConnection = (): Socket =>
    url.protocol === 'https:'
      ? connectTls({ socket, host, ...(isIP(host) === 0 ? { servername: host } : {}) })
      : socket;
  return new Promise((resolve, reject) => {
    request({
      method: 'POST',
      path: url.pathname + url.search,
      headers: { ...headers, host: url.host, 'user-agent': 'agenthub', 'content-length': body.length },
      createConnection,
      signal,
    })
      .on('response', (response) => {
        resolve(response);
        response.destroy();
      })
      .on('error', reject)
      .on('close', () => reject(new Error('the connection was closed without a response')))
      .end(body);
  });
}

function outcomeOf({ statusCode, headers }: IncomingMessage, now: number): SendOutcome {
  const status = statusCode!;
  if (status >= 200 && status < 300) return { result: 'delivered' };
  const advice = status >= 300 && status < 400 ? '; redirects are not followed' : '';
  return {
    result: status === 410 ? 'gone' : 'failed',
    reason: `the response had status ${status}${advice}`,
    retryAfterMs: retryAfterMsOf(headers['retry-after'], now),
  };
}

/** A signal that aborts with `parent`, or after `ms`. */
function timeLimit(clock: Clock, ms: number, parent: AbortSignal): Disposable & { signal: AbortSignal } {
  const timeout = new AbortController();
  const timer = clock.after(ms, () => timeout.abort());
  return { signal: AbortSignal.any([parent, timeout.signal]), [Symbol.dispose]: () => timer.cancel() };
}
