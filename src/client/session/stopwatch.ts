import type { Clock } from '../../std/clock.ts';

/** The most time that is counted between two readings. */
const MAX_STEP_MS = 1_000;

/**
 * Measures elapsed time, ignoring clock changes and system sleep. It falls behind unless it is read at least once a
 * second.
 */
export class Stopwatch {
  private readonly clock: Clock;
  private readAt: number;
  private passed = 0;

  constructor(clock: Clock) {
    this.clock = clock;
    this.readAt = clock.now();
  }

  /** Milliseconds since the start. */
  read(): number {
    const now = this.clock.now();
    this.passed += Math.min(MAX_STEP_MS, Math.max(0, now - this.readAt));
    this.readAt = now;
    return this.passed;
  }
}
