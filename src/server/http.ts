import { join } from 'node:path';
import type { Config } from '../config/schema.ts';
import type { AccessControl } from '../auth/access-control.ts';
import { isLoopbackHost } from '../auth/authenticator.ts';
import type { Api } from '../api/api.ts';
import type { OpsTarget } from '../api/ops-target.ts';
import { OpsApi } from '../api/ops.ts';
import { consolePages } from '../frontend/console/pages.ts';
import { metadataPages } from '../frontend/mcp/http/protected-resource.ts';
import { healthRoutes, opsRoutes } from '../frontend/ops/routes.ts';
import { packageVersion } from '../std/files.ts';
import { BufferBudget } from '../transport/http/api/buffer-budget.ts';
import { acceptsEventStream } from '../transport/http/api/event-stream.ts';
import type { ExchangeHandler } from '../transport/http/api/exchange.ts';
import { A2A_PREFIX, ApiGate, MCP_PATH } from '../transport/http/api/gate.ts';
import { HttpServer } from '../transport/http/server.ts';
import type { TlsSource } from '../transport/tls/reloader.ts';
import { CertificateReloader } from '../transport/tls/reloader.ts';
import type { Metrics } from '../obs/metrics.ts';
import type { Logger, LogThreshold } from '../std/logger.ts';
import { capConnections, systemClock, systemRandom } from '../std/system.ts';
import { agentOptions } from './a2a.ts';
import type { Departure } from './departure.ts';
import type { HttpEntrance } from './shutdown.ts';
import { consoleSsoOf, mcpResourceOf } from './sso.ts';

/** Where `make console` builds the console in a checkout, and `npm run build` in a package. */
const CONSOLE_FOLDER = join(
  import.meta.dirname,
  import.meta.filename.endsWith('.ts') ? '../../console/dist' : '../console',
);

/** The part of the open-file limit that the connections of the API may take at `http.port`. */
const API_FILE_SHARE = 1 / 4;

/** The dependencies of the HTTP ports. */
export interface HttpPortsParts {
  readonly opsTarget: OpsTarget;
  readonly logger: Logger;
  readonly access: AccessControl;
  readonly tls: TlsSource | undefined;
  readonly threshold: LogThreshold;
  readonly metrics: Metrics;
  /** Serves the HTTP API: {@link apiHandler}, or a forwarder to other processes. */
  readonly api: ExchangeHandler;
  readonly isDraining: () => boolean;
}

/** The open HTTP ports. */
export interface HttpPorts extends HttpEntrance {
  readonly ports: {
    readonly httpPort: number;
    /** Port for operations and administration, if it is a separate one. */
    readonly privateHttpPort?: number;
  };
}

/**
 * Opens the configured HTTP port, or both.
 *
 * @throws HubError `conflict` if an address is not available.
 */
export async function openHttp(config: Config, given: HttpPortsParts): Promise<HttpPorts> {
  const { opsTarget, logger, access, tls, threshold, isDraining } = given;
  const ops = new OpsApi({
    target: opsTarget,
    access,
    logger,
    threshold,
    publicMetrics: config.metrics.public,
  });
  const routes = opsRoutes(ops);
  const allowedHosts = allowedHostsOf(config);
  const parts = { clock: systemClock, logger, allowedHosts, isDraining, newId: () => systemRandom.token(8) };
  const { privatePort, privateHost, publicAdministration } = config.http;
  const options = {
    ...config.http,
    tls,
    maxConnections: capConnections(1 / 8, config.http.maxConnections),
  };
  const http = new HttpServer(
    {
      ...parts,
      routes: privatePort === undefined ? routes : healthRoutes(ops),
      mount: apiGate(config, given, {
        servesAdministration: privatePort === undefined || publicAdministration,
        fileShare: API_FILE_SHARE,
      }),
    },
    options,
  );
  const privateServer =
    privatePort === undefined
      ? undefined
      : new HttpServer(
          {
            ...parts,
            routes,
            mount: apiGate(config, given, { servesAdministration: true, fileShare: 1 / 32 }),
          },
          { ...options, key: 'http.privatePort', host: privateHost, port: privatePort },
        );
  const httpPort = await http.listen();
  const privateHttpPort = await privateServer?.listen().catch(async (error: unknown) => {
    await http.close();
    throw error;
  });
  return {
    ports: { httpPort, ...(privateHttpPort === undefined ? {} : { privateHttpPort }) },
    stopListening: () => {
      http.stopListening();
      privateServer?.stopListening();
    },
    close: async () => {
      await http.close();
      await privateServer?.close();
    },
  };
}

