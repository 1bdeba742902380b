import type { HttpMethod, RequestContext, ResponseContext } from '@kubernetes/client-node';
import { IsomorphicFetchHttpLibrary, KubeConfig, ServerConfiguration } from '@kubernetes/client-node';
import type { Dispatcher } from 'undici';
import { Agent } from 'undici';
import type { Clock } from '../../src/std/clock.ts';
import type { Logger } from '../../src/std/logger.ts';
import type { RequestTarget, Status } from './errors.ts';
import { describeRequest, KubeError, networkError, responseError } from './errors.ts';
import { FIELD_MANAGER } from './kube.ts';

/** How long a connection pool is reused, and so how long a replaced certificate stays in use. */
const POOL_LIFETIME_MS = 60_000;
/** How many distinct warnings are remembered, so that each is logged once. */
const MAX_WARNINGS = 256;

/** Options of an {@link ApiConnection}. */
export interface ApiConnectionOptions {
  /** The API server's address and credentials; see {@link loadKubeConfig}. */
  readonly config: KubeConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called once per request. `code` is the HTTP status, or `none` if there was no response. */
  readonly onResponse?: (verb: string, code: string, durationMs: number) => void;
}

/** A request to the API server. */
export interface ApiRequest {
  readonly target: RequestTarget;
  readonly method: HttpMethod;
  readonly path: string;
  /** Parameters that are undefined or empty are omitted. */
  readonly query?: Readonly<Record<string, string | undefined>> | undefined;
  /** Sent as JSON. */
  readonly body?: unknown;
  readonly contentType?: string | undefined;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Sends requests with @kubernetes/client-node, and adds timeouts and error classification.
 *
 * It uses the library's request layer. The typed API classes convert times to `Date` and drop or rename fields, whereas
 * the operator compares and hashes plain JSON. The `Watch` class hides `Retry-After`, the server's error message and
 * malformed events.
 */
export class ApiConnection {
  readonly #options: ApiConnectionOptions;
  readonly #server: ServerConfiguration<Record<string, string>>;
  readonly #http = new IsomorphicFetchHttpLibrary();
  readonly #pending = new Set<AbortController>();
  readonly #warnings = new Set<string>();
  #pool: { readonly dispatcher: Dispatcher; readonly since: number } | undefined;

  /** @throws KubeError `invalid` if the configuration selects no cluster. */
  constructor(options: ApiConnectionOptions) {
    const cluster = options.config.getCurrentCluster();
    if (cluster === null) {
      throw new KubeError(
        'invalid',
        'the kubeconfig has no current context, or the context names no cluster',
      );
    }
    this.#options = options;
    this.#server = new ServerConfiguration(cluster.server.replace(/\/$/, ''), {});
  }

