import type { Cluster } from '../../cluster/cluster.ts';
import { withPartition } from '../../core/placement/partition-id.ts';
import { poolOf } from '../../core/placement/pools.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { Distribution, PartitionOwner } from '../../core/placement/suggestion.ts';
import {
  NO_DISTRIBUTION,
  partitionsOf,
  rebalanced,
  SHARES,
  withOwners,
} from '../../core/placement/suggestion.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import type { ShardManager } from '../shards/shard-manager.ts';
import type { CapacityTracker } from './capacity.ts';

/** How long a suggestion is reused, in milliseconds. */
const REFRESH_MS = 250;
/** The time between two moves of shares, in milliseconds. Load reports must show the first move before the second. */
const REBALANCE_MS = 3000;
const MAX_CAPABILITIES = 10_000;
const NONE: readonly number[] = [];

/** Options of {@link PartitionAdvisor}. */
export interface PartitionAdvisorOptions {
  readonly cluster: Cluster;
  readonly shardMap: ShardMap;
  readonly shards: Pick<ShardManager, 'owner'>;
  readonly capacity: Pick<CapacityTracker, 'isCrowded'>;
  readonly clock: Clock;
  readonly random: Random;
}

/** The state for one capability. Times are from `Clock.elapsed`. */
interface Advice {
  distribution: Distribution;
  partitions: readonly number[];
  refreshedAt: number;
  rebalancedAt: number;
  /** For how many tasks this broker has chosen the partition itself. */
  tasks: number;
}

/**
 * Suggests which partitions the generated ids of new tasks should name, so that the tasks stay on this broker. A
 * suggestion affects only performance: any id is valid at any broker.
 */
export class PartitionAdvisor {
  private readonly options: PartitionAdvisorOptions;
  private readonly advice = new BoundedCache<Advice>(MAX_CAPABILITIES);

  constructor(options: PartitionAdvisorOptions) {
    this.options = options;
  }

  /**
   * The partitions that consecutive ids should name, in turn, or none if the ids should be hashed. Returns the same array
   * while the suggestion is unchanged.
   */
  suggest(mailbox: string): readonly number[] {
    return this.adviceFor(mailbox)?.partitions ?? NONE;
  }

  /** Makes an id that this broker has generated name a suggested partition, if there is one. */
  name(mailbox: string, generatedId: string): string {
    const advice = this.adviceFor(mailbox);
    const number = advice?.partitions[advice.tasks++ % advice.partitions.length];
    return number === undefined ? generatedId : withPartition(generatedId, number);
  }

  /** Whether the next task for the capability should stay in this local partition, as a suggested one would. */
  mayStay(mailbox: string, partition: string): boolean {
    const { cluster, capacity, shardMap } = this.options;
    const advice = this.adviceFor(mailbox);
    const broker = advice?.distribution.shares[advice.tasks++ % SHARES];
    return broker === cluster.self && !capacity.isCrowded(shardMap.shardOf(partition), partition);
  }

  private adviceFor(mailbox: string): Advice | undefined {
    const { shardMap, clock } = this.options;
    if (!shardMap.isSplit(mailbox)) return undefined;
    const now = clock.elapsed();
    const advice = this.advice.get(mailbox) ?? {
      distribution: NO_DISTRIBUTION,
      partitions: NONE,
      refreshedAt: -Infinity,
      rebalancedAt: now,
      tasks: 0,
    };
    if (now - advice.refreshedAt >= REFRESH_MS) {
      this.refresh(advice, mailbox, now);
      this.advice.set(mailbox, advice);
    }
    return advice;
  }

  private refresh(advice: Advice, mailbox: string, now: number): void {
    const { cluster, random } = this.options;
    const owners = this.isBunched(mailbox) ? [] : this.ownersOf(mailbox);
    advice.refreshedAt = now;
    advice.distribution = withOwners(advice.distribution, cluster.self, owners);
    if (owners.length > 0 && now - advice.rebalancedAt >= REBALANCE_MS) {
      advice.rebalancedAt = now;
      advice.distribution = rebalanced(advice.distribution, owners, random);
    }
    const partitions = partitionsOf(advice.distribution, owners);
    if (partitions.join() !== advice.partitions.join())
      advice.partitions = partitions.length > 0 ? partitions : NONE;
  }

  /**
   * Whether some brokers own several partitions while others in the pool own none. Hashed ids then load all these shards,
   * so that balancing separates them if that is needed.
   */
  private isBunched(mailbox: string): boolean {
    const { shardMap, cluster } = this.options;
    const shards = shardMap.partitions(mailbox).map((name) => shardMap.shardOf(name));
    const brokers = (some: readonly number[]): number =>
      new Set(some.flatMap((shard) => cluster.claim(shard)?.broker ?? [])).size;
    const pool = poolOf(shardMap.layout.pools, shards[0]!)!;
    const all = Array.from({ length: pool.shards }, (_, index) => pool.first + index);
    return brokers(shards) < Math.min(shards.length, brokers(all));
  }

  /** Each broker with its first partition that has room. All gateways choose the same one, which keeps batches large. */
  private ownersOf(mailbox: string): PartitionOwner[] {
    const { shardMap, cluster, capacity } = this.options;
    const partitions = shardMap.partitions(mailbox);
    const withWorkers = this.brokersOfWorkers(partitions);
    const owners = new Map<string, PartitionOwner>();
    for (const [partition, name] of partitions.entries()) {
      const shard = shardMap.shardOf(name);
      const broker = cluster.claim(shard)?.broker;
      if (broker === undefined || owners.has(broker) || capacity.isCrowded(shard, name)) continue;
      const report = cluster.loadReport(broker);
      const load = report?.utilization ?? 0;
      if (!report?.draining)
        owners.set(broker, { broker, partition, load, hasWorkers: withWorkers.has(broker) });
    }
    return [...owners.values()];
  }

  /** A worker is attached to all partitions, so any local one knows all workers. Empty if no partition is local. */
  private brokersOfWorkers(partitions: readonly string[]): ReadonlySet<string> {
    const { shardMap, shards, cluster } = this.options;
    const brokers = new Set<string>();
    for (const name of partitions) {
      const owner = shards.owner(shardMap.shardOf(name));
      if (!owner?.isDelivering) continue;
      for (const { sink } of owner.queues.subscriptions.workers(owner.state.mailboxes.find(name)))
        brokers.add(sink.gateway ?? cluster.self);
      break;
    }
    return brokers;
  }
}
