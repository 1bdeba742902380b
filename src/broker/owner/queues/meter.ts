import type { Claimant } from '../../../core/cost/claimant.ts';
import { ANY_ROOT, Rank } from '../../../core/cost/claimant.ts';
import type { Grant } from '../../../core/shared-limit.ts';
import type { Limit } from '../../../core/throttles.ts';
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
  readonly running: (rank: number) => number;
  /** Called when the divider of a shared limit has responded. */
  readonly poll: () => void;
  /** Sends a report to the shard that divides a shared limit. */
  readonly report: (limit: Limit, amounts: Amounts, done: Done<Grant>) => void;
  /** The window of another rate limit, whose usage counts in this one too. */
  readonly former: UsageWindow | undefined;
}

/** One limit of a mailbox, with the state that enforces it. */
export class Meter {
  /** Only its `max` may change. */
  limit: Limit;
  /** Only for a rate limit. */
  readonly window: UsageWindow | undefined;
  /** Only for a shared limit. */
  readonly credit: SharedCredit | undefined;
  private readonly options: MeterOptions;

  constructor(limit: Limit, options: MeterOptions) {
    const { clock, poll, report, former } = options;
    const { perMs, countsCost } = limit;
    this.limit = limit;
    this.options = options;
    if (perMs > 0) this.window = new UsageWindow(perMs, countsCost ? perMs / COST_BUCKETS : 0, former);
    if (limit.shared === undefined) return;
    this.credit = new SharedCredit({
      clock,
      poll,
      used: () => this.used(),
      yielded: () => this.used() - this.used(Rank.running),
      expiresIn: () => this.window?.waitUntil(Math.max(0, this.used() - 1), clock.elapsed()) ?? Infinity,
      send: (amounts, done) => report(this.limit, amounts, done),
    });
    if (this.used() > 0) this.credit.changed();
  }

  /** The mailbox's usage that counts against a claimant of this rank. */
  used(rank: number = Rank.root): number {
    return this.window?.used(this.options.clock.elapsed()) ?? this.options.running(rank);
  }

  /** Milliseconds until the amount fits, without regard to other mailboxes; `Infinity` if that depends on other tasks. */
  wait(amount: number, rank: number): number {
    const { limit, window } = this;
    // An amount above the limit fits when nothing else counts.
    const room = Math.max(0, limit.max - amount);
    if (window) return window.waitUntil(room, this.options.clock.elapsed());
    return limit.max === 0 || this.used(rank) > room ? Infinity : 0;
  }

  /** Whether the other mailboxes leave the amount. If not, asks for enough for `count` such claims. */
  request(amount: number, count: number, claimant: Claimant): boolean {
    return this.credit?.request(amount, count, this.limit.countsCost ? claimant : ANY_ROOT) ?? true;
  }
}