  /**
   * Resolves with the parsed response body, or undefined if the body is empty.
   *
   * @throws KubeError
   */
  json(request: ApiRequest): Promise<unknown> {
    return this.#withTimeout(request, async (signal) => {
      const context = await this.#prepare(request, signal);
      this.#reusePool(context);
      const response = await this.#send(request.target, context);
      const text = await response.body.text();
      return text === '' ? undefined : parseBody(text, request.target);
    });
  }

  /**
   * Resolves with the response body once the headers have arrived, which also ends the request's timeout and signal.
   * Each stream has its own connection, so a watch that replaces a dead one never inherits the dead connection.
   *
   * @throws KubeError
   */
  stream(request: ApiRequest): Promise<ReadableStream<Uint8Array>> {
    return this.#withTimeout(request, async (signal) => {
      const response = await this.#send(request.target, await this.#prepare(request, signal));
      return response.body.stream() ?? new Blob([]).stream();
    });
  }

  /** Cancels all pending requests. Idle connections close by themselves, and don't keep the process alive. */
  close(): void {
    for (const controller of this.#pending)
      controller.abort(new KubeError('cancelled', 'the client was closed'));
  }

  async #withTimeout<R>(request: ApiRequest, run: (signal: AbortSignal) => Promise<R>): Promise<R> {
    const { target, timeoutMs, signal } = request;
    const controller = new AbortController();
    // A credential plugin ignores the signal, so the result races against the abort.
    const aborted = new Promise<never>((_, reject) => {
      controller.signal.addEventListener('abort', () => reject(controller.signal.reason as KubeError));
    });
    const cancel = (): void =>
      controller.abort(new KubeError('cancelled', `${describeRequest(target)} was cancelled`));
    const timer = this.#options.clock.after(timeoutMs, () => {
      const message = `no response from the API server within ${timeoutMs} ms (${describeRequest(target)})`;
      controller.abort(new KubeError('deadline', message));
    });
    if (signal?.aborted === true) cancel();
    signal?.addEventListener('abort', cancel);
    this.#pending.add(controller);
    try {
      return await Promise.race([aborted, run(controller.signal)]);
    } catch (cause) {
      const error = networkError(cause, target);
      // The pool may hold a dead connection or an outdated certificate.
      if (error.status === 0 || error.code === 'unauthenticated') this.#pool = undefined;
      throw error;
    } finally {
      timer.cancel();
      signal?.removeEventListener('abort', cancel);
      this.#pending.delete(controller);
    }
  }

  async #prepare(request: ApiRequest, signal: AbortSignal): Promise<RequestContext> {
    const { method, path, query = {}, body, contentType = 'application/json' } = request;
    const context = this.#server.makeRequestContext(path, method);
    context.setSignal(signal);
    context.setHeaderParam('Accept', 'application/json');
    context.setHeaderParam('User-Agent', FIELD_MANAGER);
    for (const [name, value] of Object.entries(query)) {
      if (value !== undefined && value !== '') context.setQueryParam(name, value);
    }
    if (body !== undefined) {
      context.setHeaderParam('Content-Type', contentType);
      context.setBody(JSON.stringify(body));
    }
    try {
      await this.#options.config.applySecurityAuthentication(context);
    } catch (cause) {
      const message = `can't get credentials for the API server: ${(cause as Error).message}`;
      throw new KubeError('unauthenticated', message, { cause });
    }
    useHttp1(context);
    return context;
  }

  /** The library creates a connection pool for each request, which would cost a TLS handshake each. */
  #reusePool(context: RequestContext): void {
    const now = this.#options.clock.elapsed();
    if (this.#pool === undefined || now - this.#pool.since >= POOL_LIFETIME_MS) {
      this.#pool = { dispatcher: context.getDispatcher()!, since: now };
    }
    context.setDispatcher(this.#pool.dispatcher);
  }

  async #send(target: RequestTarget, context: RequestContext): Promise<ResponseContext> {
    const { clock, onResponse } = this.#options;
    const start = clock.elapsed();
    let response: ResponseContext | undefined;
    try {
      response = await this.#http.send(context).toPromise();
    } finally {
      onResponse?.(target.verb, `${response?.httpStatusCode ?? 'none'}`, clock.elapsed() - start);
    }
    const { httpStatusCode, headers, body } = response;
    this.#logWarnings(headers['warning']);
    if (httpStatusCode >= 200 && httpStatusCode < 300) return response;
    throw responseError(target, httpStatusCode, parseStatus(await body.text()), headers['retry-after']);
  }

  /** Logs `Warning` headers, such as those about deprecated kinds. Repeated headers arrive joined by commas. */
  #logWarnings(header: string | undefined): void {
    for (const warning of header?.split(/, (?=\d{3} )/) ?? []) {
      if (this.#warnings.has(warning) || this.#warnings.size === MAX_WARNINGS) continue;
      this.#warnings.add(warning);
      this.#options.logger.warn({ warning }, 'warning from the API server');
    }
  }
}

/**
 * Loads a kubeconfig file. Default: `KUBECONFIG`, then ~/.kube/config, then the pod's service account, whose token the
 * library reads again every minute.
 *
 * @throws KubeError `invalid` if the file can't be read.
 */
export function loadKubeConfig(file?: string): KubeConfig {
  const config = new KubeConfig();
  try {
    if (file === undefined) config.loadFromDefault();
    else config.loadFromFile(file);
  } catch (cause) {
    throw new KubeError('invalid', `can't read the kubeconfig: ${(cause as Error).message}`, { cause });
  }
  return config;
}

/**
 * Disables HTTP/2. The HTTP/2 client of undici 8.12 can emit an unhandled error, which would end the process, when the
 * API server closes a connection. Separate connections also keep lease renewals from waiting behind other responses.
 */
function useHttp1(context: RequestContext): void {
  // The library sets a dispatcher only if there are TLS or proxy options.
  const dispatcher = context.getDispatcher() ?? new Agent();
  const http1 = { allowH2: false };
  context.setDispatcher(
    dispatcher.compose((dispatch) => (options, handler) => dispatch({ ...options, ...http1 }, handler)),
  );
}

function parseBody(text: string, target: RequestTarget): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    const message = `the response to ${describeRequest(target)} is not JSON: ${text.slice(0, 200)}`;
    throw new KubeError('unavailable', message, { cause });
  }
}

function parseStatus(text: string): Status {
  try {
    const value = JSON.parse(text) as unknown;
    if (typeof value === 'object' && value !== null) return value;
  } catch {
    // The response is from a proxy or load balancer.
  }
  return { message: text.trim().slice(0, 500) || 'empty response' };
}
