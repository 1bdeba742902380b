import { createServer } from 'node:http';
import type { IncomingMessage, OutgoingHttpHeaders, Server, ServerResponse } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { logLevel } from '../../config/kinds.ts';
import type { PlacementRules } from '../../core/placement/rules.ts';
import { TLSSocket } from 'node:tls';
import type { Clock } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { ErrorCode } from '../../std/errors.ts';
import type { Logger, LogLevel, LogThreshold } from '../../std/logger.ts';
import { LOG_LEVELS } from '../../std/logger.ts';
import { textIn } from '../../std/text.ts';
import { withoutMailboxNames, writeCapacity } from '../../wire/documents/capacity.ts';
import type { Capacity } from '../../wire/documents/capacity.ts';
import { readPlacement } from '../../wire/documents/cluster-documents.ts';
import { writePlacementDocument } from '../../wire/documents/placement-document.ts';
import type { PlacementDocument } from '../../wire/documents/placement-document.ts';
import type { Credentials } from '../../auth/authenticator.ts';
import type { Caller, AccessControl } from '../../auth/access-control.ts';
import { promised } from '../../auth/access-control.ts';
import { secureContext } from '../tls/certificates.ts';
import { healthDocument } from '../../api/admin/health.ts';
import type { Health, HealthCheck } from '../../api/admin/health.ts';
import { closeUntrusted } from '../tls/close-untrusted.ts';
import { cantListen } from '../listen.ts';
import { isProxied } from '../local-caller.ts';
import type { TlsSource } from '../tls/reloader.ts';

/** The progress of a drain, as shown by `/drain`. */
export interface DrainStatus {
  readonly state: 'serving' | 'draining' | 'drained';
  /** Shards that other brokers still have to take over; 0 if no other broker could. */
  readonly shards: number;
  /** Sessions that are still here and can leave. Streams of the event bus can't: they end with the broker. */
  readonly sessions: number;
  /** Tasks that are still held by workers connected to this broker. */
  readonly activeTasks: number;
}

/** What the HTTP side shows and controls: one broker, or several together. Rejections are HubErrors. */
export interface HttpSubject {
  readonly health: () => Health | Promise<Health>;
  readonly metrics: { readonly contentType: string; text(): Promise<string> };
  readonly capacity: () => Capacity | Promise<Capacity>;
  /** Starting a drain that is already running, or cancelling one that is not, has no effect. */
  readonly drain: {
    status(): DrainStatus | Promise<DrainStatus>;
    start(): void | Promise<void>;
    cancel(): void | Promise<void>;
  };
  /** `change` rejects if the rules are not accepted. */
  readonly placement: {
    read(): PlacementDocument | Promise<PlacementDocument>;
    change(rules: PlacementRules): Promise<PlacementDocument>;
  };
}

/** The dependencies of the HTTP side. */
export interface HttpParts extends HttpSubject {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Authenticates callers, and knows their rights. */
  readonly access: Pick<AccessControl, 'enterWith' | 'audit'>;
  /** Whether metrics and capacity can be read without credentials. */
  readonly publicMetrics: boolean;
  /** The log level, which can be changed here. */
  readonly threshold: LogThreshold;
  /** Creates an id for a request that has none. */
  readonly newId: () => string;
}

/** Where to listen, and with which limits. */
export interface HttpOptions {
  /** The configuration key of the port: `http.port` or `http.privatePort`. */
  readonly key?: 'http.port' | 'http.privatePort';
  /** Whether to serve only the health checks. Everything else is then on another port. */
  readonly publicOnly?: boolean;
  readonly host: string;
  readonly port: number;
  readonly maxConnections: number;
  readonly maxBodyBytes: number;
  /**
   * How long a request may take to arrive, and how long a client may pause while it reads a response, in milliseconds.
   */
  readonly requestTimeoutMs: number;
  /** How long a connection may be idle between two requests, in milliseconds. */
  readonly idleTimeoutMs: number;
  /** If absent, the server uses plain HTTP. */
  readonly tls?: TlsSource | undefined;
}

interface HttpResponse {
  readonly status: number;
  readonly body: string;
  readonly headers?: OutgoingHttpHeaders;
}

/** The right that a resource requires; `public` requires none. */
type Scope = 'public' | 'metrics' | 'drain' | 'getPlacement' | 'setPlacement' | 'logLevel';

