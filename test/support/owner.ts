import type { OwnerOptions } from '../../src/broker/owner/owner.ts';
import { ShardMap } from '../../src/core/placement/shard-map.ts';
import { Metrics } from '../../src/obs/metrics.ts';
import { silent } from '../../src/std/logger.ts';
import { GroupCommitWindow } from '../../src/broker/owner/group-commit.ts';
import { PoisonDetector } from '../../src/broker/owner/poison-detector.ts';
import { NamespaceScheduler } from '../../src/broker/owner/namespace-scheduler.ts';
import { Throttles } from '../../src/core/throttles.ts';
import { TextCache } from '../../src/wire/codec/text-cache.ts';
import { SeededRandom } from './random.ts';

/**
 * Options for an owner of shard 0, with defaults for what a test does not set. By default it throws when it is lost.
 */
export function ownerOptions(
  options: Pick<OwnerOptions, 'clock' | 'log'> & Partial<OwnerOptions>,
): OwnerOptions {
  return {
    shard: 0,
    atlas: ShardMap.plain(options.log.shards),
    random: new SeededRandom(1),
    logger: silent,
    metrics: new Metrics({ clock: options.clock, taskTypes: 10 }),
    balance: 'round-robin',
    delivery: { maxAttempts: 3, backoffInitialMs: 10, backoffMaxMs: 100, maxRunMs: 0 },
    tick: new GroupCommitWindow(options.clock, 1),
    known: new TextCache(64),
    knownIds: undefined,
    traces: undefined,
    throttles: () => Throttles.none,
    trials: new PoisonDetector(1000),
    turns: new NamespaceScheduler(options.clock, () => 1),
    graceMs: 1000,
    strangersUntil: () => 0,
    forward: () => {},
    isAway: () => true,
    starved: () => false,
    heardSince: () => -Infinity,
    lost: (error) => {
      throw error;
    },
    ...options,
  };
}
