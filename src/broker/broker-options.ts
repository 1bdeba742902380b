import type { Cluster } from '../cluster/cluster.ts';
import type { LinkListener } from '../cluster/link.ts';
import type { Links } from '../cluster/links.ts';
import type { Peers } from '../cluster/peers.ts';
import type { Balance } from '../core/shard/subscription.ts';
import type { TreeLimits } from '../core/shard/tree-limits.ts';
import type { Throttles } from '../core/throttles.ts';
import type { History } from '../history/history.ts';
import type { Log } from '../log/log.ts';
import type { Metrics } from '../obs/metrics.ts';
import type { Clock, Random } from '../std/clock.ts';
import type { HubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import type { GroupCommitOptions } from './base/group-commit.ts';
import type { MailboxLimits } from './ingress/capacity.ts';
import type { Heap } from './ingress/memory-watermark.ts';
import type { TaskTraces } from './ingress/tracing.ts';
import type { CompactionPolicy } from './owner/log/compactor.ts';
import type { StreamSettings } from './owner/streams/stream-limits.ts';
import type { Retention } from './owner/tasks/retention.ts';
import type { DeliveryDefaults } from './owner/base/delivery-defaults.ts';
import type { FailoverTimes } from './sessions/failover.ts';

/** Limits on what a broker accepts. Errors name the configuration key of the limit that was reached. */
export interface BrokerLimits extends MailboxLimits, StreamSettings, Partial<TreeLimits> {
  readonly taskBytes: number;
  readonly batchTasks: number;
  readonly memoryHighWaterBytes: number;
}

/** Options of `Broker`. */
export interface BrokerOptions extends GroupCommitOptions {
  readonly cluster: Cluster;
  /** Default: there are no other brokers. */
  readonly peers?: Peers | undefined;
  readonly log: Log;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Returns how much memory the process uses, in bytes. */
  readonly memory: () => number;
  /** Returns the current high-water mark, in bytes. Default: always `limits.memoryHighWaterBytes`. */
  readonly memoryMark?: () => number;
  /** Forces a garbage collection. Default: does nothing. */
  readonly collect?: () => void;
  /** Default: the heap is never shrunk. */
  readonly heap?: Heap;
  readonly limits: BrokerLimits;
  readonly delivery: DeliveryDefaults & { readonly balance: Balance };
  /** Returns the current throttles of mailboxes. Default: none. */
  readonly throttles?: (() => Throttles) | undefined;
  /**
   * Brings {@link throttles} up to date. A new owner waits for `done`, so that it can't miss a pause. Default: they are
   * always up to date.
   */
  readonly refreshThrottles?: ((done: () => void) => void) | undefined;
  /** How long an aborted handler counts against a throttle at most, in milliseconds. Default: 10 s. */
  readonly abortGraceMs?: number;
  readonly retention: Retention;
  /** Default: ended tasks are not stored. */
  readonly history?: History | undefined;
  /** How many slots of a shard one retention sweep scans. Default: 20,000. */
  readonly slotsPerSweep?: number;
  readonly graceMs: number;
  /** Default: outages don't prolong grace periods. */
  readonly failoverMs?: FailoverTimes | undefined;
  /**
   * In a cluster: creates the links to other brokers, with listeners for this broker's roles as gateway and as owner.
   */
  readonly links?: ((gateway: LinkListener, owner: LinkListener) => Links) | undefined;
  /** The number of copies in a slice of a broadcast. Default: see `FanOutPacer`. */
  readonly sliceCopies?: number | undefined;
  /** The interval of each shard's retention and compaction, in milliseconds. Default: 1000. */
  readonly maintenanceMs?: number;
  readonly compaction?: Partial<CompactionPolicy>;
  /** The memory for payloads and events, beyond which they are offloaded. Default: no limit. */
  readonly cacheBytes?: number;
  /** The capacity of each shard's deduplication window. Default: 65,536. */
  readonly dedupCapacity?: number;
  /** Default: nothing is traced. */
  readonly traces?: TaskTraces | undefined;
  /** Returns the weight of a namespace when several compete for deliveries. Default: 1. */
  readonly weightOf?: (namespace: string) => number;
  /** Returns the configuration key of a quota that may soon refuse tasks of the namespace. Default: there is none. */
  readonly nearQuota?: (namespace: string) => string | undefined;
  /** Called when the broker has stopped on a fatal error, for example because its log has failed. */
  readonly failed: (error: HubError) => void;
}
