import type { Claimant } from '../../../core/cost/claimant.ts';
import { ANY_ROOT, Rank } from '../../../core/cost/claimant.ts';
import type { Grant } from '../../../core/shared-limit.ts';
import type { Limit } from '../../../core/throttles.ts';
import { sharedName } from '../../../core/throttles.ts';
import { UsageWindow } from '../../../core/usage-window.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Done } from '../../../std/done.ts';
import type { Amounts } from './shared-credit.ts';
import { SharedCredit } from './shared-credit.ts';

/** The number of buckets per period of a cost limit. Unlike starts, cost does not bound the number of entries. */
const COST_BUCKETS = 1000;

/** Options of {@link Meter}. */
export interface MeterOptions {
  readonly clock: Clock;
  /** Returns what the running tasks hold of a limit without a period, as a claimant of this rank sees it. */
  readonly running: (limit: Limit, rank: number) => number;
  /** Called when the divider of a shared limit has responded. */
  readonly poll: () => void;
  /** Sends a report to the shard that divides a shared limit. */
  readonly report: (limit: Limit, amounts: Amounts, done: Done<Grant>) => void;
}

/** One limit of a mailbox or of a fairness key, with the state that enforces it. */
export class Meter {
  /** Only its `max` may change. */
  limit: Limit;
  /** Only for a rate limit. */
  readonly window: UsageWindow | undefined;
  /** Only for a shared limit. */
  readonly credit: SharedCredit | undefined;
  private readonly options: MeterOptions;

  /** @param former the window of another rate limit, whose usage counts in this one too */
  constructor(limit: Limit, options: MeterOptions, former?: UsageWindow) {
    const { clock } = options;
    const { perMs, countsCost } = limit;
    this.limit = limit;
    this.options = options;
    if (perMs > 0) this.window = new UsageWindow(perMs, countsCost ? perMs / COST_BUCKETS : 0, former);
    if (limit.shared === undefined) return;
    this.credit = new SharedCredit({
      clock,
      poll: () => options.poll(),
      used: () => this.used(),
      yielded: () => this.used() - this.used(Rank.running),
      expiresIn: () => this.window?.waitUntil(Math.max(0, this.used() - 1), clock.elapsed()) ?? Infinity,
      send: (amounts, done) => options.report(this.limit, amounts, done),
    });
    if (this.used() > 0) this.credit.changed();
  }

  /** The mailbox's usage that counts against a claimant of this rank. */
  used(rank: number = Rank.root): number {
    return this.window?.used(this.options.clock.elapsed()) ?? this.options.running(this.limit, rank);
  }

  /** Milliseconds until the amount fits, without regard to other mailboxes; `Infinity` if that depends on other tasks. */
  wait(amount: number, rank: number): number {
    const { limit, window } = this;
    // An amount above the limit fits when nothing else counts.
    const room = Math.max(0, limit.max - amount);
    if (window) return window.waitUntil(room, this.options.clock.elapsed());
    return limit.max === 0 || this.used(rank) > room ? Infinity : 0;
  }

  /** Counts the start of a task with this cost. A refund must name the same time. */
  start(cost: number, now: number): void {
    const amount = this.limit.countsCost ? cost : 1;
    this.window?.add(amount, now);
    this.credit?.spend(amount);
  }

  /** Whether the other mailboxes leave the amount. If not, asks for enough for `count` such claims. */
  request(amount: number, count: number, claimant: Claimant): boolean {
    return this.credit?.request(amount, count, this.limit.countsCost ? claimant : ANY_ROOT) ?? true;
  }
}

/** The lowest of all limits that count the same, sorted by {@link meterName}. */
export function strictest(limits: readonly Limit[]): Limit[] {
  return [...Map.groupBy(limits, meterName)]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([, same]) => same.reduce((a, b) => (b.max < a.max ? b : a)));
}

/** The meters of these {@link strictest} limits. Those that exist are kept, and the others are closed. */
export function replaceMeters(
  existing: readonly Meter[],
  limits: readonly Limit[],
  options: MeterOptions,
): Meter[] {
  const meters = limits.map((limit) => {
    const meter = findMeter(existing, limit) ?? new Meter(limit, options, longestWindow(existing, limit));
    meter.limit = limit;
    return meter;
  });
  for (const meter of existing)
    // Running tasks leave a shared limit with their mailbox. Past starts have used it up.
    if (!meters.includes(meter)) meter.credit?.close(meter.window ? meter.used() : 0);
  return meters;
}

/** The meter that counts the same as this limit. */
export function findMeter(meters: readonly Meter[], limit: Limit): Meter | undefined {
  return meters.find((meter) => meterName(meter.limit) === meterName(limit));
}

/** A new rate limit starts with the usage of the longest one that counts the same. */
function longestWindow(meters: readonly Meter[], { countsCost }: Limit): UsageWindow | undefined {
  const similar = meters.filter(({ limit }) => limit.countsCost === countsCost);
  return similar.sort((a, b) => b.limit.perMs - a.limit.perMs)[0]?.window;
}

/** How much of a limit must be free for a task. A task without an estimate must not start when the limit is used up. */
export function needOf({ limit }: Meter, cost: number): number {
  return limit.countsCost ? Math.max(cost, 1) : 1;
}

/**
 * Limits with the same name count the same, so only the lowest matters. All mailboxes request credit in the order of
 * these names, so they can't wait for each other's. Rate limits come first, so that no slot is idle for a whole period.
 */
function meterName(limit: Limit): string {
  if (limit.shared === undefined) return `own ${limit.countsCost}/${limit.perMs}`;
  return `shared ${limit.perMs > 0 ? 1 : 2} ${sharedName(limit)}`;
}