interface Route {
  readonly scope: Scope;
  /** The right required by methods that change something, if it is a different one. */
  readonly changes?: Scope;
  /** Whether the answer depends on the caller's rights, so that a token is read even while the resource is public. */
  readonly hasPrivateParts?: boolean;
  readonly methods: Readonly<
    Record<string, (body: Buffer, caller: Caller | undefined) => HttpResponse | Promise<HttpResponse>>
  >;
}

const MAX_HEADER_BYTES = 16 * 1024;
/** The request ids that callers may choose. They are written to the log. */
const REQUEST_ID = /^[\w.:-]{1,64}$/;
/** How long pending responses may take when the server closes, in milliseconds. */
const CLOSE_MS = 1000;

/** The HTTP status for each error code that can occur here. All others are 500. */
const STATUS: Readonly<Partial<Record<ErrorCode, number>>> = {
  invalid: 400,
  unauthenticated: 401,
  permission: 403,
  not_found: 404,
  conflict: 409,
  cancelled: 499,
  precondition: 409,
  aborted: 409,
  exhausted: 429,
  unavailable: 503,
};

/**
 * The HTTP side of a broker: health, metrics, capacity, drain, placement and log level.
 *
 * Errors are JSON: `{"error": {"code", "message"}}`. Only the method and the path of a request matter and, for some
 * changes, its body.
 */
export class HttpServer {
  readonly #parts: HttpParts;
  readonly #options: HttpOptions;
  readonly #resources: ReadonlyMap<string, Route>;
  readonly #server: Server;
  #closing = false;

  constructor(parts: HttpParts, options: HttpOptions) {
    this.#parts = parts;
    this.#options = options;
    const all = resources(parts);
    this.#resources = options.publicOnly
      ? new Map([...all].filter(([, { scope }]) => scope === 'public'))
      : all;
    this.#server = newServer(options, (request, response) => void this.#serve(request, response));
  }

  /**
   * Starts listening, and returns the port. If port 0 is configured, that is any free one.
   *
   * @throws HubError `conflict` if the address is not available.
   */
  listen(): Promise<number> {
    const { host, port, key = 'http.port' } = this.#options;
    return new Promise((resolve, reject) => {
      // The listener is never removed, because an unhandled error event would end the process.
      this.#server.on('error', (error) => {
        reject(cantListen(`${host}:${port}`, key, error));
      });
      this.#server.listen(port, host, () => {
        const address = this.#server.address();
        resolve(typeof address === 'object' ? (address?.port ?? port) : port);
      });
    });
  }

  /** Accepts no more requests, gives pending responses a second, and closes every connection. */
  close(): Promise<void> {
    this.#closing = true;
    const late = this.#parts.clock.after(CLOSE_MS, () => this.#server.closeAllConnections());
    return new Promise((resolve) => {
      this.#server.close(() => {
        late.cancel();
        resolve();
      });
    });
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { clock, logger, newId } = this.#parts;
    const began = clock.now();
    const { method, headers } = request;
    const shown = headers['x-request-id'];
    const id = typeof shown === 'string' && REQUEST_ID.test(shown) ? shown : newId();
    const about = logger.child({ request: id, method, path: request.url?.split('?', 1)[0] });
    let answer: HttpResponse;
    try {
      answer = await this.#answer(request);
    } catch (error) {
      answer = failure(about, error);
    }
    about.debug({ status: answer.status, ms: Math.round(clock.now() - began) }, 'an HTTP request');
    response.writeHead(answer.status, {
      'content-type': 'application/json; charset=utf-8',
      'content-length': Buffer.byteLength(answer.body),
      'cache-control': 'no-store',
      'x-content-type-options': 'nosniff',
      'x-request-id': id,
      ...(this.#closing ? { connection: 'close' } : {}),
      ...answer.headers,
    });
    response.end(answer.body);
  }

  async #answer(request: IncomingMessage): Promise<HttpResponse> {
    const path = request.url?.split('?', 1)[0] ?? '';
    const resource = this.#resources.get(path);
    if (resource === undefined) {
      return refusal(
        404,
        'not_found',
        `there is no such resource; try ${[...this.#resources.keys()].join(', ')}`,
      );
    }
    const { scope, changes = scope, methods } = resource;
    const method = request.method === 'HEAD' ? 'GET' : request.method;
    const handle = method !== undefined && Object.hasOwn(methods, method) ? methods[method] : undefined;
    if (handle === undefined) {
      const allow = Object.keys(methods).flatMap((each) => (each === 'GET' ? ['GET', 'HEAD'] : [each]));
      return refusal(405, 'unimplemented', `use ${allow.join(', ')}`, { allow: allow.join(', ') });
    }
    const needed = method === 'GET' ? scope : changes;
    const caller = await this.#admit(request, needed, `${method} ${path}`, resource.hasPrivateParts);
    const body = await bodyWithin(request, this.#options.maxBodyBytes);
    if (body === undefined) {
      return refusal(413, 'exhausted', 'the body is larger than http.maxBodyBytes', { connection: 'close' });
    }
    if (!caller || method === 'GET') return handle(body, caller);
    return this.#parts.access.audit.during(caller.actor, needed, `${method} ${path}`, () =>
      handle(body, caller),
    );
  }

  /** Authenticates the caller and checks its rights. Returns `undefined` for an anonymous caller of a public resource. */
  async #admit(
    request: IncomingMessage,
    scope: Scope,
    action: string,
    hasPrivateParts = false,
  ): Promise<Caller | undefined> {
    const isPublic = scope === 'public' || (scope === 'metrics' && this.#parts.publicMetrics);
    if (!isPublic) return this.#authorize(request, scope, action);
    if (!hasPrivateParts || request.headers.authorization === undefined) return undefined;
    return this.#authorize(request, scope, action).catch(() => undefined);
  }

  async #authorize(request: IncomingMessage, scope: Scope, action: string): Promise<Caller> {
    const { access } = this.#parts;
    const { remoteAddress = '', remotePort = 0 } = request.socket;
    const shown = credentials(request);
    const caller = await promised<Caller>((done) =>
      access.enterWith(shown, `${remoteAddress}:${remotePort}`, action, done),
    );
    caller.require({ verb: 'admin', resource: scope }, '');
    return caller;
  }
}

