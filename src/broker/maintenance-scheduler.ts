import type { Log } from '../log/log.ts';
import type { Clock, Timer } from '../std/clock.ts';
import type { ByteWriter } from '../wire/codec/bytes.ts';
import { FULL_SHARE } from './ingress/capacity.ts';
import type { Owner } from './owner/owner.ts';
import type { ShardManager } from './shard-manager.ts';
import type { Retention, CompactionPolicy } from './owner/compactor.ts';
import { Compactor } from './owner/compactor.ts';

/** Options of {@link MaintenanceScheduler}. */
export interface UpkeepsOptions {
  readonly log: Log;
  readonly clock: Clock;
  readonly shards: ShardManager;
  readonly retention: Retention;
  readonly thrift: Partial<CompactionPolicy> | undefined;
  /** How often each shard has its turn, in milliseconds. */
  readonly everyMs: number;
  /** Called at every turn. */
  readonly turned: () => void;
}

/**
 * Runs the upkeep of all shards that are served here, one at a time so that turns are short, and watches how full logs
 * are.
 */
export class MaintenanceScheduler {
  private readonly options: UpkeepsOptions;
  private readonly upkeeps = new Map<Owner, Compactor>();
  private readonly buffers: ByteWriter[] = [];
  /** Shards whose tasks have had to wait for room. */
  private readonly starving = new Set<number>();
  private timer: Timer | undefined;
  private stopped = false;
  private turn = 0;

  constructor(options: UpkeepsOptions) {
    this.options = options;
  }

  /** Starts the upkeep of a shard. */
  add(owner: Owner): void {
    const { log, clock, retention, thrift } = this.options;
    this.upkeeps.set(owner, new Compactor(owner, log, clock, retention, thrift, this.buffers));
  }

  /** Ends the upkeep of a shard, because another broker has it now. */
  remove(owner: Owner): void {
    this.upkeeps.delete(owner);
  }

  /** Starts the rounds. */
  start(): void {
    if (this.stopped) return;
    const { clock, shards, everyMs } = this.options;
    this.timer = clock.after(everyMs / shards.count, () => {
      this.options.turned();
      this.watchRoom();
      const owner = shards.owner(this.turn);
      if (owner) this.upkeeps.get(owner)?.run();
      this.turn = (this.turn + 1) % shards.count;
      this.start();
    });
  }

  /** Ends the rounds. */
  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
  }

  /**
   * Whether no tasks of the shard are delivered, so that room can be made first. This is so in the second half of the
   * log's last quarter, but only if what is settled already makes enough room. If the tasks themselves take too much,
   * waiting would not help. Deliveries go on when there is room.
   */
  starved(shard: number): boolean {
    const { log } = this.options;
    const { taken, limit } = log.fill(shard);
    const enough = limit * (1 - FULL_SHARE / 2);
    if (taken < enough || limit === Infinity) return false;
    let passing = 0;
    for (const [owner, upkeep] of this.upkeeps) {
      if (log.shared || owner.shard === shard) passing += upkeep.passing();
    }
    if (taken - passing >= enough) return false;
    this.starving.add(shard);
    return true;
  }

  /** Shortens logs at once that are filling up, and lets shards deliver again when there is room. */
  private watchRoom(): void {
    for (const [owner, upkeep] of this.upkeeps) {
      const { taken, limit } = this.options.log.fill(owner.shard);
      if (taken > limit * (1 - FULL_SHARE)) upkeep.makeRoom();
      if (!this.starving.has(owner.shard) || this.starved(owner.shard)) continue;
      this.starving.delete(owner.shard);
      owner.dispatcher.lookAtAll();
    }
  }
}
