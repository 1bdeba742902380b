import type { CircuitBreaker } from '../../../core/circuit-breaker.ts';
import type { Claimant } from '../../../core/cost/claimant.ts';
import { ANY_ROOT, Rank } from '../../../core/cost/claimant.ts';
import type { Run } from '../../../core/cost/run.ts';
import { afterAbort, runOf } from '../../../core/cost/run.ts';
import { NO_STEPS, withoutSteps } from '../../../core/cost/step-estimates.ts';
import type { Limit, MailboxLimits } from '../../../core/throttles.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import type { StepListener } from './cost-line.ts';
import { CostLine } from './cost-line.ts';
import type { KeyLimitsOptions } from './key-limits.ts';
import { KeyLimits } from './key-limits.ts';
import type { Meter } from './meter.ts';
import { findMeter, needOf, replaceMeters, strictest } from './meter.ts';
import type { RunKey } from './run-costs.ts';
import { RunCosts } from './run-costs.ts';

/** Options of {@link Gate}. */
export interface GateOptions extends Pick<KeyLimitsOptions, 'report' | 'fairnessOf'> {
  readonly clock: Clock;
  /** Dispatches the gate's mailbox. */
  readonly poll: () => void;
}

/** Limits the tasks of one mailbox, and their steps. */
export class Gate {
  /** The limit on cost that has held up other work since the last root was allowed to start. */
  exhausted: Limit | undefined;
  /** Set while the mailbox's handlers report an outage. */
  breaker: CircuitBreaker | undefined;
  /** A task must pass these limits first. */
  readonly keys: KeyLimits;
  private readonly options: GateOptions;
  private meters: readonly Meter[] = [];
  private readonly runs: RunCosts;
  private readonly line: CostLine;
  /** The running tasks that have no slot, and those of them that want one again, in order of request. */
  private readonly slotless = new Set<RunKey>();
  private readonly resuming = new Set<number>();
  /** Those that want one, but wait for a limit of their fairness key. */
  private readonly resumingLater = new Set<number>();
  private isPaused = false;
  /** Times on the monotonic clock. */
  private heldUntil = 0;
  private wakeAt = Infinity;
  private timer: Timer | undefined;

  constructor(options: GateOptions) {
    this.options = options;
    this.keys = new KeyLimits({ ...options, poll: () => this.poll() });
    this.runs = new RunCosts(options.clock, this.keys);
    this.line = new CostLine(options.clock, this.runs, this.keys);
  }

  /** Replaces the limits. Running tasks and the usage of the current period count against the new ones. */
  configure({ paused, limits }: MailboxLimits): void {
    const own = strictest(limits.filter(({ isPerKey }) => !isPerKey));
    this.meters = replaceMeters(this.meters, own, {
      ...this.options,
      running: (limit, rank) =>
        limit.countsCost ? this.runs.held(rank) : this.runs.size - this.slotless.size,
      poll: () => this.poll(),
    });
    this.keys.configure(strictest(limits.filter(({ isPerKey }) => isPerKey)));
    this.runs.meters = this.meters.filter(({ limit }) => limit.countsCost);
    this.isPaused = paused;
    this.exhausted = undefined;
    this.serveLine();
  }

  /** Whether {@link hold} is in force. */
  get isBackingOff(): boolean {
    return this.heldMs > 0;
  }

  /** Whether the {@link breaker} limits the starts. */
  get isProbing(): boolean {
    return this.breaker?.isOpen(this.options.clock.elapsed()) === true;
  }

  /** Milliseconds until all holds have ended. */
  get heldMs(): number {
    return Math.max(0, this.heldUntil - this.options.clock.elapsed());
  }

  /** How much this mailbox uses of one of its limits. For a limit per key, the most that a key uses. */
  usageOf(limit: Limit): number {
    if (limit.isPerKey) return this.keys.highestUsage(limit);
    const isSpread = ({ limit: { isImplicit, perMs, countsCost } }: Meter): boolean =>
      limit.shared === undefined &&
      isImplicit === true &&
      perMs === limit.perMs &&
      countsCost === limit.countsCost;
    return (findMeter(this.meters, limit) ?? this.meters.find(isSpread))?.used() ?? 0;
  }

  /** Whether the gate has no state worth keeping. */
  get isIdle(): boolean {
    if (this.runs.size > 0 || this.isBackingOff || this.breaker) return false;
    return !this.hasUsage;
  }

  /** Whether anything counts against its limits. */
  get hasUsage(): boolean {
    return this.meters.some((meter) => meter.used() !== 0) || this.keys.hasUsage;
  }

