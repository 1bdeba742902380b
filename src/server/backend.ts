import { randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import { TaskTraces } from '../broker/ingress/tracing.ts';
import type { Cluster, LoadReport } from '../cluster/cluster.ts';
import { findPools } from '../cluster/nats/store.ts';
import type { ClaimTags } from '../cluster/pool-registrar.ts';
import { PoolLocator } from '../core/placement/pool-locator.ts';
import { DEFAULT_POOL } from '../core/placement/pools.ts';
import { packageVersion } from '../std/files.ts';
import type { ClusterHandle } from './cluster.ts';
import { joinCluster, residencyOf } from './cluster.ts';
import type { Config } from '../config/schema.ts';
import { FEATURE_LEVEL } from '../wire/feature-level.ts';
import { DiskWatch } from '../log/disk-watch.ts';
import { DiskStorage, hasLog } from '../log/file/disk.ts';
import { FileLog } from '../log/file/file-log.ts';
import { JetStreamLog } from '../log/jetstream/jetstream-log.ts';
import type { Log } from '../log/log.ts';
import { MemoryLog } from '../log/memory.ts';
import { NatsMetrics } from '../nats/metrics.ts';
import { whenSettled } from '../std/done.ts';
import type { Logger } from '../std/logger.ts';
import { brokerClock as clock, systemRandom as random } from '../std/system.ts';
import type { NatsServices } from './nats-services.ts';
import { startNatsServices } from './nats-services.ts';
import { withRetry } from './retry.ts';
import { RecordFile } from './store-guard/record-file.ts';
import { StoreGuard } from './store-guard/store-guard.ts';
import { openSpans } from './tracing.ts';

/** Longer than `CompactionPolicy.idleMs`, so that the file log shrinks after its shards have. */
const FILE_LOG_IDLE_MS = 12_000;

/** The infrastructure of a broker: its id, log, cluster membership and trace exporter. */
export interface Backend {
  /** The broker's name with a random suffix. */
  readonly id: string;
  readonly version: string;
  readonly log: Log;
  readonly clusterHandle: ClusterHandle;
  readonly pools: PoolLocator;
  /** The cluster's other streams have as many `replicas` as the log. */
  readonly nats: SharedNatsState & { readonly replicas: number };
  /** `undefined` without NATS. */
  readonly guard: StoreGuard | undefined;
  /** `undefined` if nothing is traced. */
  readonly traces: TaskTraces | undefined;
  /** Leaves the cluster, and flushes the log. */
  close(): Promise<void>;
}

/** What all connections to NATS share. Without NATS, there are only the metrics. */
interface SharedNatsState extends Partial<NatsServices> {
  readonly metrics: NatsMetrics;
}

/**
 * Opens the log and joins the cluster, as configured. Waits if NATS is not ready yet.
 *
 * @param loadReport returns the load that the broker sends with its heartbeats
 */
export async function openBackend(
  config: Config,
  logger: Logger,
  loadReport: () => LoadReport,
): Promise<Backend> {
  await using open = new AsyncDisposableStack();
  const id = `${config.service.name ?? hostname()}-${random.token(3)}`;
  const version = config.service.version ?? packageVersion();
  const spans = await openSpans(config, id, version, logger);
  open.defer(() => spans?.close());
  const services = config.data.log === 'jetstream' ? startNatsServices(config.nats, logger, open) : undefined;
  const nats = { metrics: new NatsMetrics(), ...services };
  const joined: { cluster?: Cluster } = {};
  const pools = new PoolLocator(() => joined.cluster?.layout());
  const file = new RecordFile(config.data.dir, config.nats.streamPrefix, logger);
  const log = await withRetry('the log', () => openLog(config, logger, nats, pools, file), logger);
  open.defer(() => log.close());
  const claimTags = await tagClaimOf(config, log, logger);
  const streams = { ...nats, replicas: log.copies ?? 1 };
  const member = { id, version, level: FEATURE_LEVEL, loadReport, claimTags };
  const clusterHandle = await withRetry(
    'the cluster',
    () => joinCluster(config, member, logger, streams),
    logger,
  );
  open.defer(() => clusterHandle.close());
  joined.cluster = clusterHandle.cluster;
  const guarded = { config, store: clusterHandle.store, file, pools, logger };
  const guard =
    log instanceof JetStreamLog
      ? await withRetry('the log', () => StoreGuard.open({ ...guarded, log }), logger)
      : undefined;
  open.defer(() => guard?.close());
  if (log instanceof JetStreamLog) await log.reserveBlobs();
  const { taskTypes } = config.metrics;
  const { taskBytes } = config.limits;
  const traces = spans && new TaskTraces({ spans, clock, broker: id, taskTypes, taskBytes });
  const closing = open.move();
  const close = (): Promise<void> => closing.disposeAsync();
  return { id, version, log, clusterHandle, pools, nats: streams, guard, traces, close };
}

/** Checks that the log supports the configured tags, and returns how it accepts the tags of a pool. */
async function tagClaimOf(config: Config, log: Log, logger: Logger): Promise<ClaimTags | undefined> {
  if (!(log instanceof JetStreamLog) || !config.cluster.poolTags?.length) return undefined;
  const own = { name: config.cluster.pool, residency: residencyOf(config) };
  await withRetry('the log', () => log.poolStreams.checkSupport(own), logger);
  return (pool, done) => whenSettled(log.poolStreams.claimTags(pool), (...[error]) => done(error));
}

async function openLog(
  { data, nats, shards, service, cluster }: Config,
  logger: Logger,
  shared: SharedNatsState,
  pools: PoolLocator,
  file: RecordFile,
): Promise<Log> {
  const generation = randomUUID();
  if (data.log === 'memory') return new MemoryLog({ clock, shards, generation });
  if (data.log === 'jetstream') {
    if (hasLog(data.dir)) {
      logger.warn(
        { folder: data.dir },
        'this folder has a file log whose tasks are not in JetStream; move them with `agenthub import`, then delete the folder',
      );
    }
    const access = { ...nats, ...shared, prefix: nats.streamPrefix, logger };
    return await JetStreamLog.open({
      ...access,
      clock,
      shards,
      tags: cluster.pool === DEFAULT_POOL ? cluster.poolTags : undefined,
      pools,
      foundUnassigned: () => file.noteUnassigned(),
      ownPool: { name: cluster.pool, findPools: () => findPools(access) },
      name: `agenthub ${service.name ?? hostname()}`,
      generation,
    });
  }
  const storage = await DiskStorage.open(data.dir);
  return FileLog.open({
    storage,
    disk: new DiskWatch(clock, logger, storage.folder),
    clock,
    logger,
    shards,
    generation,
    sync: data.sync,
    syncIntervalMs: data.syncIntervalMs,
    idleMs: FILE_LOG_IDLE_MS,
    segmentBytes: data.segmentBytes,
    ...(data.maxBytes > 0 ? { maxBytes: data.maxBytes } : {}),
  });
}
