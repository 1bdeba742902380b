import type { Grant } from '../../../core/shared-limit.ts';
import type { Limit, MailboxLimits } from '../../../core/throttles.ts';
import { sharedName } from '../../../core/throttles.ts';
import { UsageWindow } from '../../../core/usage-window.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import type { Done } from '../../../std/done.ts';
import type { Amounts } from './shared-credit.ts';
import { SharedCredit } from './shared-credit.ts';

/** The number of buckets per period of a cost limit. Unlike starts, cost does not bound the number of entries. */
const COST_BUCKETS = 1000;

/** Options of {@link Gate}. */
export interface GateOptions {
  readonly clock: Clock;
  /** Dispatches the gate's mailbox. */
  readonly poll: () => void;
  /** Sends a report to the shard that divides a shared limit. */
  readonly report: (limit: Limit, amounts: Amounts, done: Done<Grant>) => void;
}

/** A limit with the state that enforces it. */
interface Meter {
  limit: Limit;
  /** Only for a rate limit. */
  readonly window: UsageWindow | undefined;
  /** Only for a shared limit. */
  credit: SharedCredit | undefined;
}

/** A running task, or an aborted handler that may still be running. */
interface Run {
  readonly cost: number;
  /** When its estimate was reserved in the rate limits, on the monotonic clock. */
  readonly reservedAt?: number;
  readonly isCorrected?: boolean;
}

/** Limits the tasks of one mailbox. */
export class Gate {
  private readonly options: GateOptions;
  /** By {@link meterName}, and sorted by it. */
  private meters = new Map<string, Meter>();
  /** By slot, or by the key of an aborted lease. */
  private readonly running = new Map<number | string, Run>();
  /** The running tasks that have no slot, and those of them that want one again, in order of request. */
  private readonly slotless = new Set<number | string>();
  private readonly resuming = new Set<number | string>();
  private runningCost = 0;
  private isPaused = false;
  /** Times on the monotonic clock. */
  private heldUntil = 0;
  private wakeAt = Infinity;
  private timer: Timer | undefined;

  constructor(options: GateOptions) {
    this.options = options;
  }

  /** Replaces the limits. Running tasks and the usage of the current period count against the new ones. */
  configure({ paused, limits }: MailboxLimits): void {
    const meters = new Map<string, Meter>();
    for (const limit of limits.toSorted((a, b) => (meterName(a) < meterName(b) ? -1 : 1))) {
      const name = meterName(limit);
      const meter = meters.get(name) ?? this.meters.get(name) ?? this.createMeter(limit);
      if (!meters.has(name) || limit.max < meter.limit.max) meter.limit = limit;
      meters.set(name, meter);
    }
    for (const [name, { window, credit }] of this.meters)
      // Running tasks leave a shared limit with their mailbox. Past starts have used it up.
      if (!meters.has(name)) credit?.close(window?.used(this.options.clock.elapsed()) ?? 0);
    this.meters = meters;
    this.isPaused = paused;
  }

  /** Whether {@link hold} is in force. */
  get isHeld(): boolean {
    return this.heldMs > 0;
  }

  /** Milliseconds until all holds have ended. */
  get heldMs(): number {
    return Math.max(0, this.heldUntil - this.options.clock.elapsed());
  }

  /** How much this mailbox uses of one of its limits. */
  usageOf(limit: Limit): number {
    const meter = this.meters.get(meterName(limit));
    return meter ? this.used(meter) : 0;
  }

  /** Whether the gate has no state worth keeping. */
  get isIdle(): boolean {
    return (
      this.running.size === 0 && !this.isHeld && this.meters.values().every((meter) => this.used(meter) === 0)
    );
  }

  /** Lets no task start for at least this long, and returns the milliseconds until all holds have ended. */
  hold(ms: number): number {
    const now = this.options.clock.elapsed();
    this.heldUntil = Math.max(this.heldUntil, now + ms);
    return this.heldUntil - now;
  }

  /** Milliseconds until a task with this cost may start; `Infinity` if that depends on other tasks or on a pause. */
  wait(cost: number): number {
    return this.meters.values().some(({ credit }) => credit?.isWaiting) ? Infinity : this.localWait(cost);
  }

  /**
   * Whether a task with this cost may start now. If not, the mailbox is dispatched when time or a grant allows that.
   * `tasks` is the number of tasks that could start.
   */
  allowsStart(cost: number, tasks: number): boolean {
    this.grantSlots();
    const ms = this.localWait(cost);
    if (ms > 0) this.wakeIn(ms);
    return (
      ms === 0 &&
      this.meters.values().every(({ limit, credit }) => credit?.request(needOf(limit, cost), tasks) ?? true)
    );
  }

  /** Counts a delivery. With a slot, the task runs until {@link ended}. */
  start(cost: number, slot?: number): void {
    const now = this.options.clock.elapsed();
    let isReserved = false;
    for (const { limit, window, credit } of this.meters.values()) {
      const amount = limit.countsCost ? cost : 1;
      window?.add(amount, now);
      if (window && limit.countsCost) isReserved = true;
      credit?.spend(amount);
    }
    if (slot === undefined) return;
    this.running.set(slot, isReserved ? { cost, reservedAt: now } : { cost });
    this.runningCost += cost;
  }

  /** Counts a task or a handler that has started earlier, unless it counts already. */
  addRunning(task: number | string, cost: number): void {
    if (this.running.has(task)) return;
    this.running.set(task, { cost });
    this.runningCost += cost;
    this.runningChanged();
  }

