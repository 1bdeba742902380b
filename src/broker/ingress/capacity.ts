import type { Cluster, LoadReport } from '../../cluster/cluster.ts';
import { parsePartition, withoutPartition } from '../../core/placement/rules.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import { routingKey } from '../../core/mailbox-name.ts';
import { DEFAULT_NAMESPACE, namespaceOf } from '../../core/namespace.ts';
import type { Log } from '../../log/log.ts';
import { limitKeyOf, RESERVED_SHARE } from '../../log/log.ts';
import type { HubError } from '../../std/errors.ts';
import { limitReached } from '../../std/errors.ts';
import { isCrowded, isWithinShare, shareMessage } from '../../core/overload/fair-shares.ts';
import { storeLimitReached } from '../../core/nats-storage.ts';
import { NEAR_SHARE } from '../base/near-limit.ts';
import { backlogRefusal } from './large-backlogs.ts';
import type { MemoryWatermark } from './memory-watermark.ts';
import type { UnreadBacklogs } from './unread-backlogs.ts';
import type { Owner } from '../owner/owner.ts';
import type { ShardManager } from '../shards/shard-manager.ts';
import { historyBehind } from '../owner/streams/stream-quota.ts';

/** Results from other shards must wait when a log is this many times as large as its limit. */
const OVERFLOW = 2;

/** A partition is crowded when its backlog has reached this share of a limit. */
const BACKLOG_SHARE = 1 / 16;

/** All partitions of a shard are crowded when events take this share of their quota. */
const EVENTS_SHARE = 1 / 4;

/** Stands for the pending task records of a shard among the full mailboxes. No mailbox can have this name. */
const RECORDS = '\nrecords';

/** Maximum number of full mailboxes in a load report. */
const MAX_REPORTED_FULL = 1000;

/** Maximum number of broadcast recipient counts, by shard and namespace, in a load report. */
const MAX_REPORTED_RECIPIENTS = 10_000;

/** Limits on mailboxes. Errors name the configuration key of the limit that was reached. */
export interface MailboxLimits {
  readonly mailboxes: number;
  readonly mailboxDepth: number;
  readonly mailboxBytes: number;
}

/** Options of {@link CapacityTracker}. */
export interface CapacityTrackerOptions {
  readonly log: Log;
  readonly shardMap: ShardMap;
  readonly cluster: Cluster;
  readonly shards: ShardManager;
  readonly limits: MailboxLimits;
  readonly memory: MemoryWatermark;
  readonly unread: Pick<UnreadBacklogs, 'local'>;
}

/**
 * Tracks how full logs and mailboxes are, and how many agents a broadcast reaches. The values are exact for local
 * shards. For other shards they come from the owner's last load report, which is at most half a second old.
 */
export class CapacityTracker {
  private readonly options: CapacityTrackerOptions;

  constructor(options: CapacityTrackerOptions) {
    this.options = options;
  }

  /**
   * The error if the log of the shard has no room for tasks, given that `waiting` bytes are already being appended. The
   * last quarter is reserved for transitions and results, because settling tasks grows a log before it can shrink.
   */
  logFull(shard: number, waiting: number): HubError | undefined {
    const { log, shards } = this.options;
    const usage = log.usage(shard);
    const { taken, limit } = usage;
    if (limit === Infinity || taken + waiting <= limit * (1 - RESERVED_SHARE))
      return shards.owner(shard) ? undefined : this.reportedFull(shard, '');
    return storeLimitReached(
      limitKeyOf(usage),
      'the log is full except for the space that is reserved for settlements; add workers, free its disk, or raise its limit',
      1000,
    );
  }

  /**
   * The error if the log accepts no results from the shard `source`. Results may exceed the log's limit, but only by a
   * bounded amount, because they may never be read. Beyond that, only a source that is at least as full may still
   * forward its results, so logs never deadlock waiting for each other.
   */
  overflowing(shard: number, source: number): HubError | undefined {
    const { log } = this.options;
    const usage = log.usage(shard);
    const { taken, limit } = usage;
    if (taken <= limit * OVERFLOW || log.usage(source).taken >= taken) return undefined;
    return storeLimitReached(limitKeyOf(usage), 'the log is too full to accept results');
  }

