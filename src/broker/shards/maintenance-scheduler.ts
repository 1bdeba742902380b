import type { Log } from '../../log/log.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import type { ByteWriter } from '../../wire/codec/bytes.ts';
import { RESERVED_SHARE } from '../../log/log.ts';
import type { Owner } from '../owner/owner.ts';
import type { ShardManager } from './shard-manager.ts';
import type { CompactionPolicy } from '../owner/log/compactor.ts';
import { Compactor } from '../owner/log/compactor.ts';
import type { Retention } from '../owner/tasks/retention.ts';
import { RetentionSweeper } from '../owner/tasks/retention.ts';
import type { SubtaskResultsOptions } from '../owner/tasks/subtask-results.ts';

/** Options of {@link MaintenanceScheduler}. */
export interface MaintenanceOptions extends SubtaskResultsOptions {
  readonly log: Log;
  readonly clock: Clock;
  readonly shards: ShardManager;
  readonly retention: Retention;
  /** Default: see {@link RetentionSweeper}. */
  readonly slotsPerSweep?: number | undefined;
  readonly compaction: Partial<CompactionPolicy> | undefined;
  /** The maintenance interval of each shard, in milliseconds. */
  readonly everyMs: number;
  /** Called at every step. */
  readonly onStep: () => void;
}

/**
 * Runs retention and compaction for the local shards, one shard per step so that steps are short, and monitors how full
 * their logs are.
 */
export class MaintenanceScheduler {
  private readonly options: MaintenanceOptions;
  private readonly jobs = new Map<
    Owner,
    { readonly sweeper: RetentionSweeper; readonly compactor: Compactor }
  >();
  private readonly buffers: ByteWriter[] = [];
  /** Shards whose deliveries have been blocked by a full log. */
  private readonly blocked = new Set<number>();
  private timer: Timer | undefined;
  private stopped = false;
  private nextShard = 0;

  constructor(options: MaintenanceOptions) {
    this.options = options;
  }

  /** Starts maintaining a shard. */
  add(owner: Owner): void {
    const { log, clock, retention, slotsPerSweep, compaction } = this.options;
    this.jobs.set(owner, {
      sweeper: new RetentionSweeper(owner, clock, retention, this.options, slotsPerSweep),
      compactor: new Compactor(owner, log, clock, compaction, this.buffers),
    });
  }

  /** Stops maintaining a shard. */
  remove(owner: Owner): void {
    this.jobs.delete(owner);
  }

  /** The compactor of an owner that serves. */
  compactorOf(owner: Owner): Compactor {
    return this.jobs.get(owner)!.compactor;
  }

  start(): void {
    if (this.stopped) return;
    const { clock, shards, everyMs } = this.options;
    this.timer = clock.after(everyMs / shards.count, () => {
      this.options.onStep();
      this.checkCapacity();
      const owner = shards.owner(this.nextShard);
      if (owner) this.maintain(owner);
      this.nextShard = (this.nextShard + 1) % shards.count;
      this.start();
    });
  }

  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
  }

  /**
   * Whether the shard must stop delivering tasks until compaction has freed space. That is the case when less than half
   * of the log's reserve is free, but only if compaction can free enough. If live tasks take the space, waiting would
   * not help.
   */
  deliveryBlocked(shard: number): boolean {
    const { log } = this.options;
    const { taken, limit } = log.usage(shard);
    const threshold = limit * (1 - RESERVED_SHARE / 2);
    if (taken < threshold || limit === Infinity) return false;
    let reclaimable = 0;
    for (const [owner, { compactor }] of this.jobs) {
      if (log.shared || owner.shard === shard) reclaimable += compactor.reclaimableBytes();
    }
    if (taken - reclaimable >= threshold) return false;
    this.blocked.add(shard);
    return true;
  }

  private maintain(owner: Owner): void {
    const jobs = this.jobs.get(owner);
    if (!jobs) return;
    jobs.sweeper.sweep();
    owner.housekeep();
    jobs.compactor.run();
  }

  /** Compacts logs that are filling up at once, and resumes deliveries when there is room again. */
  private checkCapacity(): void {
    for (const [owner, { compactor }] of this.jobs) {
      const { taken, limit } = this.options.log.usage(owner.shard);
      if (taken > limit * (1 - RESERVED_SHARE)) compactor.reclaim();
      if (!this.blocked.has(owner.shard) || this.deliveryBlocked(owner.shard)) continue;
      this.blocked.delete(owner.shard);
      owner.delivery.dispatcher.pollAll();
    }
  }
}
