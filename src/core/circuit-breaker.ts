/** So many failures in a row open a breaker. */
const FAILURE_THRESHOLD = 5;
/** The starts that each success adds. So tasks that succeed are not held up by nine times as many that fail. */
const CREDIT_PER_SUCCESS = 10;
/** So many unused starts close a breaker. */
const CLOSING_CREDIT = 50;
/** How long a probe may take to fail, including the retries of a service's client, in milliseconds. */
const PROBE_MS = 10_000;
/** Without further failures, the rate of probes then doubles in each such period, until the breaker closes. */
const DOUBLING_MS = 4000;
const DOUBLINGS = 9;

/**
 * Limits the starts of tasks while a service fails. An open breaker allows one probe per interval, and more after each
 * success. A call to a model may take minutes, so the absence of failures raises the rate too.
 *
 * All times are milliseconds on a monotonic clock.
 */
export class CircuitBreaker {
  private readonly intervalMs: number;
  private failures = 0;
  private failedAt = -Infinity;
  private probeAt = -Infinity;
  private credit = 0;

  constructor(intervalMs: number) {
    this.intervalMs = intervalMs;
  }

  /** Whether starts are limited. */
  isOpen(now: number): boolean {
    return this.failures >= FAILURE_THRESHOLD && !this.isIdle(now);
  }

  /** Whether the breaker behaves like a new one. */
  isIdle(now: number): boolean {
    return this.failures === 0 || this.doublings(now) >= DOUBLINGS;
  }

  /** The time until a task may start. */
  wait(now: number): number {
    return this.credit === 0 && this.isOpen(now) ? Math.max(0, this.probeAt - now) : 0;
  }

  /** Counts the start of a task. */
  started(now: number): void {
    if (!this.isOpen(now)) return;
    if (this.credit > 0) this.credit--;
    else this.probeAt = now + this.intervalMs / 2 ** this.doublings(now);
  }

  /** Counts a task that has found the service unavailable. */
  failed(now: number): void {
    if (this.isIdle(now)) this.reset();
    this.failures++;
    this.failedAt = now;
  }

  /** Counts evidence that the service works. */
  succeeded(now: number): void {
    this.credit += CREDIT_PER_SUCCESS;
    if (this.credit >= CLOSING_CREDIT || !this.isOpen(now)) this.reset();
  }

  private doublings(now: number): number {
    return Math.max(0, now - this.failedAt - this.intervalMs - PROBE_MS) / DOUBLING_MS;
  }

  private reset(): void {
    this.failures = 0;
    this.credit = 0;
  }
}
