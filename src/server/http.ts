import type { Config } from '../config/schema.ts';
import type { AccessControl } from '../auth/access-control.ts';
import type { OpsTarget } from '../api/admin/ops-target.ts';
import { OpsApi } from '../api/ops.ts';
import { healthRoutes, opsRoutes } from '../frontend/ops/routes.ts';
import { HttpServer } from '../transport/http/server.ts';
import type { TlsSource } from '../transport/tls/reloader.ts';
import { CertificateReloader } from '../transport/tls/reloader.ts';
import type { Metrics } from '../obs/metrics.ts';
import type { Logger, LogThreshold } from '../std/logger.ts';
import { capConnections, systemClock, systemRandom } from '../std/system.ts';

/** The dependencies of the HTTP ports. */
export interface HttpPortsParts {
  readonly opsTarget: OpsTarget;
  readonly logger: Logger;
  readonly access: AccessControl;
  readonly tls: TlsSource | undefined;
  readonly threshold: LogThreshold;
}

/** The open HTTP ports. */
export interface HttpPorts {
  readonly ports: {
    readonly httpPort: number;
    /** Port for everything except health, if it is a separate one. */
    readonly privateHttpPort?: number;
  };
  close(): Promise<void>;
}

/**
 * Opens the configured HTTP port, or both.
 *
 * @throws HubError `conflict` if an address is not available.
 */
export async function openHttp(config: Config, given: HttpPortsParts): Promise<HttpPorts> {
  const { opsTarget, logger, access, tls, threshold } = given;
  const ops = new OpsApi({
    target: opsTarget,
    access,
    logger,
    threshold,
    publicMetrics: config.metrics.public,
  });
  const routes = opsRoutes(ops);
  const parts = { clock: systemClock, logger, newId: () => systemRandom.token(8) };
  const { privatePort, privateHost } = config.http;
  const options = {
    ...config.http,
    tls,
    maxConnections: capConnections(1 / 8, config.http.maxConnections),
  };
  const http = new HttpServer(
    { ...parts, routes: privatePort === undefined ? routes : healthRoutes(ops) },
    options,
  );
  const privateServer =
    privatePort === undefined
      ? undefined
      : new HttpServer(
          { ...parts, routes },
          {
            ...options,
            key: 'http.privatePort',
            host: privateHost,
            port: privatePort,
          },
        );
  const httpPort = await http.listen();
  const privateHttpPort = await privateServer?.listen().catch(async (error: unknown) => {
    await http.close();
    throw error;
  });
  return {
    ports: { httpPort, ...(privateHttpPort === undefined ? {} : { privateHttpPort }) },
    close: async () => {
      await http.close();
      await privateServer?.close();
    },
  };
}

/** Watches the certificate of both ports, if the configuration names one. */
export function watchCertificates(
  config: Config,
  logger: Logger,
  metrics: Metrics,
): CertificateReloader | undefined {
  const { certFile, keyFile, clientCaFile, clientCertificates, reloadMs } = config.tls;
  if (certFile === undefined || keyFile === undefined) return undefined;
  return new CertificateReloader({
    files: { certFile, keyFile, clientCaFile },
    clientCertificates,
    reloadMs,
    clock: systemClock,
    logger,
    counted: (result) => metrics.tlsReloads.of(result).add(),
  });
}