  /** The error if the mailbox has reached a limit. */
  full(shard: number, mailbox: string): HubError | undefined {
    const { limits, shards, shardMap, memory } = this.options;
    const owner = shards.owner(shard);
    if (!owner) return this.reportedFull(shard, mailbox);
    const { refusedBacklogs } = memory;
    if (refusedBacklogs.size > 0 && refusedBacklogs.has(withoutPartition(mailbox)) && isForTasks(mailbox))
      return backlogRefusal(mailbox);
    const { mailboxes, tasks, bytes } = owner.state;
    const hasRoom = tasks.count < limits.mailboxDepth && bytes < limits.mailboxBytes;
    const usage = { limit: limits.mailboxes / shardMap.poolSize(shard), total: mailboxes.countedSize };
    if (hasRoom && !isCrowded(usage, 1)) return undefined;
    const id = mailboxes.find(mailbox);
    if (id < 0) {
      if (usage.total >= usage.limit)
        return limitReached(
          'limits.mailboxes',
          `there are ${limits.mailboxes} mailboxes already; purge some`,
          5000,
        );
      if (isWithinShare({ ...usage, own: mailboxes.sizeOf(namespaceOf(mailbox)) }, 1)) return undefined;
      return limitReached('limits.mailboxes', shareMessage('the mailboxes'), 5000);
    }
    if (mailboxes.queued[id]! >= limits.mailboxDepth) {
      return limitReached(
        'limits.mailboxDepth',
        `the mailbox ${mailbox} holds ${limits.mailboxDepth} tasks already; add workers`,
        1000,
      );
    }
    if (mailboxes.bytes[id]! >= limits.mailboxBytes) {
      return limitReached(
        'limits.mailboxBytes',
        `the mailbox ${mailbox} holds ${limits.mailboxBytes} bytes already; add workers`,
        1000,
      );
    }
    return undefined;
  }

  /** The configuration key of a limit that may soon refuse new tasks in a local shard, if there is one. */
  nearLimit(shard: number): string | undefined {
    const { log, shards, shardMap, limits, memory } = this.options;
    const usage = log.usage(shard);
    if (usage.taken > usage.limit * (1 - RESERVED_SHARE) * NEAR_SHARE) return limitKeyOf(usage);
    if (memory.needed > memory.mark * NEAR_SHARE) return 'limits.memoryHighWaterBytes';
    const mailboxes = (shards.owner(shard)?.state.mailboxes.countedSize ?? 0) * shardMap.poolSize(shard);
    return mailboxes > limits.mailboxes * NEAR_SHARE ? 'limits.mailboxes' : undefined;
  }

  /** The error if the shard can't take retained tasks for the mailbox, because the history is too far behind. */
  recordsFull(shard: number, mailbox: string): HubError | undefined {
    const owner = this.options.shards.owner(shard);
    const namespace = namespaceOf(mailbox);
    if (owner) return owner.streams.quota.recordsFull(namespace);
    return (
      (this.reportedFull(shard, RECORDS) ?? this.reportedFull(shard, `${RECORDS} ${namespace}`)) &&
      historyBehind()
    );
  }

  /**
   * Whether new tasks should go to other partitions, if their publisher has the choice. That is the case long before
   * this one is full, so that a capability can use the limits of all its partitions.
   */
  isCrowded(shard: number, partition: string): boolean {
    const { shards, cluster } = this.options;
    if (this.logFull(shard, 0) ?? this.full(shard, partition)) return true;
    const owner = shards.owner(shard);
    if (owner) return hasManyEvents(owner) || this.hasBacklog(owner, owner.state.mailboxes.find(partition));
    const claim = cluster.claim(shard);
    const crowded = (claim && cluster.loadReport(claim.broker)?.crowded) ?? [];
    return crowded.some(([of, name]) => of === shard && (name === '' || name === partition));
  }

  /** How many tasks of that size make a partition in the shard crowded. */
  backlogTasks(shard: number, taskBytes: number): number {
    const { tasks, bytes } = this.backlogLimits(shard);
    return Math.ceil(Math.min(tasks, bytes / taskBytes));
  }

  /** Number of agents of the namespace that have an attachment in the shard. */
  recipients(shard: number, namespace: string): number {
    const { shards, cluster } = this.options;
    const owner = shards.owner(shard);
    if (owner) return owner.queues.audience.size(namespace);
    const claim = cluster.claim(shard);
    const loadReport = claim && cluster.loadReport(claim.broker);
    if (namespace === DEFAULT_NAMESPACE) return loadReport?.recipients.find(([of]) => of === shard)?.[1] ?? 0;
    return (
      loadReport?.recipientsOf?.find(
        ([of, reportedNamespace]) => of === shard && reportedNamespace === namespace,
      )?.[2] ?? 0
    );
  }

