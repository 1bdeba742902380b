import type { Capacity } from '../../../src/wire/documents/capacity.ts';
import type { AutoscalingSpec } from '../../api/spec.ts';
import type { ScalingStatus } from '../../api/status.ts';
import type { ShardLoads } from './shard-loads.ts';
import { memberOf, shardLoads } from './shard-loads.ts';

/** The last known load of a broker. */
export interface BrokerLoad {
  readonly pod: string;
  readonly ready: boolean;
  /** When it became ready, in Unix milliseconds. Undefined counts as long ago. */
  readonly readySince?: number | undefined;
  /** Its latest `/capacity` report, if any. */
  readonly document?: Capacity | undefined;
  /** When that report was received, in Unix milliseconds on the same clock as `now`. */
  readonly receivedAt?: number | undefined;
}

/** The input of the scaling decision for one pool. */
export interface ScaleInput {
  /** Unix ms. */
  readonly now: number;
  readonly spec: AutoscalingSpec;
  readonly pool: {
    readonly minReplicas: number;
    readonly maxReplicas: number;
    readonly shards: number;
    /** Broker processes per pod; each is a cluster member with its own shards. Default: 1. */
    readonly workers?: number;
    /** The CPU request of each broker, in cores. */
    readonly cpuCores: number;
    /** The CPU limit of each broker, in cores. Default: none. */
    readonly cpuLimit?: number | undefined;
  };
  /** The replica count of the previous decision. */
  readonly current: number;
  /** In ordinal order, so the last one is removed first. */
  readonly brokers: readonly BrokerLoad[];
  /** Earlier decisions, from the status. */
  readonly history: ScalingStatus | undefined;
}

/** The load of a pool, aggregated from the capacity reports of its brokers. */
export interface PoolLoad {
  readonly documents: readonly Capacity[];
  /** Reports of brokers that have warmed up. */
  readonly warm: readonly Capacity[];
  readonly stale: readonly string[];
  /** The number of brokers that should exist. */
  readonly expected: number;
  /** How many of them have no recent report, because they are not ready, unreachable, or not created yet. */
  readonly missing: number;
  readonly shards: ShardLoads;
  /** Ids of all members, in the order of {@link ScaleInput.brokers}. */
  readonly ids: readonly string[];
}

/** A capacity report is stale after this many autoscaling intervals. */
const STALE_INTERVALS = 3;
/** How long a broker warms up after it has become ready, in milliseconds. Its CPU usage does not count until then. */
const WARM_UP_MS = 60_000;

/** Aggregates the recent reports of a pool's brokers. */
export function aggregateLoad({ now, spec, pool, current, brokers }: ScaleInput): PoolLoad {
  const staleMs = STALE_INTERVALS * spec.intervalSeconds * 1000;
  const fresh = (broker: BrokerLoad): boolean =>
    // The clock may have been set back in the meantime.
    broker.ready && broker.document !== undefined && Math.abs(now - (broker.receivedAt ?? 0)) <= staleMs;
  const reporting = brokers.filter(fresh);
  const documents = reporting.map(({ document }) => document!);
  const warm = reporting
    .filter(({ readySince = 0 }) => now - readySince >= WARM_UP_MS)
    .map(({ document }) => document!);
  const stale = brokers
    // A broker that has just become ready gets time for its first report.
    .filter((broker) => broker.ready && !fresh(broker) && (broker.readySince ?? 0) < now - staleMs)
    .map(({ pod }) => pod);
  const { workers = 1 } = pool;
  const expected = Math.max(current, brokers.length);
  return {
    documents,
    warm,
    stale,
    expected,
    missing: expected - documents.length,
    shards: shardLoads(documents, warm, pool.shards),
    ids: brokers.flatMap((broker) => {
      const id = fresh(broker) ? broker.document!.broker : broker.pod;
      return Array.from({ length: workers }, (_, index) => memberOf(id, index + 1));
    }),
  };
}

/** The largest replica count that leaves at least one shard for each process. */
export function maxBrokers({ shards, workers = 1 }: Pick<ScaleInput['pool'], 'shards' | 'workers'>): number {
  return Math.max(1, Math.floor(shards / workers));
}
