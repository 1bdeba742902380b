import type { Claimant } from './cost/claimant.ts';
import { ANY_ROOT, overtakes, Rank } from './cost/claimant.ts';

/** How long a member may use a grant, counted from when it sent its report, in milliseconds. */
export const GRANT_MS = 3000;
/** The shortest interval between periodic reports, in milliseconds. */
export const MIN_REPORT_MS = 10;
/** The longest one, in milliseconds. It is well below {@link GRANT_MS}, after which a member loses its place in the line. */
export const MAX_REPORT_MS = 1000;

/** The share of a wait that is added to the reporting interval. It bounds the capacity that backing off leaves unused. */
const BACKOFF_SHARE = 0.05;
/** How long the running tasks of a silent member still count. Its shard has a new owner by then. */
const TAKEOVER_MS = 15_000;
/** Only this many waiting members are considered for a grant. */
const MAX_POSITION = 50;
const SWEEP_MS = 1000;

/** What one mailbox uses and needs of a shared limit. */
export interface UsageReport {
  readonly member: string;
  /** The epoch of the member's owner, and the number of the report within that epoch. */
  readonly epoch: number;
  readonly number: number;
  /** The limit, as the member knows it. */
  readonly max: number;
  readonly perMs: number;
  /** Its usage, and the credit that it keeps. */
  readonly held: number;
  /** The credit that its next task needs, or 0; and the most that it could use at once. */
  readonly needs: number;
  readonly wants: number;
  /** What needs or keeps the credit. Default: {@link ANY_ROOT}. */
  readonly claimant?: Claimant | undefined;
  /** The part of `held` that waiting handlers leave to steps and sub-tasks. Default: 0. */
  readonly yielded?: number | undefined;
}

/** The response to a {@link UsageReport}. */
export interface Grant {
  /** 0, or at least what the member needs. */
  readonly credit: number;
  /** When a member that needs credit and got none should report again, in milliseconds. */
  readonly retryMs: number;
  /** The member must return the credit that it keeps, because the work that it waits for may need that credit. */
  readonly isRecalled?: boolean;
}

interface Member {
  readonly report: UsageReport;
  /** Including the credit that was granted for the report. */
  readonly held: number;
  readonly at: number;
}

interface Waiter {
  readonly needs: number;
  readonly max: number;
  readonly since: number;
  readonly claimant: Claimant;
}

/**
 * Divides one limit among mailboxes on any shards. A member starts tasks only with credit, and credit is granted only
 * while all that the members hold is within the limit. Members that need credit get it in the order in which they asked,
 * unless one {@link overtakes} another. Times must come from a monotonic clock.
 */
export class SharedLimit {
  private readonly members = new Map<string, Member>();
  /** In the order in which they get credit. */
  private waiting = new Map<string, Waiter>();
  private total = 0;
  private yielded = 0;
  private grantedAt = -Infinity;
  private sweptAt = -Infinity;

  /** Whether no member holds or needs anything. */
  isIdle(now: number): boolean {
    this.sweep(now);
    return this.members.values().every(({ report, held }) => held + report.needs === 0);
  }

  /** What all members use, including their credit. */
  used(now: number): number {
    this.sweep(now);
    return this.total;
  }

  /** Replaces the member's last report. `mayGrant` is false while members may hold credit that is not known here. */
  report(report: UsageReport, now: number, mayGrant: boolean): Grant {
    this.sweep(now);
    const { member, max, held, needs, wants, claimant = ANY_ROOT, yielded = 0 } = report;
    const last = this.members.get(member);
    // A repeated report must not replace the credit that was granted for it.
    if (last && !isNewer(report, last.report)) return { credit: 0, retryMs: MIN_REPORT_MS };
    this.total += held - (last?.held ?? 0);
    this.yielded += yielded - (last?.report.yielded ?? 0);
    const since = this.waiting.get(member)?.since ?? now;
    // A task that costs more than the limit needs all of it.
    if (needs > 0) this.enqueue(report, { needs: Math.min(needs, max), max, since, claimant });
    const { position, free } = needs > 0 ? this.placeOf(member, max, claimant) : { position: 0, free: 0 };
    const fits = mayGrant && needs > 0 && position < MAX_POSITION && free > 0 && free >= Math.min(needs, max);
    const credit = fits ? Math.max(needs, Math.min(wants, Math.floor(free / this.waiting.size))) : 0;
    if (fits || needs === 0) this.waiting.delete(member);
    if (fits) this.grantedAt = now;
    this.total += credit;
    // An idle member is kept too, so that a late report of its former owner is recognized.
    this.members.set(member, { report, held: held + credit, at: now });
    const retryMs = reportDelay(position, now - Math.max(since, this.grantedAt));
    return { credit, retryMs, isRecalled: needs === 0 && this.isOutranked(claimant) };
  }

  /** A member keeps its position for as long as its claimant has the same rank. */
  private enqueue(report: UsageReport, waiter: Waiter): void {
    const { claimant } = waiter;
    const isNew = this.waiting.get(report.member)?.claimant.rank !== claimant.rank;
    if (isNew) this.waiting.delete(report.member);
    if (!isNew || claimant.rank === Rank.root) return void this.waiting.set(report.member, waiter);
    const line = [...this.waiting];
    const last = line.findLastIndex(([, other]) => !overtakes(claimant, other.claimant, report));
    this.waiting = new Map(line.toSpliced(last + 1, 0, [report.member, waiter]));
  }

  private isOutranked({ rank }: Claimant): boolean {
    return this.waiting
      .values()
      .take(MAX_POSITION)
      .some(({ claimant }) => claimant.rank > rank);
  }

  /** A member's position in the line, and what the members ahead leave for it. */
  private placeOf(member: string, max: number, { rank }: Claimant): { position: number; free: number } {
    let [position, reserved, lowest] = [0, 0, max];
    for (const [other, waiter] of this.waiting) {
      if (other === member || position === MAX_POSITION) break;
      position++;
      reserved += waiter.needs;
      // Otherwise the usage would never fall to the number of a member that has a lower one.
      lowest = Math.min(lowest, waiter.max);
    }
    const used = this.total - (rank === Rank.root ? 0 : this.yielded);
    return { position, free: lowest - used - reserved };
  }

  /** Forgets silent members: their place in the line soon, and their usage when it can no longer count. */
  private sweep(now: number): void {
    if (now < this.sweptAt + SWEEP_MS) return;
    this.sweptAt = now;
    for (const [name, { report, held, at }] of this.members) {
      if (at + GRANT_MS <= now) this.waiting.delete(name);
      if (at + GRANT_MS + (report.perMs || TAKEOVER_MS) > now) continue;
      this.members.delete(name);
      this.total -= held;
      this.yielded -= report.yielded ?? 0;
    }
  }
}

/** Milliseconds until the next report of a member at this position of a line that has not moved for `stalledMs`. */
export function reportDelay(position: number, stalledMs: number): number {
  return Math.min(MAX_REPORT_MS, MIN_REPORT_MS * (position + 1) + BACKOFF_SHARE * stalledMs);
}

function isNewer(a: UsageReport, b: UsageReport): boolean {
  return a.epoch === b.epoch ? a.number > b.number : a.epoch > b.epoch;
}
