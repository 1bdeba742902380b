/** Added to the average number of tasks in flight, to probe whether the receiver can handle more. */
const HEADROOM = 10;
const MIN_WINDOW = 5;
/** A stream without acknowledgements has no back-pressure, and loses its in-flight tasks when it breaks. */
const MAX_UNACKNOWLEDGED = 100;
const DEFAULT_BOUND = 4096;
const DEFAULT_SMOOTHING_MS = 5_000;
/** How fast adaptive windows follow the speed of a worker: the time constant, in milliseconds. */
const WORKER_SMOOTHING_MS = 500;

/** The limits of a {@link CreditWindow}, and how fast it adapts. */
export interface CreditOptions {
  /** Whether the receiver acknowledges finished tasks. */
  readonly acknowledged: boolean;
  /** The largest window of an acknowledged session. Default 4096. */
  readonly bound?: number;
  /** The time after which the weight of an observation has dropped to 1/e, in milliseconds. Default 5 s. */
  readonly smoothingMs?: number;
}

/**
 * An adaptive window: how many tasks a receiver may have in flight. The window is the moving average plus 10, but at
 * least 5, and at most `bound`, or 100 without acknowledgements.
 *
 * While the window is the bottleneck, the average stays close to it, so the window grows by up to 10 at a time until
 * the receiver becomes the bottleneck.
 */
export class CreditWindow {
  private readonly bound: number;
  private readonly smoothingMs: number;
  private average = 0;
  private observedAt = NaN;

  constructor(options: CreditOptions) {
    const { acknowledged, bound = DEFAULT_BOUND, smoothingMs = DEFAULT_SMOOTHING_MS } = options;
    this.bound = acknowledged ? Math.max(MIN_WINDOW, bound) : MAX_UNACKNOWLEDGED;
    this.smoothingMs = smoothingMs;
  }

  /**
   * Records how many tasks were in flight on average since the last call. This is smoothed exponentially over `now`, in
   * milliseconds. If `now` goes backwards, no time has passed.
   */
  observe(inFlight: number, now: number): void {
    const first = Number.isNaN(this.observedAt);
    const elapsed = Math.max(0, now - this.observedAt);
    const weight = first ? 1 : 1 - Math.exp(-elapsed / this.smoothingMs);
    this.average += weight * (inFlight - this.average);
    this.observedAt = now;
  }

  /** The current window, in tasks. Before the first observation it is 10, or less if the bound is lower. */
  get window(): number {
    const wanted = Math.ceil(this.average) + HEADROOM;
    return Math.max(MIN_WINDOW, Math.min(wanted, this.bound));
  }
}

/** The window of a worker, which adapts to the worker's speed. */
export class AdaptiveWindow {
  private readonly credit: CreditWindow;
  private settled = 0;
  private busyMs = 0;
  private adaptedAt: number;

  constructor(maxWindow: number, now: number) {
    this.credit = creditOf(maxWindow);
    this.adaptedAt = now;
  }

  /** Counts a task that has ended. Returns the new window. */
  settledOne(window: number, tookMs: number, now: number): number {
    this.settled++;
    this.busyMs += tookMs;
    const elapsed = now - this.adaptedAt;
    // The clock was set back. Start over instead of waiting for it to catch up.
    if (elapsed < 0) this.restart(now);
    if (this.settled < window || elapsed <= 0) return window;
    // Little's law. The result can't be much more than the window, unless the clock was set forward.
    this.credit.observe(Math.min(this.busyMs / elapsed, 2 * window), now);
    this.restart(now);
    return this.credit.window;
  }

  private restart(now: number): void {
    this.settled = 0;
    this.busyMs = 0;
    this.adaptedAt = now;
  }
}

/** The window that a worker starts with if it requests `window`; 0 means adaptive. */
export function initialWindow(window: number, maxWindow: number): number {
  return window === 0 ? creditOf(maxWindow).window : Math.min(window, maxWindow);
}

function creditOf(bound: number): CreditWindow {
  return new CreditWindow({ acknowledged: true, bound, smoothingMs: WORKER_SMOOTHING_MS });
}
