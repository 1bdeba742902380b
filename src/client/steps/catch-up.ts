/** Notices a changed handler: its scope makes a new call before it has passed the point of the last suspension. */
import type { Clock } from '../../std/clock.ts';
import { withTimeout } from '../../std/timeout.ts';
import type { Progress, SuspendedAt } from './journal/progress.ts';
import type { Call } from './order/call.ts';
import { CATCH_UP_DELAY_MS } from './time-limits.ts';

/** The progress of one execution of a scope that was running at the task's last suspension. */
export class CatchUp {
  /** Whether the scope has got an outcome that was recorded after the suspension. */
  hasNewOutcome = false;
  isDone = false;
  /** Resolves when the last new call has waited for the other branches. */
  delay: Promise<unknown> | undefined;
  private count = 0;
  private callCount = 0;
  private laterCount = 0;
  private readonly laterCalls: ReadonlySet<string>;
  private isPast = false;
  /** Example: two people must approve. The new code asks only one, so it must not pay after the other has refused. */
  readonly unasked: Set<string>;
  private readonly suspension: SuspendedAt;
  private readonly done = Promise.withResolvers<void>();

  constructor(suspension: SuspendedAt, progress: Progress, scope: string) {
    this.laterCalls = progress.laterCalls;
    this.unasked = progress.answeredIn(scope);
    this.suspension = suspension;
  }

  /** Whether a return of the scope would omit a call, or the reaction to a wait. */
  get isBehind(): boolean {
    return !this.isDone && this.callCount < (this.suspension.calls ?? Infinity);
  }

  /** Resolves when the scope has caught up, or gets no more outcomes. */
  async waitForBranches(clock: Clock): Promise<void> {
    for (let count = -1; count < this.count && !this.isDone;) {
      ({ count } = this);
      await withTimeout(clock, CATCH_UP_DELAY_MS, this.done.promise);
    }
  }

  /** Call when the scope gets an outcome. `count` is `Order.handed`, which omits unrecorded errors. */
  handed({ id, kind, outcome, entry, recordedAt }: Call, count: number): void {
    const { number, position } = this.suspension;
    this.count = count;
    // A cancelled wait has only its entry.
    this.hasNewOutcome ||= kind !== 'subtask' && (recordedAt ?? entry?.number ?? Infinity) > number;
    // Example: charge; ask; ship; crash. If the new code omits `charge`, `ship` must not count in its place.
    if (kind !== 'subtask' && this.laterCalls.has(id)) this.laterCount++;
    this.isPast ||= count - this.laterCount + (outcome?.kind === 'unrecorded' ? 1 : 0) > position;
    this.finishIfComplete();
  }

  /** Call at each call of the scope. */
  called({ id, isAside }: Call): void {
    if (!isAside) this.callCount++;
    // Example: a parent requests A, downloads a file meanwhile, and then requests B. Its position may have been
    // recorded during the download. So an idle parent has caught up when it has repeated its calls, even without a new
    // outcome.
    this.isPast ||= this.callCount > (this.suspension.calls ?? Infinity);
    this.unasked.delete(id);
    this.finishIfComplete();
  }

  /** Call for a request with callbacks. They may have asked questions, which later runs don't repeat. */
  allowUnasked(): void {
    this.unasked.clear();
    this.finishIfComplete();
  }

  /** Allows all further calls. */
  finish(): void {
    this.isDone = true;
    this.done.resolve();
  }

  private finishIfComplete(): void {
    if (this.isPast && this.unasked.size === 0) this.finish();
  }
}
