/** Added to the average number of tasks in flight, to probe whether the receiver can handle more. */
const HEADROOM = 10;
const MIN_WINDOW = 5;
/** A stream without acknowledgements has no back-pressure, and loses its in-flight tasks when it breaks. */
const MAX_UNACKNOWLEDGED = 100;
const DEFAULT_BOUND = 4096;
const DEFAULT_SMOOTHING_MS = 5_000;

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
