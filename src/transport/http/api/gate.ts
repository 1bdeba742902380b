import type { IncomingMessage, ServerResponse } from 'node:http';
import { HubError, limitReached } from '../../../std/errors.ts';
import type { Logger } from '../../../std/logger.ts';
import { isLocalPeer, isProxied } from '../../local-caller.ts';
import type { TlsSource } from '../../tls/reloader.ts';
import { ConnectionQuota } from '../connection-quota.ts';
import type { Peer } from '../peer.ts';
import { peerOf } from '../peer.ts';
import type { Mount } from '../route.ts';
import type { BrowserPolicy } from './browser-policy.ts';
import { isCrossOrigin, isLoopbackHost, pageRefusal } from './browser-policy.ts';
import type { ExchangeHandler } from './exchange.ts';
import { ExchangeSignals } from './exchange.ts';
import { sendProblem } from './problem.ts';

/**
 * Admits requests to the API at one port. The gate applies everything that depends on the connection or on the browser:
 * limits, client certificates, `Origin`, `Host` and CORS. So the handler may be in another process.
 *
 * The pages of the console pass the gate, too, because a browser loads them and calls the API on the same connections.
 */
export class ApiGate implements Mount {
  readonly maxConnections: number;
  readonly timeoutMs: number;
  readonly #options: ApiGateOptions;
  readonly #connections: ConnectionQuota;
  readonly #signals = new ExchangeSignals();

  constructor(options: ApiGateOptions) {
    this.maxConnections = options.maxConnections;
    this.timeoutMs = options.timeoutMs;
    this.#options = options;
    this.#connections = new ConnectionQuota(options.maxConnections);
  }

  serves(path: string): boolean {
    const isMcp = path === MCP_PATH || path === `${MCP_PATH}/`;
    const isApi = path.startsWith('/v1/') || path.startsWith(A2A_PREFIX) || isMcp;
    return isApi || this.#pagesAt(path) !== undefined;
  }

  serve(request: IncomingMessage, response: ServerResponse, path: string, logger: Logger): void {
    response.setHeaders(RESPONSE_HEADERS);
    const pages = this.#pagesAt(path);
    const served = pages ? this.#admitPage(request, response, pages, path) : this.#admit(request, response);
    served.catch((error: unknown) => sendProblem(response, error, logger));
  }

  close(): Promise<void> {
    return this.#signals.abortAll();
  }

  #pagesAt(path: string): Pages | undefined {
    return this.#options.pages.find((pages) => pages.serves(path));
  }

  /** Pages hold no data, and links on other sites must open them, so the browser policy does not apply. */
  async #admitPage(
    request: IncomingMessage,
    response: ServerResponse,
    pages: Pages,
    path: string,
  ): Promise<void> {
    const { socket } = request;
    this.#limitConnection(request, response);
    this.#checkPeer(socket.remoteAddress ?? '', peerOf(socket, false));
    await pages.serve(request, response, path);
  }

  async #admit(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { browsers, handle, servesAdministration } = this.#options;
    const { headers, socket } = request;
    response.once('close', () => {
      if (response.headersSent) this.#options.countResponse(response.statusCode);
    });
    if (headers.origin !== undefined && browsers.corsOrigins.includes(headers.origin)) {
      response.setHeader('access-control-allow-origin', headers.origin);
      response.setHeader('access-control-expose-headers', EXPOSED_HEADERS);
    }
    this.#limitConnection(request, response);
    const refusal = pageRefusal(headers, browsers);
    if (refusal) throw refusal;
    // A preflight has no credentials, not even a client certificate.
    if (request.method === 'OPTIONS' && headers['access-control-request-method'] !== undefined)
      return void response.writeHead(204, PREFLIGHT_HEADERS).end();
    const isDirect = isLoopbackHost(headers.host) && !isProxied((name) => headers[name] !== undefined);
    const peer = peerOf(socket, isDirect);
    this.#checkPeer(socket.remoteAddress ?? '', peer);
    // A browser adds its user's certificate to the requests of any page, so a page of another origin needs a token.
    const caller = isCrossOrigin(headers) ? { ...peer, certificate: () => undefined } : peer;
    await handle({
      request,
      response,
      peer: caller,
      servesAdministration,
      signal: this.#signals.open(response),
    });
  }

  #limitConnection(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    if (!this.#connections.admit(socket)) {
      response.setHeader('connection', 'close');
      throw limitReached('http.apiMaxConnections', `the API has ${this.maxConnections} connections`, 1000);
    }
    this.#connections.idleAfter(socket, response);
    // A connection may be silent while its client waits for the broker, but not while the broker waits for the client.
    response.setTimeout(this.timeoutMs, () => {
      if (!request.complete || socket.writableLength > 0) socket.destroy();
    });
  }

  #checkPeer(address: string, peer: Peer): void {
    const { tls, isLocalOnly } = this.#options;
    if (isLocalOnly && !isLocalPeer(address)) {
      const message = 'the HTTP API serves only this machine; to serve others, set http.api to on';
      throw new HubError('permission', message);
    }
    const needsCertificate = tls?.clientCertificates === 'require' && tls.current.clientCa !== null;
    if (needsCertificate && peer.certificate() === undefined)
      throw new HubError('unauthenticated', 'a valid client certificate is needed (tls.clientCertificates)');
  }
}

/** The path of MCP, which passes the same gate as the paths under `/v1/`. */
export const MCP_PATH = '/mcp';

/** The start of the paths of A2A, which pass that gate, too. */
export const A2A_PREFIX = '/a2a/';

/** Static files that need no token. */
export interface Pages {
  /** Whether a path belongs to the pages. */
  serves(path: string): boolean;
  /** Responds to a request for such a path. A rejection becomes the response. */
  serve(request: IncomingMessage, response: ServerResponse, path: string): Promise<void>;
}

/** The dependencies and limits of an {@link ApiGate}. */
export interface ApiGateOptions {
  readonly handle: ExchangeHandler;
  readonly pages: readonly Pages[];
  readonly servesAdministration: boolean;
  /** Whether to refuse connections from other machines. */
  readonly isLocalOnly: boolean;
  readonly browsers: BrowserPolicy;
  readonly tls: TlsSource | undefined;
  readonly maxConnections: number;
  /** How long a request may take to arrive, and how long a client may pause while it reads, in milliseconds. */
  readonly timeoutMs: number;
  readonly countResponse: (status: number) => void;
}

/** Responses contain users' payloads, which a browser must never run, embed or cache. */
const RESPONSE_HEADERS = new Map([
  ['cache-control', 'no-store'],
  ['content-security-policy', "default-src 'none'; frame-ancestors 'none'; sandbox"],
  ['cross-origin-resource-policy', 'same-origin'],
  ['vary', 'origin'],
  ['x-content-type-options', 'nosniff'],
]);

const EXPOSED_HEADERS =
  'location, retry-after, x-request-id, accept-ranges, content-range, etag, repr-digest, www-authenticate, mcp-session-id';

const PREFLIGHT_HEADERS = {
  'access-control-allow-methods': 'GET, POST, PUT, DELETE',
  // The wildcard does not cover `authorization`.
  'access-control-allow-headers': 'authorization, *',
  'access-control-max-age': '600',
};