  /** Lets no task start for at least this long, and returns the milliseconds until all holds have ended. */
  hold(ms: number): number {
    const now = this.options.clock.elapsed();
    this.heldUntil = Math.max(this.heldUntil, now + ms);
    return this.heldUntil - now;
  }

  // New tasks

  /** Milliseconds until a task with this cost may start; `Infinity` if that depends on other tasks or on a pause. */
  wait(cost: number, claimant = ANY_ROOT): number {
    const isWaiting = this.meters.some(({ credit }) => credit?.isWaiting);
    return isWaiting ? Infinity : this.localWait(cost, claimant);
  }

  /**
   * Whether a task with this cost may start now. If not, the mailbox is dispatched when time or a grant allows that.
   * `tasks` is the number of tasks that could start.
   */
  allowsStart(cost: number, tasks: number, claimant = ANY_ROOT): boolean {
    this.serveRunning();
    const ms = this.localWait(cost, claimant);
    if (ms > 0) this.wakeIn(ms);
    const isAllowed =
      ms === 0 && this.meters.every((meter) => meter.request(needOf(meter, cost), tasks, claimant));
    if (claimant.rank === Rank.root)
      this.exhausted = isAllowed ? undefined : (this.limitAgainstRoot(cost) ?? this.exhausted);
    return isAllowed;
  }

  /** Whether a task waits for the first response about a shared limit, which usually takes one round trip. */
  get awaitsGrant(): boolean {
    return this.meters.some(({ credit }) => credit?.awaitsResponse) || this.keys.awaitsGrant;
  }

  /** Counts a delivery. Unless a listener has consumed the task, it runs until {@link ended}. */
  start(cost: number, slot: number, isConsumed = false): void {
    const now = this.options.clock.elapsed();
    this.breaker?.started(now);
    for (const meter of this.meters) meter.start(cost, now);
    this.keys.start(slot, cost, now, !isConsumed);
    if (isConsumed) return;
    const isCharged = this.runs.metersOf(slot).some(({ window }) => window);
    this.runs.add(slot, runOf(cost), isCharged ? now : undefined);
  }

  // Running tasks

  /** Counts a task or a handler that has started earlier, unless it counts already. */
  addRunning(task: RunKey, run: Run): void {
    if (typeof task === 'number') this.keys.addRunning(task, !this.slotless.has(task));
    if (this.runs.get(task)) return;
    this.runs.add(task, run);
    this.runningChanged();
  }

  /** A running task stops counting against limits on the number of running tasks, and leaves cost to steps and sub-tasks. */
  releaseSlot(slot: number): void {
    const run = this.runs.get(slot);
    this.resuming.delete(slot);
    this.resumingLater.delete(slot);
    if (!run || this.slotless.has(slot)) return;
    this.slotless.add(slot);
    this.keys.changeSlots(slot, -1);
    this.runningChanged();
    this.line.withdraw(slot);
    this.change(slot, { ...run, awaitsChildren: true });
  }

  /** Whether a running task has its slot and its cost again. If not, it gets them before any new task. */
  acquireSlot(slot: number): boolean {
    if (this.slotless.has(slot) && !this.resumingLater.has(slot)) this.resuming.add(slot);
    this.serveRunning();
    return !this.slotless.has(slot) && !this.runs.get(slot)?.awaitsChildren;
  }

  /** Whether a step of the task, or its handler, waits for a limit on cost. */
  waitsForCost(slot: number): boolean {
    return this.line.has(slot);
  }

  /** See {@link CostLine.reserve}. If the step has to wait, call {@link serveLine}. */
  reserve(slot: number, step: string, estimate: number, left: StepListener): boolean {
    // The task may give up its estimate.
    this.keys.of(slot)?.changed();
    return this.line.reserve(slot, step, estimate, left);
  }

  /** Gives the waiting steps and handlers their cost, as far as it fits. */
  serveLine(): void {
    const shortage = this.line.isEmpty ? undefined : this.line.serve();
    if (!shortage) return;
    this.exhausted ??= shortage.meter.limit;
    this.wakeIn(shortage.ms);
  }

  /** Returns the reservations of these steps, or takes the steps out of the line. */
  endSteps(slot: number, ids: readonly string[]): void {
    const run = this.runs.get(slot);
    if (!run || run.steps.size + run.waiting.size === 0) return;
    for (const id of ids) this.line.withdraw(slot, id);
    const [steps, waiting] = [withoutSteps(run.steps, ids), withoutSteps(run.waiting, ids)];
    this.change(slot, { ...run, steps, waiting, stalled: run.stalled.filter((id) => steps.has(id)) });
  }

  /** Counts the sum that a handler has reported so far. What exceeds its reservations counts from now on. */
  report(task: RunKey, cost: number): void {
    const run = this.runs.get(task);
    if (run && cost > (run.reported ?? -1)) this.change(task, { ...run, reported: cost });
  }

