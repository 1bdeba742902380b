import type { Clock } from '../std/clock.ts';
import { messageOf } from '../std/errors.ts';
import { retryAfterMsOf } from '../std/retry-after.ts';
import { withExactNumbers } from './exact-numbers.ts';

/**
 * A `fetch` for one server. It adds the current `headers`, and follows redirects only within the origin, because the
 * headers may be credentials. Rejects with {@link Unavailable} if the server has certainly not started any work.
 */
export function serverFetch(
  headers: () => Readonly<Record<string, string>>,
  clock: Pick<Clock, 'now'>,
): typeof fetch {
  return async (input, init = {}) => {
    let url = new URL(input instanceof Request ? input.url : input);
    const request = { ...init, headers: withHeaders(init, headers), redirect: 'manual' } as const;
    for (let redirects = 0; ; redirects++) {
      const response = await fetch(url, request).catch(explain);
      if (!isRedirect(response) && !REFUSALS.has(response.status)) return withExactNumbers(response);
      await response.body?.cancel();
      const status = `${url.pathname} answers with HTTP ${response.status}`;
      if (!isRedirect(response))
        throw new Unavailable(status, {
          retryAfterMs: pauseAfter(response, clock.now()),
          isDown: response.status === 503,
          isRateLimited: response.status === 429,
        });
      const next = URL.parse(response.headers.get('location')!, url);
      if (next?.origin !== url.origin) throw new Unavailable(`${status}, a redirect to another origin`);
      const keepsMethod = response.status >= 307 || (init.method ?? 'GET') === 'GET';
      if (!keepsMethod || redirects === MAX_REDIRECTS)
        throw new Unavailable(`${status}, a redirect to ${next.pathname}`);
      url = next;
    }
  };
}

/** The server takes no requests now, through no fault of the task. */
export class Unavailable extends Error {
  override readonly name = 'Unavailable';
  /** How long to leave the server alone, if that is known. */
  readonly retryAfterMs: number | undefined;
  /** Whether the server may have crashed, as opposed to refusing requests. */
  readonly isDown: boolean;
  readonly isRateLimited: boolean;

  constructor(
    message: string,
    { retryAfterMs, isDown = false, isRateLimited = false }: Partial<Unavailable> = {},
  ) {
    super(message);
    this.retryAfterMs = retryAfterMs;
    this.isDown = isDown;
    this.isRateLimited = isRateLimited;
  }
}

const MAX_REDIRECTS = 3;
const MAX_PAUSE_MS = 300_000;
/** Wrong credentials need a person, and would otherwise dead-letter the whole queue. */
const DENIED_PAUSE_MS = 10_000;
const REFUSALS = new Set([401, 403, 429, 503]);
/** Failures before a request is sent: of DNS, of the TCP connection and of the TLS handshake. */
const NOT_CONNECTED =
  /^(?:ECONNREFUSED|ENOTFOUND|EAI_AGAIN|E(?:HOST|NET)UNREACH|EADDRNOTAVAIL|UND_ERR_CONNECT_TIMEOUT|ERR_SSL_WRONG_VERSION_NUMBER|UNABLE_TO_)|CERT/;

function withHeaders(init: RequestInit, headers: () => Readonly<Record<string, string>>): Headers {
  const all = new Headers(init.headers);
  try {
    for (const [name, value] of Object.entries(headers())) all.set(name, value);
  } catch (error) {
    throw new Unavailable(messageOf(error), { retryAfterMs: DENIED_PAUSE_MS });
  }
  return all;
}

function isRedirect({ status, headers }: Response): boolean {
  return status >= 300 && status < 400 && headers.has('location');
}

function pauseAfter({ status, headers }: Response, now: number): number | undefined {
  if (status === 401 || status === 403) return DENIED_PAUSE_MS;
  const ms = retryAfterMsOf(headers.get('retry-after'), now);
  return ms === undefined ? undefined : Math.min(ms, MAX_PAUSE_MS);
}

/** The message of `fetch` is always "fetch failed". */
function explain(error: unknown): never {
  const { cause } = error as { readonly cause?: { readonly code?: unknown; readonly message?: string } };
  if (cause === undefined) throw error;
  const code = String(cause.code);
  const message = cause.message || code;
  throw NOT_CONNECTED.test(code) ? new Unavailable(message, { isDown: true }) : new Error(message);
}
