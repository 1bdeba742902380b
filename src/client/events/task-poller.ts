import type { Clock, Timer } from '../../std/clock.ts';

const MIN_INTERVAL_MS = 100;
const MAX_INTERVAL_MS = 1_000;
/** The interval is this share of the time for which the progress has not changed. */
const BACKOFF_SHARE = 0.25;
/** The time between two polls of a connection: at most 200 calls a second. */
const SPACING_MS = 5;

/** Asks the broker about a task, and resolves with whether its progress has changed. May wait until `signal` aborts. */
type Poll = (signal: AbortSignal) => Promise<boolean>;

/**
 * Polls the tasks of requests to which the broker may push nothing, because another session has published the task
 * first. All requests of a connection share one rate limit, in the order in which their polls become due.
 */
export class TaskPoller {
  private readonly clock: Clock;
  private readonly due = new Set<() => void>();
  private taskCount = 0;
  private spacing: Timer | undefined;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Calls `poll` repeatedly, one call at a time, until the returned timer is cancelled. Failed polls are retried. */
  start(poll: Poll): Timer {
    let unchangedMs = 0;
    const cancelled = new AbortController();
    const { signal } = cancelled;
    let timer: Timer;
    const schedule = (hasChanged: boolean): void => {
      if (signal.aborted) return;
      if (hasChanged) unchangedMs = 0;
      const ms = Math.min(MAX_INTERVAL_MS, Math.max(MIN_INTERVAL_MS, unchangedMs * BACKOFF_SHARE));
      unchangedMs += ms;
      timer = this.clock.after(ms, () => {
        this.due.add(run);
        if (this.spacing === undefined) this.runNext();
      });
    };
    const run = (): void => void poll(signal).then(schedule, () => schedule(false));
    this.taskCount++;
    schedule(true);
    return {
      cancel: () => {
        if (signal.aborted) return;
        cancelled.abort();
        timer.cancel();
        this.due.delete(run);
        if (--this.taskCount > 0) return;
        this.spacing?.cancel();
        this.spacing = undefined;
      },
    };
  }

  private runNext(): void {
    const [run] = this.due;
    this.spacing = run && this.clock.after(SPACING_MS, () => this.runNext());
    if (run === undefined) return;
    this.due.delete(run);
    run();
  }
}
