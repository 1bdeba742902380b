import { Charges } from '../../../core/cost/charges.ts';
import { Rank, RUNNING } from '../../../core/cost/claimant.ts';
import type { Holding, Run } from '../../../core/cost/run.ts';
import { holdingOf, NO_HOLDING } from '../../../core/cost/run.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Meter } from './meter.ts';

/** A running task by its slot, or an aborted handler that may still be running by the key of its lease. */
export type RunKey = number | string;

/** The limit that a change does not fit, and the milliseconds until it does; `Infinity` if time alone does not help. */
export interface Shortage {
  readonly meter: Meter;
  readonly ms: number;
}

/** Finds the limits of a run's fairness key. */
interface RunKeys {
  of(run: RunKey): { readonly meters: readonly Meter[] } | undefined;
}

interface Entry {
  run: Run;
  holding: Holding;
  readonly charges: Charges;
}

/** Counts what the running tasks of one mailbox hold in the mailbox's limits on cost. */
export class RunCosts {
  /** The limits that count cost, in the order in which they request credit. */
  meters: readonly Meter[] = [];
  private readonly clock: Clock;
  private readonly keys: RunKeys;
  private readonly entries = new Map<RunKey, Entry>();
  private total = 0;
  private active = 0;

  constructor(clock: Clock, keys: RunKeys) {
    this.clock = clock;
    this.keys = keys;
  }

  /** The number of runs. */
  get size(): number {
    return this.entries.size;
  }

  get(key: RunKey): Run | undefined {
    return this.entries.get(key)?.run;
  }

  /** The limits on cost that apply to a run: those of its fairness key, and then those of the mailbox. */
  metersOf(key: RunKey): readonly Meter[] {
    const own = this.keys.of(key)?.meters.filter(({ limit }) => limit.countsCost);
    return own ? own.concat(this.meters) : this.meters;
  }

  /** What the runs hold of a limit without a period, as a claimant of this rank sees it. */
  held(rank: number): number {
    return rank === Rank.root ? this.total : this.active;
  }

  /** Adds a run. `chargedAt` is when the rate limits have counted its estimate, on the monotonic clock, if they have. */
  add(key: RunKey, run: Run, chargedAt = -Infinity): void {
    const entry = { run, holding: NO_HOLDING, charges: new Charges() };
    this.entries.set(key, entry);
    this.hold(entry, holdingOf(run));
    entry.charges.add(entry.holding.unspent, chargedAt);
  }

  /** Lets a run continue under another key. */
  rename(key: RunKey, to: RunKey): void {
    const entry = this.entries.get(key);
    if (!entry || this.entries.has(to)) return;
    this.entries.delete(key);
    this.entries.set(to, entry);
  }

  /** Removes a run. What it holds of a rate limit counts until it expires. */
  delete(key: RunKey): void {
    this.hold(this.entries.get(key)!, NO_HOLDING);
    this.entries.delete(key);
  }

  /** Replaces a run, whether or not the change fits the limits. */
  set(key: RunKey, run: Run, holding = holdingOf(run)): void {
    const entry = this.entries.get(key)!;
    const now = this.clock.elapsed();
    const spent = (run.reported ?? 0) - (entry.run.reported ?? 0);
    const { added, refunds } = entry.charges.rebalance(spent, holding.unspent, now);
    const isRunningChanged = holding.total !== entry.holding.total || holding.active !== entry.holding.active;
    entry.run = run;
    this.hold(entry, holding);
    for (const { window, credit } of this.metersOf(key)) {
      if (added > 0) window?.add(added, now);
      for (const { amount, at } of refunds) window?.refund(amount, at);
      if (window ? added > 0 || refunds.length > 0 : isRunningChanged) credit?.changed();
    }
  }

  /** Whether the run holds already what it needs after a change. A reservation that has expired covers nothing. */
  covers(key: RunKey, run: Run): boolean {
    const { holding, charges } = this.entries.get(key)!;
    const next = holdingOf(run);
    const ageMs = this.clock.elapsed() - charges.since;
    return this.metersOf(key).every(
      (meter) => needOf(meter, holding, next) <= 0 && (!meter.window || ageMs < meter.limit.perMs),
    );
  }

  /** Replaces a run if the change fits the limits. Otherwise asks shared limits for enough for `count` such changes. */
  claim(key: RunKey, run: Run, count: number): Shortage | undefined {
    const { holding } = this.entries.get(key)!;
    const next = holdingOf(run);
    const needs = this.metersOf(key)
      .map((meter) => ({ meter, amount: needOf(meter, holding, next) }))
      .filter(({ amount }) => amount > 0);
    for (const { meter, amount } of needs) {
      const ms = meter.wait(amount, Rank.running);
      if (ms > 0) return { meter, ms };
    }
    const lacking = needs.find(({ meter, amount }) => !meter.request(amount, count, RUNNING));
    if (lacking) return { meter: lacking.meter, ms: Infinity };
    for (const { meter, amount } of needs) meter.credit?.spend(amount);
    this.set(key, run, next);
    return undefined;
  }

  private hold(entry: Entry, holding: Holding): void {
    this.total += holding.total - entry.holding.total;
    this.active += holding.active - entry.holding.active;
    entry.holding = holding;
  }
}

function needOf({ window }: Meter, before: Holding, after: Holding): number {
  return window ? after.unspent - before.unspent : after.active - before.active;
}
