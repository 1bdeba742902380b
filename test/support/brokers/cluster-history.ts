import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configSchema } from '../../../src/config/schema.ts';
import { NatsMetrics } from '../../../src/nats/metrics.ts';
import type { ClusterHistory } from '../../../src/server/cluster-history.ts';
import { openClusterHistory } from '../../../src/server/cluster-history.ts';
import type { RunningIndexer } from '../../../src/server/indexer.ts';
import { startIndexer } from '../../../src/server/indexer.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemRandom } from '../../../src/std/system.ts';

/** The sections of the configuration that the brokers and the indexer of a cluster share. */
export interface HistorySettings {
  readonly nats: Readonly<Record<string, unknown>>;
  readonly history?: Readonly<Record<string, unknown>>;
}

const MEMORY = 8 * 2 ** 30;

/** Opens the stores of a cluster's history, as a broker does. */
export function openStores(settings: HistorySettings, logger: Logger = silent): Promise<ClusterHistory> {
  const config = configSchema(MEMORY).parse(settings);
  const backend = {
    id: `b-${systemRandom.token(3)}`,
    nats: { metrics: new NatsMetrics(), credentials: undefined, replicas: config.nats.replicas ?? 1 },
  };
  return openClusterHistory(config, backend, logger);
}

/** An indexer in this process, on a free port, with its own data folder. */
export class TestIndexer {
  readonly dir = mkdtempSync(join(tmpdir(), 'agenthub-indexer-'));
  private readonly settings: HistorySettings;
  private running: RunningIndexer | undefined;

  constructor(settings: HistorySettings) {
    this.settings = settings;
  }

  async start(): Promise<void> {
    const config = configSchema(MEMORY).parse({
      ...this.settings,
      data: { dir: this.dir },
      http: { port: 0 },
    });
    this.running = await startIndexer(config, silent);
  }

  /** The status and the message of a health check. */
  async probe(path: '/healthz' | '/readyz'): Promise<{ status: number; message?: string }> {
    const response = await fetch(`http://127.0.0.1:${this.running?.httpPort}${path}`);
    const { message } = (await response.json()) as { message?: string };
    return { status: response.status, message };
  }

  async metrics(): Promise<string> {
    return await (await fetch(`http://127.0.0.1:${this.running?.httpPort}/metrics`)).text();
  }

  async stop(): Promise<void> {
    const { running } = this;
    this.running = undefined;
    await running?.stop();
  }

  /** Stops the indexer, and deletes its index. */
  async remove(): Promise<void> {
    await this.stop();
    rmSync(this.dir, { recursive: true, force: true });
  }
}
