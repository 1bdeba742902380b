import { mkdir } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';
import type { Config } from '../config/schema.ts';
import { Indexer } from '../history/indexer/indexer.ts';
import { serveErasures } from '../history/nats/erasure-calls.ts';
import { historyNames } from '../history/nats/names.ts';
import { serveQueries } from '../history/nats/queries.ts';
import { SummaryReader } from '../history/nats/summary-reader.ts';
import { SqliteHistory } from '../history/sqlite/sqlite-history.ts';
import { connectNats } from '../nats/connection.ts';
import { HubError, messageOf } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import { systemClock as clock, systemRandom as random } from '../std/system.ts';
import type { Route, Routes } from '../transport/http/route.ts';
import { json } from '../transport/http/route.ts';
import { HttpServer } from '../transport/http/server.ts';
import { startNatsServices } from './nats-services.ts';
import { withRetry } from './retry.ts';
import { metricsRoute } from './indexer-metrics.ts';

/** An indexer that runs in this process. */
export interface RunningIndexer {
  /** The port of the health checks and the metrics. */
  readonly httpPort: number;
  /** The folder of the index. */
  readonly dir: string;
  /** Resolves with the error if the indexer fails fatally. */
  readonly failed: Promise<HubError>;
  stop(): Promise<void>;
}

/**
 * Starts the indexer of the cluster that `nats` names. Waits if NATS is not ready yet, but not for the brokers.
 *
 * @throws HubError `invalid` if the history is off, `precondition` if the folder can't be used, and the errors of
 * connecting to NATS and of listening.
 */
export async function startIndexer(config: Config, logger: Logger): Promise<RunningIndexer> {
  const { nats: settings, history, data, service } = config;
  if (!history.enabled) {
    const message = 'history.enabled is false, so there is nothing to index';
    throw new HubError('invalid', message, { field: 'history.enabled' });
  }
  await using open = new AsyncDisposableStack();
  const { streamPrefix: prefix } = settings;
  const { maxAgeMs, maxBytes } = history;
  const dir = join(data.dir, `index-${prefix}`);
  await mkdir(dir, { recursive: true, mode: 0o700 }).catch((error: unknown) => {
    throw unusableFolder(dir, error);
  });
  const database = await SqliteHistory.open({
    dir,
    maxAgeMs,
    maxBytes,
    flushRecords: false,
    isCopy: true,
    clock,
    logger,
  });
  open.defer(() => database.close());
  await database.position().catch((error: unknown) => {
    throw unusableFolder(dir, error);
  });

  const access = { ...settings, ...startNatsServices(settings, logger, open), prefix, logger };
  const name = `agenthub ${service.name ?? hostname()} (indexer)`;
  const nats = await withRetry('the connection to NATS', () => connectNats(access, name, 'history'), logger);
  open.defer(() => nats.close());
  access.credentials.watch(clock, logger);

  const source = new SummaryReader(nats, prefix, clock);
  const indexer = new Indexer({ source, database, maxAgeMs, clock, random, logger });
  open.defer(() => indexer.stop());
  const { promise: failed, resolve: fail } = Promise.withResolvers<HubError>();
  serveQueries(nats, historyNames(prefix), indexer, fail);
  serveErasures(nats, historyNames(prefix), indexer, fail);
  // NATS has processed the subscriptions when it answers.
  await nats.flush();

  const routes = new Map([...healthRoutes(indexer, database), ['/metrics', metricsRoute(indexer)]]);
  const http = new HttpServer({ routes, clock, logger, newId: () => random.token(8) }, config.http);
  const httpPort = await http.listen();
  open.defer(() => http.close());
  logger.info({ httpPort, folder: dir }, 'the indexer has started');
  const closing = open.move();
  return { httpPort, dir, failed, stop: () => closing.disposeAsync() };
}

function unusableFolder(dir: string, cause: unknown): HubError {
  const message = `the index in ${dir} can't be opened (${messageOf(cause)}); each indexer needs a writable data.dir of its own`;
  return new HubError('precondition', message, { field: 'data.dir', cause });
}

/** The indexer is live while its database answers, and ready while it follows the stream. */
function healthRoutes(indexer: Indexer, database: SqliteHistory): Routes {
  const probe = (problemOf: () => Promise<string | undefined>): Route => ({
    GET: async () => {
      const message = await problemOf();
      return message === undefined
        ? json(200, { status: 'healthy' })
        : json(503, { status: 'unhealthy', message });
    },
  });
  return new Map([
    ['/healthz', probe(() => database.position().then(() => undefined, messageOf))],
    ['/readyz', probe(() => Promise.resolve(indexer.problem))],
  ]);
}
