import { ANY_ROOT, Rank } from '../../../core/cost/claimant.ts';
import type { Grant, UsageReport } from '../../../core/shared-limit.ts';
import { GRANT_MS, MAX_REPORT_MS, MIN_REPORT_MS, reportDelay } from '../../../core/shared-limit.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import type { Done } from '../../../std/done.ts';

const ERROR_RETRY_MS = 250;
/** Much shorter than the timeout of an RPC: a member must reach a new divider within {@link GRANT_MS}, despite a lost report. */
const RESPONSE_TIMEOUT_MS = 1000;

/** The amounts in a {@link UsageReport}. */
export type Amounts = Pick<UsageReport, 'held' | 'needs' | 'wants' | 'claimant' | 'yielded'>;

/** Options of {@link SharedCredit}. */
export interface SharedCreditOptions {
  readonly clock: Clock;
  /** Returns the mailbox's usage of the limit. */
  readonly used: () => number;
  /** Returns the part of that usage which counts only against new roots. */
  readonly yielded: () => number;
  /** Returns the milliseconds until some of that usage expires. */
  readonly expiresIn: () => number;
  readonly send: (amounts: Amounts, done: Done<Grant>) => void;
  /** Dispatches the mailbox, which renews its {@link SharedCredit.request}. */
  readonly poll: () => void;
}

/**
 * One mailbox's side of a `SharedLimit`. Each start spends credit, so a busy mailbox can't keep its share. Each report
 * returns the credit that the next task does not need.
 */
export class SharedCredit {
  /** Whether the last request was not granted. */
  isWaiting = false;
  private readonly options: SharedCreditOptions;
  private credit = 0;
  /** The lowest rank that may spend the credit. */
  private rank: number = Rank.root;
  private grantedAt = 0;
  private validUntil = 0;
  private needs = 0;
  private wants = 0;
  private claimant = ANY_ROOT;
  /** The last report. */
  private reported: Amounts = { held: 0, needs: 0, wants: 0 };
  private isReporting = false;
  private isClosed = false;
  /** When the next report is due, on the monotonic clock. */
  private dueAt = Infinity;
  private timer: Timer | undefined;

  constructor(options: SharedCreditOptions) {
    this.options = options;
  }

  /** Whether a request lacks credit, and has not been refused yet. The mailbox is dispatched after the response. */
  get awaitsResponse(): boolean {
    return this.needs > 0 && !this.isWaiting && !this.covers(this.needs);
  }

  /** Whether there is credit for this amount. If not, asks for enough to start up to `tasks` such tasks. */
  request(amount: number, tasks: number, claimant = ANY_ROOT): boolean {
    const isNew = !this.isWaiting || claimant.rank !== this.claimant.rank;
    this.claimant = claimant;
    this.needs = amount;
    this.wants = amount * tasks;
    const isCovered = this.covers(amount);
    if (!isCovered && isNew) this.reportIn(0);
    return isCovered;
  }

  /** Call when a task has started. */
  spend(amount: number): void {
    this.credit = Math.max(0, this.credit - amount);
    this.needs = 0;
  }

  /** Call when the usage has changed in another way than by a start or by time. */
  changed(): void {
    this.reportIn(0);
  }

  /** Stops reporting. A last report, which may get lost, returns all but `held` and leaves the line. */
  close(held: number): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.timer?.cancel();
    if (this.reported.held > held || this.reported.needs > 0)
      this.options.send({ held, needs: 0, wants: 0 }, () => {});
  }

  private covers(amount: number): boolean {
    return (
      this.credit >= amount &&
      this.claimant.rank >= this.rank &&
      this.options.clock.elapsed() < this.validUntil
    );
  }

  private reportIn(ms: number): void {
    const dueAt = this.options.clock.elapsed() + ms;
    if (dueAt >= this.dueAt) return;
    this.dueAt = dueAt;
    this.schedule();
  }

  private schedule(): void {
    if (this.isReporting || this.isClosed || this.dueAt === Infinity) return;
    const { clock } = this.options;
    this.timer?.cancel();
    this.timer = clock.after(Math.max(0, this.dueAt - clock.elapsed()), () => this.report());
  }

  private report(): void {
    const { clock, used, yielded, expiresIn, poll } = this.options;
    const sentAt = clock.elapsed();
    this.dueAt = Infinity;
    this.isReporting = true;
    // The next task keeps its credit while it waits for another limit.
    this.credit = this.covers(this.needs) ? this.needs : 0;
    const usage = used();
    const { credit, needs, wants, claimant } = this;
    const amounts = { held: usage + credit, needs: needs - credit, wants, claimant, yielded: yielded() };
    this.send(amounts, (grant) => {
      if (grant) {
        this.credit += grant.credit;
        if (grant.credit > 0) [this.grantedAt, this.rank] = [clock.elapsed(), claimant.rank];
        this.validUntil = sentAt + GRANT_MS;
      }
      if (grant?.isRecalled) this.recall();
      this.isWaiting = amounts.needs > 0 && !grant?.credit;
      if (!grant) this.reportIn(ERROR_RETRY_MS);
      else if (this.isWaiting) this.reportIn(grant.retryMs);
      else if (this.credit > 0) this.reportIn(reportDelay(0, clock.elapsed() - this.grantedAt));
      if (usage + used() > 0) this.reportIn(Math.min(MAX_REPORT_MS, Math.max(MIN_REPORT_MS, expiresIn())));
      else if (amounts.held > 0) this.reportIn(MAX_REPORT_MS);
      this.needs = 0;
      this.isReporting = false;
      this.schedule();
      poll();
    });
  }

  private recall(): void {
    if (this.credit > 0) this.reportIn(0);
    this.credit = 0;
  }

  /** Calls `done` without a grant after an error or a timeout. A late grant is void, because the next report replaces it. */
  private send(amounts: Amounts, done: (grant?: Grant) => void): void {
    const { clock, send } = this.options;
    const finish = (grant?: Grant): void => {
      if (this.isClosed || !this.isReporting || this.reported !== amounts) return;
      this.timer?.cancel();
      done(grant);
    };
    this.reported = amounts;
    this.timer = clock.after(RESPONSE_TIMEOUT_MS, () => finish());
    send(amounts, (_error, grant) => finish(grant));
  }
}
