import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Log } from '../../../log/log.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { Clock, Random } from '../../../std/clock.ts';
import type { Logger } from '../../../std/logger.ts';
import type { TextCache } from '../../../wire/codec/text-cache.ts';

/** The options that every group of an owner's parts gets. */
export interface Environment {
  readonly shard: number;
  readonly log: Log;
  readonly shardMap: ShardMap;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Caches decoded names. Shared by all owners. */
  readonly textCache: TextCache;
}
