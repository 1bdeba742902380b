import type { Cluster, LoadReport } from '../../cluster/cluster.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import { DEFAULT_NAMESPACE } from '../../core/namespace.ts';
import type { Log } from '../../log/log.ts';
import type { HubError } from '../../std/errors.ts';
import { limitReached } from '../../std/errors.ts';
import type { MemoryWatermark } from './memory-watermark.ts';
import type { Owner } from '../owner/owner.ts';
import type { ShardManager } from '../shard-manager.ts';

/** No task is accepted while less than this share of a log's room is left. */
export const FULL_SHARE = 0.25;

/** Results from other shards have to wait when a log is this many times as large as its limit. */
const OVERFLOW = 2;

/** Maximum number of full mailboxes that other brokers are told about. */
const FULL_TOLD = 1000;

/** Maximum number of shards and namespaces for which other brokers are told how many agents a broadcast reaches. */
const RECIPIENTS_TOLD = 10_000;

/** Limits on mailboxes. Errors name the configuration key of the limit that was reached. */
export interface MailboxLimits {
  readonly mailboxes: number;
  readonly mailboxDepth: number;
  readonly mailboxBytes: number;
}

/** Options of {@link CapacityTracker}. */
export interface OccupancyOptions {
  readonly log: Log;
  readonly atlas: ShardMap;
  readonly cluster: Cluster;
  readonly shards: ShardManager;
  readonly limits: MailboxLimits;
  readonly memory: MemoryWatermark;
}

/**
 * Knows how full logs and mailboxes are, and how many agents a broadcast reaches. For shards that are served here, this
 * is exact. For others, it is what their brokers reported last, at most half a second ago.
 */
export class CapacityTracker {
  private readonly options: OccupancyOptions;

  constructor(options: OccupancyOptions) {
    this.options = options;
  }

  /**
   * The error if the log of the shard has no room for tasks; `waiting` bytes are already on their way to it. The last
   * quarter is reserved for decisions and results, because settling tasks makes a log grow before it can shrink.
   */
  crammed(shard: number, waiting: number): HubError | undefined {
    const { log, shards } = this.options;
    const { taken, limit } = log.fill(shard);
    if (limit === Infinity || taken + waiting <= limit * (1 - FULL_SHARE))
      return shards.owner(shard) ? undefined : this.fullElsewhere(shard, '');
    return limitReached(
      this.bound,
      'the log has room left only for settling what is in it; add workers, free its disk, or raise its limit',
      1000,
    );
  }

  /**
   * The error if the log accepts no results from the shard `source`. They may exceed the limit, but not without end,
   * because nobody may want them. Beyond that, only a log that is at least as full can still get rid of its own. So
   * logs never wait for each other in a circle.
   */
  overflowing(shard: number, source: number): HubError | undefined {
    const { log } = this.options;
    const { taken, limit } = log.fill(shard);
    if (taken <= limit * OVERFLOW || log.fill(source).taken >= taken) return undefined;
    return limitReached(this.bound, 'the log takes no more results');
  }

  /** The error if the mailbox has reached a limit. */
  full(shard: number, mailbox: string): HubError | undefined {
    const { limits, shards, atlas } = this.options;
    const owner = shards.owner(shard);
    if (!owner) return this.fullElsewhere(shard, mailbox);
    const { mailboxes, tasks, bytes } = owner.state;
    const roomy = tasks.count < limits.mailboxDepth && bytes < limits.mailboxBytes;
    const peers = atlas.peers(shard);
    if (roomy && mailboxes.size * peers < limits.mailboxes) return undefined;
    const id = mailboxes.find(mailbox);
    if (id < 0) {
      if (mailboxes.size * peers < limits.mailboxes) return undefined;
      return limitReached(
        'limits.mailboxes',
        `there are ${limits.mailboxes} mailboxes already; purge some`,
        5000,
      );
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

  /** Number of agents' mailboxes of the namespace that have an attachment in the shard. */
  recipients(shard: number, namespace: string): number {
    const { shards, cluster } = this.options;
    const owner = shards.owner(shard);
    if (owner) return owner.audience.size(namespace);
    const claim = cluster.claim(shard);
    const vitals = claim && cluster.vitals(claim.broker);
    if (namespace === DEFAULT_NAMESPACE) return vitals?.recipients.find(([of]) => of === shard)?.[1] ?? 0;
    return vitals?.recipientsOf?.find(([of, whose]) => of === shard && whose === namespace)?.[2] ?? 0;
  }

  /** What other brokers need to know to accept tasks for the shards of this one. */
  vitals(): Pick<LoadReport, 'full' | 'recipients' | 'recipientsOf'> {
    const full: (readonly [number, string, string])[] = [];
    const counts: (readonly [number, number])[] = [];
    const recipientsOf: (readonly [number, string, number])[] = [];
    for (const owner of this.options.shards.owners) {
      for (const namespace of owner.audience.namespaces) {
        const count = owner.audience.size(namespace);
        if (namespace === DEFAULT_NAMESPACE) counts.push([owner.shard, count]);
        else if (recipientsOf.length < RECIPIENTS_TOLD) recipientsOf.push([owner.shard, namespace, count]);
      }
      const most = this.crammed(owner.shard, 0) ?? this.options.memory.exceeded();
      if (most?.limit !== undefined) full.push([owner.shard, '', most.limit]);
      for (const [mailbox] of this.crowded(owner)) {
        const met = this.full(owner.shard, mailbox)?.limit;
        if (met !== undefined && full.length < FULL_TOLD) full.push([owner.shard, mailbox, met]);
      }
    }
    return { full, recipients: counts, ...(recipientsOf.length === 0 ? {} : { recipientsOf }) };
  }

  /** Mailboxes that may have reached a limit. */
  private crowded({ state }: Owner): Iterable<readonly [string, number]> {
    const { limits } = this.options;
    const { mailboxes, tasks, bytes } = state;
    return tasks.count >= limits.mailboxDepth || bytes >= limits.mailboxBytes ? mailboxes.entries() : [];
  }

  private get bound(): string {
    return this.options.log.bound ?? 'data.maxBytes';
  }

  private fullElsewhere(shard: number, mailbox: string): HubError | undefined {
    const { cluster } = this.options;
    const claim = cluster.claim(shard);
    const full = claim && cluster.vitals(claim.broker)?.full;
    const met = full?.find(([of, name]) => of === shard && name === mailbox);
    const what = mailbox === '' ? 'the owner of its shard' : `the mailbox ${mailbox}`;
    return met && limitReached(met[2], `${what} takes no more; add workers`, 1000);
  }
}
