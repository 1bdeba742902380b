import { ANY_ROOT, Rank } from '../../../core/cost/claimant.ts';
import type { Grant } from '../../../core/shared-limit.ts';
import type { Limit } from '../../../core/throttles.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import type { Done } from '../../../std/done.ts';
import type { Meter, MeterOptions } from './meter.ts';
import { needOf, replaceMeters } from './meter.ts';
import type { Amounts } from './shared-credit.ts';

/** Options of {@link KeyUsage}, which all keys of a mailbox share. */
export interface KeyUsageOptions extends Pick<MeterOptions, 'report'> {
  readonly clock: Clock;
  /** Serves the running tasks of the mailbox, and dispatches it. */
  readonly poll: () => void;
}

/** What one fairness key uses of a mailbox's limits per key, and what waits for those limits. */
export class KeyUsage implements MeterOptions {
  readonly name: string;
  meters: readonly Meter[] = [];
  /** The number of its running tasks, and of those that have a slot. */
  runs = 0;
  slots = 0;
  /** Whether a step or a handler waits for a limit on cost. Later ones wait behind it. */
  hasClaims = false;
  private readonly options: KeyUsageOptions;
  private weight = 0;
  private waiters: (() => void)[] | undefined;
  /** On the monotonic clock. */
  private wakeAt = Infinity;
  private timer: Timer | undefined;

  constructor(name: string, options: KeyUsageOptions) {
    this.name = name;
    this.options = options;
  }

  get clock(): Clock {
    return this.options.clock;
  }

  /** Whether anything waits for its limits. */
  get isBlocked(): boolean {
    return this.waiters !== undefined;
  }

  /** Whether anything counts against its limits. */
  get hasUsage(): boolean {
    return this.meters.some((meter) => meter.used() !== 0);
  }

  /** Whether it waits for the first response about a shared limit. */
  get awaitsGrant(): boolean {
    return this.meters.some(({ credit }) => credit?.awaitsResponse);
  }

  /** Replaces the limits, which are multiplied by the weight of the key. */
  configure(limits: readonly Limit[], weight = this.weight): void {
    const weighted = weight === 1 ? limits : limits.map((limit) => ({ ...limit, max: limit.max * weight }));
    this.weight = weight;
    this.meters = replaceMeters(this.meters, weighted, this);
  }

  /** Like {@link configure}, if the weight has changed. */
  weigh(limits: readonly Limit[], weight: number): void {
    if (weight !== this.weight) this.configure(limits, weight);
  }

  /** Milliseconds until a task with this cost may start; `Infinity` if that depends on other tasks. */
  wait(cost: number): number {
    if (this.isBlocked) return Math.max(1, this.wakeAt - this.options.clock.elapsed());
    let ms = 0;
    for (const meter of this.meters) ms = Math.max(ms, meter.wait(needOf(meter, cost), Rank.root));
    return ms;
  }

  /** Whether other mailboxes leave enough of the shared limits for a task with this cost. If not, asks for it. */
  request(cost: number): boolean {
    return this.meters.every((meter) => meter.request(needOf(meter, cost), 1, ANY_ROOT));
  }

  /** Calls `retry` once, after `ms` or when some of the usage has ended. */
  block(ms: number, retry: () => void): void {
    const { clock } = this.options;
    if (this.waiters) this.waiters.push(retry);
    else this.waiters = [retry];
    if (clock.elapsed() + ms >= this.wakeAt) return;
    this.timer?.cancel();
    this.wakeAt = clock.elapsed() + ms;
    this.timer = clock.after(ms, () => this.poll());
  }

  /** Call when the usage may have fallen. */
  changed(): void {
    // Deferred, because the gate may be in the middle of a change.
    if (this.isBlocked) this.options.clock.soon(() => this.isBlocked && this.poll());
  }

  /** Ends all waits, and returns the credit of shared limits. */
  close(): void {
    this.unblock();
    for (const meter of this.meters) meter.credit?.close(meter.used());
  }

  /** The number of slots in use. */
  running(): number {
    return this.slots;
  }

  /** Reports its usage of a shared limit. */
  report(limit: Limit, amounts: Amounts, done: Done<Grant>): void {
    this.options.report({ ...limit, key: this.name }, amounts, done);
  }

  /** Lets all that waits for its limits try again. */
  poll(): void {
    this.unblock();
    this.options.poll();
  }

  private unblock(): void {
    const { waiters = [] } = this;
    this.timer?.cancel();
    this.wakeAt = Infinity;
    this.waiters = undefined;
    this.hasClaims = false;
    for (const retry of waiters) retry();
  }
}
