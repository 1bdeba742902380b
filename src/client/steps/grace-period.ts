/** How much longer than its predecessors a step may take that starts in the second half. */
const MARGIN = 1.5;

/** Decides which steps a stopping worker still starts. Pure: all times are values of `Clock.elapsed`. */
export class GracePeriod {
  private halfAt = Infinity;
  private endAt = Infinity;

  get hasBegun(): boolean {
    return this.endAt < Infinity;
  }

  remainingMs(now: number): number {
    return this.endAt - now;
  }

  /** A further call can only shorten the period. */
  begin(now: number, ms: number): void {
    this.halfAt = Math.min(this.halfAt, now + ms / 2);
    this.endAt = Math.min(this.endAt, now + ms);
  }

  /**
   * @param expectedMs how long the task's previous steps took
   * @param outerStartedAt when the step around this one has started, if there is one
   */
  admits(now: number, expectedMs: number, outerStartedAt = -Infinity): boolean {
    const remainingMs = this.remainingMs(now);
    if (now < this.halfAt) return expectedMs <= remainingMs;
    // A step that is shorter than half of the period needs its inner steps to finish.
    return now - outerStartedAt < this.endAt - this.halfAt && expectedMs * MARGIN < remainingMs;
  }
}