function failure(logger: Logger, error: unknown): HttpResponse {
  const { code, message } = toHubError(error);
  const status = STATUS[code] ?? 500;
  if (status === 500) logger.error({ error }, 'an HTTP request failed');
  return refusal(status, code, message, status === 401 ? { 'www-authenticate': 'Bearer' } : {});
}

function resources({
  health,
  metrics,
  capacity,
  drain,
  placement,
  logger,
  threshold,
}: HttpParts): ReadonlyMap<string, Route> {
  const check = (verdict: HealthCheck['concerns']): Route => ({
    scope: 'public',
    methods: {
      GET: async () => {
        const document = healthDocument(await health(), verdict);
        return json(document.status === 'healthy' ? 200 : 503, document);
      },
    },
  });
  return new Map<string, Route>([
    ['/healthz', check('life')],
    ['/readyz', check('readiness')],
    ['/health', check('life')],
    ['/ready', check('readiness')],
    [
      '/metrics',
      {
        scope: 'metrics',
        methods: {
          GET: async () => {
            const body = await metrics.text();
            return { status: 200, body, headers: { 'content-type': metrics.contentType } };
          },
        },
      },
    ],
    [
      '/capacity',
      {
        scope: 'metrics',
        hasPrivateParts: true,
        methods: {
          GET: async (_body, caller) => {
            const seesNames =
              caller?.names.isDefault === true &&
              caller.permissions.may({ verb: 'admin', resource: 'listMailboxes' });
            const report = await capacity();
            return { status: 200, body: writeCapacity(seesNames ? report : withoutMailboxNames(report)) };
          },
        },
      },
    ],
    [
      '/drain',
      {
        scope: 'drain',
        methods: {
          GET: async () => json(200, await drain.status()),
          POST: async () => {
            await drain.start();
            return json(202, await drain.status());
          },
          DELETE: async () => {
            await drain.cancel();
            return json(200, await drain.status());
          },
        },
      },
    ],
    [
      '/placement',
      {
        scope: 'getPlacement',
        changes: 'setPlacement',
        methods: {
          GET: async () => ({ status: 200, body: writePlacementDocument(await placement.read()) }),
          PUT: async (body) => {
            const changed = await placement.change(readPlacement(textOf(body)));
            return { status: 200, body: writePlacementDocument(changed) };
          },
        },
      },
    ],
    [
      '/log-level',
      {
        scope: 'logLevel',
        methods: {
          GET: () => json(200, { level: threshold.level }),
          PUT: (body) => {
            const from = threshold.level;
            threshold.level = readLevel(textOf(body));
            logger.warn({ from, to: threshold.level }, 'what is logged was changed');
            return json(200, { level: threshold.level });
          },
        },
      },
    ],
  ]);
}