  /** A running task stops counting against limits on the number of running tasks. Its cost still counts. */
  releaseSlot(slot: number): void {
    this.resuming.delete(slot);
    if (!this.running.has(slot) || this.slotless.has(slot)) return;
    this.slotless.add(slot);
    this.runningChanged();
  }

  /** Whether a running task has a slot again. If not, it gets the next free one, before any new task. */
  acquireSlot(slot: number): boolean {
    if (this.slotless.has(slot)) this.resuming.add(slot);
    this.grantSlots();
    return !this.slotless.has(slot);
  }

  /** Replaces the estimate of a running task by its real cost. An excess counts from now on. */
  correct(slot: number, cost: number): void {
    const run = this.running.get(slot);
    // A settlement that was refused for a while is sent again.
    if (!run || run.isCorrected || cost === run.cost) return;
    this.running.set(slot, { ...run, isCorrected: true });
    for (const { limit, window, credit } of this.meters.values()) {
      if (!window || !limit.countsCost) continue;
      if (cost > run.cost) window.add(cost - run.cost, this.options.clock.elapsed());
      else if (run.reservedAt !== undefined) window.refund(run.cost - cost, run.reservedAt);
      credit?.changed();
    }
  }

  ended(task: number | string): void {
    const run = this.running.get(task);
    if (!run) return;
    this.running.delete(task);
    this.slotless.delete(task);
    this.resuming.delete(task);
    this.runningCost -= run.cost;
    this.runningChanged();
  }

  /** Stops all timers, and returns the credit of shared limits. */
  close(): void {
    this.timer?.cancel();
    for (const meter of this.meters.values()) meter.credit?.close(this.used(meter));
  }

  private grantSlots(): void {
    if (this.resuming.size === 0) return;
    const meters = [...this.meters.values()].filter(({ limit }) => limit.perMs === 0 && !limit.countsCost);
    const hasSlot = (meter: Meter): boolean =>
      this.used(meter) < meter.limit.max && (meter.credit?.request(1, this.resuming.size) ?? true);
    for (const task of this.resuming) {
      if (!meters.every(hasSlot)) return;
      for (const { credit } of meters) credit?.spend(1);
      this.resuming.delete(task);
      this.slotless.delete(task);
    }
  }

  /** Like {@link wait}, without regard to other mailboxes. */
  private localWait(cost: number): number {
    if (this.isPaused || this.resuming.size > 0) return Infinity;
    const now = this.options.clock.elapsed();
    let ms = Math.max(0, this.heldUntil - now);
    for (const meter of this.meters.values()) {
      const { limit, window } = meter;
      // A task that costs more than the limit starts when nothing else counts.
      const room = Math.max(0, limit.max - needOf(limit, cost));
      if (window) ms = Math.max(ms, window.waitUntil(room, now));
      else if (limit.max === 0 || this.used(meter) > room) return Infinity;
    }
    return ms;
  }

  private used({ limit, window }: Meter): number {
    if (window) return window.used(this.options.clock.elapsed());
    return limit.countsCost ? this.runningCost : this.running.size - this.slotless.size;
  }

  private runningChanged(): void {
    for (const { window, credit } of this.meters.values()) if (!window) credit?.changed();
  }

  private wakeIn(ms: number): void {
    const { clock, poll } = this.options;
    if (clock.elapsed() + ms >= this.wakeAt) return;
    this.timer?.cancel();
    this.wakeAt = clock.elapsed() + ms;
    this.timer = clock.after(ms, () => {
      this.wakeAt = Infinity;
      poll();
    });
  }

  private createMeter(limit: Limit): Meter {
    const { clock, poll, report } = this.options;
    const window = limit.perMs > 0 ? this.createWindow(limit) : undefined;
    const meter: Meter = { limit, window, credit: undefined };
    if (limit.shared === undefined) return meter;
    const used = (): number => this.used(meter);
    meter.credit = new SharedCredit({
      clock,
      poll: () => {
        this.grantSlots();
        poll();
      },
      used,
      expiresIn: () => window?.waitUntil(Math.max(0, used() - 1), clock.elapsed()) ?? Infinity,
      send: (amounts, done) => report(meter.limit, amounts, done),
    });
    if (used() > 0) meter.credit.changed();
    return meter;
  }

  /** The new window starts with the usage of the longest one that counts the same. */
  private createWindow({ perMs, countsCost }: Limit): UsageWindow {
    const [longest] = [...this.meters.values()]
      .filter(({ limit }) => limit.countsCost === countsCost)
      .sort((a, b) => b.limit.perMs - a.limit.perMs);
    return new UsageWindow(perMs, countsCost ? perMs / COST_BUCKETS : 0, longest?.window);
  }
}

/** How much of a limit must be free for a task. A task without an estimate must not start when the limit is used up. */
function needOf({ countsCost }: Limit, cost: number): number {
  return countsCost ? Math.max(cost, 1) : 1;
}

/**
 * Limits with the same name count the same, so only the lowest matters. All mailboxes request credit in the order of
 * these names, so they can't wait for each other's. Rate limits come first, so that no slot is idle for a whole period.
 */
function meterName(limit: Limit): string {
  if (limit.shared === undefined) return `own ${limit.countsCost}/${limit.perMs}`;
  return `shared ${limit.perMs > 0 ? 1 : 2} ${sharedName(limit)}`;
}
