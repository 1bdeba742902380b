import type { Histogram } from 'hdr-histogram-js';
import { build } from 'hdr-histogram-js';
import type { Clock } from '../../std/clock.ts';

/** Percentiles of one measure, in milliseconds. */
export interface Percentiles {
  readonly count: number;
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
}

const HOUR_US = 3_600_000_000;

/** Records latencies of tasks that are due after {@link begin}. */
export class Timings {
  private readonly clock: Clock;
  private readonly ack = histogram();
  private readonly delivery = histogram();
  private readonly completion = histogram();
  private startMs = 0;
  private endMs = 0;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Starts the measurement, after the warm-up. */
  begin(): void {
    this.startMs = this.clock.now();
  }

  /** Ends the measurement. */
  end(): void {
    this.endMs = this.clock.now();
  }

  /** Seconds between begin and end. */
  get seconds(): number {
    return this.startMs === 0 ? 0 : ((this.endMs || this.clock.now()) - this.startMs) / 1000;
  }

  /** Records the acknowledgement of a task. */
  acknowledged(now: number, dueMs: number): void {
    this.record(this.ack, now, dueMs);
  }

  /** Records the delivery of a task. */
  delivered(now: number, dueMs: number): void {
    this.record(this.delivery, now, dueMs);
  }

  /** Records the result of a task. */
  completed(now: number, dueMs: number): void {
    this.record(this.completion, now, dueMs);
  }

  /** Percentiles of all latencies. */
  percentiles(): {
    readonly ack: Percentiles;
    readonly delivered: Percentiles;
    readonly completed: Percentiles;
  } {
    return {
      ack: percentilesOf(this.ack),
      delivered: percentilesOf(this.delivery),
      completed: percentilesOf(this.completion),
    };
  }

  private record(into: Histogram, now: number, dueMs: number): void {
    // Ignore tasks of the warm-up, which distort the percentiles.
    if (this.startMs === 0 || dueMs < this.startMs) return;
    into.recordValue(Math.min(HOUR_US, Math.max(1, Math.round((now - dueMs) * 1000))));
  }
}

function histogram(): Histogram {
  return build({ highestTrackableValue: HOUR_US, numberOfSignificantValueDigits: 3 });
}

/** A percentile, in milliseconds, of a histogram of microseconds. Capped at the maximum, because buckets round up. */
export function percentileMs(recorded: Histogram, percent: number): number {
  return Math.min(recorded.getValueAtPercentile(percent), recorded.maxValue) / 1000;
}

function percentilesOf(recorded: Histogram): Percentiles {
  const at = (percent: number): number => percentileMs(recorded, percent);
  const { totalCount: count, maxValue } = recorded;
  return { count, p50: at(50), p90: at(90), p99: at(99), p999: at(99.9), max: maxValue / 1000 };
}
