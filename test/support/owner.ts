import type { OwnerOptions } from '../../src/broker/owner/owner.ts';
import { ShardMap } from '../../src/core/placement/shard-map.ts';
import { Metrics } from '../../src/obs/metrics.ts';
import { silent } from '../../src/std/logger.ts';
import { FanOutPacer } from '../../src/broker/owner/broadcasts/fan-out-pacer.ts';
import { GroupCommitWindow } from '../../src/broker/owner/log/group-commit.ts';
import { PoisonDetector } from '../../src/broker/owner/delivery/poison-detector.ts';
import { NamespaceScheduler } from '../../src/broker/owner/delivery/namespace-scheduler.ts';
import { ContentCache } from '../../src/broker/owner/offload/content-cache.ts';
import { Throttles } from '../../src/core/throttles.ts';
import { TextCache } from '../../src/wire/codec/text-cache.ts';
import { SeededRandom } from './random.ts';
import { NO_HISTORY } from '../../src/history/history.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-level.ts';

/**
 * Options for an owner of shard 0, with defaults for what a test does not set. By default it throws when it is lost.
 */
export function ownerOptions(
  options: Pick<OwnerOptions, 'clock' | 'log'> & Partial<OwnerOptions>,
): OwnerOptions {
  return {
    shard: 0,
    shardMap: ShardMap.plain(options.log.shards),
    random: new SeededRandom(1),
    logger: silent,
    metrics: new Metrics({ clock: options.clock, taskTypes: 10 }),
    balance: 'round-robin',
    delivery: { maxAttempts: 3, backoffInitialMs: 10, backoffMaxMs: 100, maxRunMs: 0 },
    groupCommit: new GroupCommitWindow(options.clock, 1),
    textCache: new TextCache(64),
    dedupCapacity: undefined,
    traces: undefined,
    throttles: () => Throttles.none,
    streamLimits: { chunkBytes: 1024, streamBytes: 65_536, shardStreamBytes: Infinity, inputsPerTask: 10 },
    treeLimits: { treeDepth: 4, treeTasks: 100, childrenPerTask: 10 },
    applyTreeMessage: () => {},
    history: NO_HISTORY,
    level: () => FEATURE_LEVEL,
    isKeyMoving: () => false,
    poisonDetector: new PoisonDetector(1000),
    scheduler: new NamespaceScheduler(options.clock, () => 1),
    pacer: new FanOutPacer(options.clock),
    cache: new ContentCache({ log: options.log, limit: Infinity, level: () => FEATURE_LEVEL }),
    graceMs: 1000,
    recoveryGraceUntil: () => 0,
    forward: () => {},
    reportUsage: () => {},
    isAway: () => true,
    deliveryBlocked: () => false,
    reachableSince: () => -Infinity,
    lost: (error) => {
      throw error;
    },
    ...options,
  };
}