/** A body is often a file (`curl --data-binary @rules.json`), so it may have the encodings of files. */
function textOf(body: Buffer): string {
  try {
    return textIn(body);
  } catch (cause) {
    throw new HubError('invalid', `the body can't be read: ${toHubError(cause).message}`, { cause });
  }
}

/** `{"level":"debug"}` */
function readLevel(body: string): LogLevel {
  let level: unknown;
  try {
    ({ level } = JSON.parse(body) as { readonly level?: unknown });
  } catch {
    // Treated like a body without a level.
  }
  const known = logLevel.parse(level);
  if (known !== undefined) return known;
  throw new HubError('invalid', `say {"level": "…"}, with one of ${LOG_LEVELS.join(', ')}`, {
    field: 'level',
  });
}

function newServer(
  options: HttpOptions,
  serve: (request: IncomingMessage, response: ServerResponse) => void,
): Server {
  const { requestTimeoutMs, idleTimeoutMs, tls } = options;
  const settings = {
    maxHeaderSize: MAX_HEADER_BYTES,
    headersTimeout: requestTimeoutMs,
    requestTimeout: requestTimeoutMs,
    keepAliveTimeout: idleTimeoutMs,
    // How often the server looks for connections that exceed these timeouts. Node's default of 30 s would be the real
    // timeout.
    connectionsCheckingInterval: Math.max(50, Math.min(requestTimeoutMs, idleTimeoutMs) / 2),
  };
  const server = tls === undefined ? createServer(settings, serve) : newTlsServer(tls, settings, serve);
  server.maxConnections = options.maxConnections;
  server.timeout = requestTimeoutMs;
  return server;
}

function newTlsServer(
  tls: TlsSource,
  settings: Readonly<{ requestTimeout: number }>,
  serve: (request: IncomingMessage, response: ServerResponse) => void,
): Server {
  const server = createTlsServer(
    {
      ...settings,
      ...secureContext(tls.current),
      // Certificates are optional here, because clients that check the health of a broker have none.
      requestCert: tls.current.clientCa !== null,
      rejectUnauthorized: false,
      handshakeTimeout: settings.requestTimeout,
    },
    serve,
  );
  tls.watch((material) => server.setSecureContext(secureContext(material)));
  closeUntrusted(server, tls);
  return server;
}

/**
 * The credentials of a request. Clients on this machine are trusted, but not those that only speak through it: clients
 * behind a local proxy, and web pages in a local browser, which sends `Origin` or `Sec-Fetch-Site`.
 */
function credentials({ headers, socket }: IncomingMessage): Credentials {
  const site = headers['sec-fetch-site'] ?? 'none';
  const direct =
    site === 'none' && headers.origin === undefined && !isProxied((name) => headers[name] !== undefined);
  return {
    authorization: headers.authorization,
    address: direct ? socket.remoteAddress : undefined,
    certificate: () => {
      const verified = socket instanceof TLSSocket && socket.authorized;
      const certificate = verified ? socket.getPeerCertificate() : undefined;
      return certificate?.raw ? certificate : undefined;
    },
  };
}

/** Reads the body. Resolves with `undefined` as soon as it exceeds `limit` bytes. */
function bodyWithin(request: IncomingMessage, limit: number): Promise<Buffer | undefined> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let size = 0;
    request.on('data', (chunk: Buffer) => {
      size += chunk.length;
      if (size > limit) resolve(undefined);
      else chunks.push(chunk);
    });
    request.on('end', () => resolve(Buffer.concat(chunks)));
    request.on('error', (cause) => reject(new HubError('cancelled', 'the client went away', { cause })));
  });
}

function json(status: number, value: object): HttpResponse {
  return { status, body: JSON.stringify(value) };
}

function refusal(
  status: number,
  code: ErrorCode,
  message: string,
  headers: OutgoingHttpHeaders = {},
): HttpResponse {
  return { ...json(status, { error: { code, message } }), headers };
}
