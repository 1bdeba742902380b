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

/** What a latency ends with: the acknowledgement of a task, its delivery, or its result. */
export type Stage = 'ack' | 'delivered' | 'completed';

const HOUR_US = 3_600_000_000;

/** Records latencies of tasks that are due after {@link begin}. */
export class Timings {
  private readonly clock: Clock;
  private readonly histograms = { ack: histogram(), delivered: histogram(), completed: histogram() };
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

  /** Percentiles of all latencies. */
  percentiles(): Readonly<Record<Stage, Percentiles>> {
    const { ack, delivered, completed } = this.histograms;
    return {
      ack: percentilesOf(ack),
      delivered: percentilesOf(delivered),
      completed: percentilesOf(completed),
    };
  }

  /** Records that a task has reached a stage. */
  record(stage: Stage, now: number, dueMs: number): void {
    // Ignore tasks of the warm-up, which distort the percentiles.
    if (this.startMs === 0 || dueMs < this.startMs) return;
    this.histograms[stage].recordValue(Math.min(HOUR_US, Math.max(1, Math.round((now - dueMs) * 1000))));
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
