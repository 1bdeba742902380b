import type { Clock, Timer } from '../../std/clock.ts';
import type { TaskInfo, TaskState } from '../queries/task-query.ts';

const FIRST_CHECK_MS = 1_000;
const FIRST_SUBTASK_CHECK_MS = 3_000;
const MAX_INTERVAL_MS = 60_000;
/**
 * How long the result of an ended task may take to arrive. Brokers reserve it for the session that asked until the
 * grace period is over, and our session may have been replaced by a new one.
 */
const GRACE_MS = 30_000;
const ENDED = new Set<TaskState>(['succeeded', 'failed', 'cancelled', 'expired', 'dead', 'finished']);

/** Each has its own grace period: an import may bring back a missing task, which then ends. */
type Finding = 'missing' | 'ended';

/**
 * Checks whether a request can still get its result, and calls `onLost` when the task ended so long ago that the result
 * would have arrived.
 *
 * For a generated id, the result is lost only if no broker knows the task. With a caller-chosen id, an earlier request
 * may also have consumed the result.
 */
export class LostResultDetector {
  private readonly clock: Clock;
  private readonly hasGeneratedId: boolean;
  private readonly lookUp: () => Promise<TaskInfo | undefined>;
  private readonly onLost: (state: TaskState | undefined) => void;
  private timer: Timer | undefined;
  private cancelled = false;

  constructor(
    clock: Clock,
    hasGeneratedId: boolean,
    lookUp: () => Promise<TaskInfo | undefined>,
    onLost: (state: TaskState | undefined) => void,
  ) {
    this.clock = clock;
    this.hasGeneratedId = hasGeneratedId;
    this.lookUp = lookUp;
    this.onLost = onLost;
  }

  /**
   * Schedules a check in one second. Called again for each new connection, because no result can arrive without one.
   * For a caller-chosen id, the checks repeat.
   */
  begin(): void {
    if (this.cancelled) return;
    this.timer?.cancel();
    this.scheduleCheck(FIRST_CHECK_MS);
  }

  /**
   * Like {@link begin}, for a task that the request has created under a caller-chosen id. Its result is pushed unless it is
   * purged or discarded, so the first check is in a minute.
   *
   * A sub-task is checked after three seconds. A restored tree may lack a sub-task whose result is kept, and the broker
   * then reports the sub-task as new, but pushes nothing.
   */
  beginLate(isSubtask: boolean): void {
    if (this.cancelled || this.timer) return;
    this.scheduleCheck(isSubtask ? FIRST_SUBTASK_CHECK_MS : MAX_INTERVAL_MS);
  }

  /** Ends the checks. Called when the request has ended. */
  cancel(): void {
    this.cancelled = true;
    this.timer?.cancel();
  }

  private scheduleCheck(ms: number, finding?: Finding): void {
    this.timer = this.clock.after(ms, () => void this.check(ms, finding));
  }

  private async check(ms: number, previous: Finding | undefined): Promise<void> {
    const { timer } = this;
    // A failed lookup does not mean that the task is lost.
    const state = await this.lookUp().then(
      (task) => task?.state,
      () => 'unknown' as const,
    );
    if (this.cancelled || this.timer !== timer) return;
    if (state === undefined || (!this.hasGeneratedId && ENDED.has(state))) {
      const finding = state === undefined ? 'missing' : 'ended';
      if (finding === previous) this.onLost(state);
      else this.scheduleCheck(GRACE_MS, finding);
    } else if (!this.hasGeneratedId || state === 'unknown')
      this.scheduleCheck(Math.min(2 * ms, MAX_INTERVAL_MS));
  }
}