/** Returns the HTTP API, and the A2A and MCP endpoints of a broker that shares the HTTP port with `processes` in all. */
export function apiHandler(config: Config, api: Api, logger: Logger, processes = 1): ExchangeHandler {
  const { http, limits, service, tls } = config;
  const connections = capConnections(API_FILE_SHARE, http.apiMaxConnections) / processes;
  const budget = new BufferBudget(http.apiMaxBufferBytes, { connections });
  const shared = {
    api,
    clock: systemClock,
    logger,
    taskBytes: limits.taskBytes,
    payloadBytes: limits.payloadBytes,
    budget,
  };
  const rest = loadedOnDemand(async () => {
    const { httpApi } = await import('../frontend/http/app.ts');
    return httpApi({ ...shared, links: config.console });
  });
  const mcp = loadedOnDemand(async () => {
    const { mcpEndpoint } = await import('../frontend/mcp/http/endpoint.ts');
    return mcpEndpoint({
      ...shared,
      version: service.version ?? packageVersion(),
      resource: mcpResourceOf(config),
    });
  });
  const a2a = loadedOnDemand(async () => {
    const { a2aEndpoint } = await import('../frontend/a2a/http/endpoint.ts');
    return a2aEndpoint({ ...shared, ...agentOptions(config), hasTls: tls.certFile !== undefined });
  });
  return (exchange) => {
    const { url = '' } = exchange.request;
    if (url.startsWith(A2A_PREFIX)) return a2a(exchange);
    return (url.startsWith(MCP_PATH) ? mcp : rest)(exchange);
  };
}

/** Makes a drain wait for the requests of a handler. Readers of event streams resume at another broker instead. */
export function trackedBy(departure: Departure, handle: ExchangeHandler): ExchangeHandler {
  return (exchange) => {
    const { method, headers, socket } = exchange.request;
    if (method !== 'GET' || !acceptsEventStream(headers.accept)) departure.track(exchange.response, socket);
    return handle(exchange);
  };
}

/** A framework takes 100 ms to load, so the first request loads it. */
function loadedOnDemand(load: () => Promise<ExchangeHandler>): ExchangeHandler {
  let loaded: Promise<ExchangeHandler> | undefined;
  return async (exchange) => (await (loaded ??= load()))(exchange);
}

/** Watches the certificate of both ports, if the configuration names one. */
export function watchCertificates(
  config: Config,
  logger: Logger,
  metrics: Metrics,
): CertificateReloader | undefined {
  const { certFile, keyFile, clientCaFile, clientCertificates, reloadMs } = config.tls;
  if (certFile === undefined || keyFile === undefined) return undefined;
  const admitsAllClients = config.auth.certificates !== 'none' && config.auth.policyFile === undefined;
  return new CertificateReloader({
    files: { certFile, keyFile, clientCaFile, admitsAllClients },
    clientCertificates,
    reloadMs,
    clock: systemClock,
    logger,
    counted: (result) => metrics.tlsReloads.of(result).add(),
  });
}

/** Credentials keep a page out that uses DNS rebinding, so only an insecure broker limits its names. */
function allowedHostsOf({ insecure, http }: Config): readonly string[] | undefined {
  return insecure ? http.allowedHosts : undefined;
}

/** The entrance to the API and the console at one port, whose connections may take `fileShare` of the open-file limit. */
function apiGate(
  config: Config,
  { api, tls, metrics }: HttpPortsParts,
  { servesAdministration, fileShare }: { readonly servesAdministration: boolean; readonly fileShare: number },
): ApiGate | undefined {
  const { http, grpc, insecure } = config;
  // Such a broker may expose its HTTP port for probes alone, and rely on `grpc.host` to keep strangers from its tasks.
  const mode = http.api ?? (insecure && isLoopbackHost(grpc.host) ? 'local' : 'on');
  if (mode === 'off') return undefined;
  const resource = mcpResourceOf(config);
  return new ApiGate({
    handle: api,
    pages: [
      consolePages(CONSOLE_FOLDER, consoleSsoOf(config)),
      ...(resource ? [metadataPages(resource)] : []),
    ],
    servesAdministration,
    isLocalOnly: mode === 'local',
    browsers: { corsOrigins: http.corsOrigins, allowedHosts: allowedHostsOf(config) },
    tls,
    maxConnections: capConnections(fileShare, http.apiMaxConnections),
    timeoutMs: http.apiTimeoutMs,
    countResponse: (status) => metrics.httpResponses.of(String(status)).add(),
  });
}
