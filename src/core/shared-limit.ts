/** How long a member may use a grant, counted from when it sent its report, in milliseconds. */
export const GRANT_MS = 3000;
/** The reporting interval of the first waiting member, in milliseconds. Each later one waits that much longer. */
export const MIN_REPORT_MS = 20;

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
}

/** The response to a {@link UsageReport}. */
export interface Grant {
  /** 0, or at least what the member needs. */
  readonly credit: number;
  /** When a member that needs credit and got none should report again, in milliseconds. */
  readonly retryMs: number;
}

interface Member {
  readonly report: UsageReport;
  /** Including the credit that was granted for the report. */
  readonly held: number;
  readonly at: number;
}

/**
 * Divides one limit among mailboxes on any shards. A member starts tasks only with credit, and credit is granted only
 * while all that the members hold is within the limit. Members that need credit get it in the order in which they asked.
 * Times must come from a monotonic clock.
 */
export class SharedLimit {
  private readonly members = new Map<string, Member>();
  /** What each waiting member needs, longest-waiting first. */
  private readonly waiting = new Map<string, number>();
  private total = 0;
  private sweptAt = -Infinity;

  /** Whether no member holds or needs anything. */
  isIdle(now: number): boolean {
    this.sweep(now);
    return this.members.values().every(({ report, held }) => held + report.needs === 0);
  }

  /** Replaces the member's last report. `mayGrant` is false while members may hold credit that is not known here. */
  report(report: UsageReport, now: number, mayGrant: boolean): Grant {
    this.sweep(now);
    const { member, max, held, needs, wants } = report;
    const last = this.members.get(member);
    // A repeated report must not replace the credit that was granted for it.
    if (last && !isNewer(report, last.report)) return { credit: 0, retryMs: MIN_REPORT_MS };
    this.total += held - (last?.held ?? 0);
    // A task that costs more than the limit needs all of it.
    if (needs > 0) this.waiting.set(member, Math.min(needs, max));
    const { position, reserved } = needs > 0 ? this.aheadOf(member) : { position: 0, reserved: 0 };
    const free = max - this.total - reserved;
    const fits = mayGrant && needs > 0 && position < MAX_POSITION && free > 0 && free >= Math.min(needs, max);
    const credit = fits ? Math.max(needs, Math.min(wants, Math.floor(free / this.waiting.size))) : 0;
    if (fits || needs === 0) this.waiting.delete(member);
    this.total += credit;
    // An idle member is kept too, so that a late report of its former owner is recognized.
    this.members.set(member, { report, held: held + credit, at: now });
    return { credit, retryMs: MIN_REPORT_MS * (position + 1) };
  }

  private aheadOf(member: string): { position: number; reserved: number } {
    let [position, reserved] = [0, 0];
    for (const [other, needs] of this.waiting) {
      if (other === member || position === MAX_POSITION) break;
      position++;
      reserved += needs;
    }
    return { position, reserved };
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
    }
  }
}

function isNewer(a: UsageReport, b: UsageReport): boolean {
  return a.epoch === b.epoch ? a.number > b.number : a.epoch > b.epoch;
}