  /** Replaces all that a running task has reserved in rate limits by its real cost. */
  correct(slot: number, cost: number): void {
    const run = this.runs.get(slot);
    if (run) this.change(slot, { ...run, reported: Math.max(cost, run.reported ?? 0), isSettled: true });
  }

  /** The handler of a task is told to abort. It counts as running under this key, until that has {@link ended}. */
  aborted(slot: number, key: string): void {
    const run = this.runs.get(slot);
    if (!run) return;
    this.forget(slot);
    this.runs.set(slot, afterAbort(run));
    this.runs.rename(slot, key);
    this.keys.rename(slot, key);
    this.runningChanged();
  }

  /** Returns the reservations of the task's steps. Unless it was {@link correct}ed, the rest of its estimate stays. */
  ended(task: RunKey): void {
    const run = this.runs.get(task);
    if (!run) return;
    if (typeof task === 'number') this.forget(task);
    if (run.steps.size > 0) this.runs.set(task, { ...afterAbort(run), steps: NO_STEPS });
    this.runs.delete(task);
    this.keys.ended(task);
    this.runningChanged();
    this.serveLine();
  }

  /** Stops all timers, ends all waits, and returns the credit of shared limits. */
  close(): void {
    this.timer?.cancel();
    this.line.clear();
    this.keys.close();
    for (const meter of this.meters) meter.credit?.close(meter.used());
  }

  private change(task: RunKey, run: Run): void {
    this.runs.set(task, run);
    this.keys.of(task)?.changed();
    this.serveLine();
  }

  private forget(slot: number): void {
    if (this.slotless.delete(slot)) this.keys.changeSlots(slot, 1);
    this.resuming.delete(slot);
    this.resumingLater.delete(slot);
    this.line.clear(slot);
  }

  private serveRunning(): void {
    this.grantSlots();
    this.serveLine();
  }

  /** A handler gets its slot before it waits for cost. In the other order, it could block the steps of the slots' holders. */
  private grantSlots(): void {
    if (this.resuming.size === 0) return;
    const meters = this.meters.filter(countsSlots);
    for (const slot of this.resuming) {
      const key = this.keys.of(slot);
      const keyMeters = key?.meters.filter(countsSlots) ?? [];
      if (key && !keyMeters.every((meter) => hasSlot(meter, 1))) {
        this.resuming.delete(slot);
        this.resumingLater.add(slot);
        key.block(Infinity, () => this.resumingLater.delete(slot) && this.resuming.add(slot));
        continue;
      }
      if (!meters.every((meter) => hasSlot(meter, this.resuming.size))) return;
      for (const { credit } of [...keyMeters, ...meters]) credit?.spend(1);
      this.resuming.delete(slot);
      this.slotless.delete(slot);
      this.keys.changeSlots(slot, 1);
      this.line.resume(slot);
    }
  }

  /** Like {@link wait}, without regard to other mailboxes. */
  private localWait(cost: number, { rank }: Claimant): number {
    if (this.isPaused || this.resuming.size > 0 || !this.line.isEmpty) return Infinity;
    let ms = Math.max(this.heldMs, this.breaker?.wait(this.options.clock.elapsed()) ?? 0);
    for (const meter of this.meters) ms = Math.max(ms, meter.wait(needOf(meter, cost), rank));
    return ms;
  }

  /** A limit on cost that has no room for a root; one without a period, if there is one. */
  private limitAgainstRoot(cost: number): Limit | undefined {
    const full = this.runs.meters.filter(
      (meter) => meter.credit?.isWaiting === true || meter.wait(needOf(meter, cost), Rank.root) > 0,
    );
    return (full.find(({ window }) => !window) ?? full[0])?.limit;
  }

  private runningChanged(): void {
    for (const { window, credit } of this.meters) if (!window) credit?.changed();
  }

  private poll(): void {
    this.serveRunning();
    this.options.poll();
  }

  private wakeIn(ms: number): void {
    const { clock } = this.options;
    if (clock.elapsed() + ms >= this.wakeAt) return;
    this.timer?.cancel();
    this.wakeAt = clock.elapsed() + ms;
    this.timer = clock.after(ms, () => {
      this.wakeAt = Infinity;
      this.poll();
    });
  }
}

function countsSlots({ limit }: Meter): boolean {
  return limit.perMs === 0 && !limit.countsCost;
}

/** Whether the limit has a free slot. If it is shared, asks for `count` slots. */
function hasSlot(meter: Meter, count: number): boolean {
  return meter.used() < meter.limit.max && meter.request(1, count, ANY_ROOT);
}