  /** The part of the load report that other brokers need to accept tasks for this broker's shards. */
  loadReport(): Pick<LoadReport, 'full' | 'crowded' | 'recipients' | 'recipientsOf'> {
    const full = this.options.unread.local.slice(0, MAX_REPORTED_FULL);
    const counts: (readonly [number, number])[] = [];
    const recipientsOf: (readonly [number, string, number])[] = [];
    for (const owner of this.options.shards.owners) {
      for (const namespace of owner.queues.audience.namespaces) {
        const count = owner.queues.audience.size(namespace);
        if (namespace === DEFAULT_NAMESPACE) counts.push([owner.shard, count]);
        else if (recipientsOf.length < MAX_REPORTED_RECIPIENTS)
          recipientsOf.push([owner.shard, namespace, count]);
      }
      const shardFull = this.logFull(owner.shard, 0) ?? this.options.memory.exceeded();
      if (shardFull?.limit !== undefined) full.push([owner.shard, '', shardFull.limit]);
      const recordsLimit = owner.streams.quota.recordsFull()?.limit;
      if (recordsLimit !== undefined) full.push([owner.shard, RECORDS, recordsLimit]);
      for (const namespace of recordsLimit === undefined ? owner.state.records.byNamespace.keys() : []) {
        const reached = owner.streams.quota.recordsFull(namespace)?.limit;
        if (reached !== undefined) full.push([owner.shard, `${RECORDS} ${namespace}`, reached]);
      }
      for (const mailbox of this.largeMailboxes(owner)) {
        const reached = this.full(owner.shard, mailbox)?.limit;
        if (reached !== undefined && full.length < MAX_REPORTED_FULL)
          full.push([owner.shard, mailbox, reached]);
      }
    }
    const crowded = this.crowdedPartitions().take(MAX_REPORTED_FULL).toArray();
    return {
      full,
      recipients: counts,
      ...(crowded.length === 0 ? {} : { crowded }),
      ...(recipientsOf.length === 0 ? {} : { recipientsOf }),
    };
  }

  private *crowdedPartitions(): Generator<readonly [shard: number, partition: string]> {
    const { shards, shardMap } = this.options;
    if (shardMap.isPlain) return;
    for (const owner of shards.owners) {
      const { shard, state } = owner;
      const { tasks, bytes } = this.backlogLimits(shard);
      if (hasManyEvents(owner)) yield [shard, ''];
      else if (state.tasks.count >= tasks || state.bytes >= bytes) {
        for (const [name, id] of state.mailboxes.entries())
          if (this.hasBacklog(owner, id) && parsePartition(name)) yield [shard, name];
      }
    }
  }

  private hasBacklog({ shard, state: { mailboxes } }: Owner, id: number): boolean {
    const { tasks, bytes } = this.backlogLimits(shard);
    return id >= 0 && (mailboxes.queued[id]! >= tasks || mailboxes.bytes[id]! >= bytes);
  }

  /** The backlog from which a partition in the shard is crowded. */
  private backlogLimits(shard: number): { readonly tasks: number; readonly bytes: number } {
    const { limits, log } = this.options;
    const bytes = Math.min(limits.mailboxBytes, log.usage(shard).limit);
    return { tasks: limits.mailboxDepth * BACKLOG_SHARE, bytes: bytes * BACKLOG_SHARE };
  }

  /** Mailboxes that may have reached a limit. */
  private *largeMailboxes({ shard, state }: Owner): Generator<string> {
    const { limits, memory, shardMap } = this.options;
    const { mailboxes, tasks, bytes } = state;
    // All local partitions of a large backlog are refused, also those without tasks.
    const refused = new Set(
      memory.refusedBacklogs
        .keys()
        .filter(isForTasks)
        .flatMap((mailbox) => shardMap.partitions(mailbox))
        .filter((name) => shardMap.shardOf(name) === shard),
    );
    yield* refused;
    if (tasks.count < limits.mailboxDepth && bytes < limits.mailboxBytes) return;
    for (const [name] of mailboxes.entries()) if (!refused.has(name)) yield name;
  }

  private reportedFull(shard: number, mailbox: string): HubError | undefined {
    const { cluster } = this.options;
    const claim = cluster.claim(shard);
    const full = claim && cluster.loadReport(claim.broker)?.full;
    const reached = full?.find(([of, name]) => of === shard && name === mailbox);
    if (mailbox !== '' && reached?.[2] === 'limits.memoryHighWaterBytes' && isForTasks(mailbox))
      return backlogRefusal(mailbox);
    const what = mailbox === '' ? 'the owner of its shard' : `the mailbox ${mailbox}`;
    return reached && storeLimitReached(reached[2], `${what} is full; add workers`, 1000);
  }
}

function isForTasks(mailbox: string): boolean {
  return routingKey(mailbox) === mailbox;
}

function hasManyEvents({ streams }: Owner): boolean {
  return streams.quota.fill >= EVENTS_SHARE;
}
