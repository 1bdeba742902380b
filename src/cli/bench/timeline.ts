import type { Histogram } from 'hdr-histogram-js';
import { build } from 'hdr-histogram-js';
import type { Chart } from './svg.ts';
import { percentileMs } from './timings.ts';

/** Statistics for one second of a benchmark. Latencies are in milliseconds, from the due times of the tasks. */
export interface Second {
  /** Seconds since the start, including the warm-up. */
  readonly at: number;
  readonly ended: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

const SECOND_MS = 1000;

/** Records the throughput and latencies of a benchmark for each second. */
export class Timeline {
  readonly seconds: Second[] = [];
  private readonly histogram: Histogram = build({ numberOfSignificantValueDigits: 2 });
  private startMs = 0;
  private index = 0;
  private ended = 0;

  /** Starts the first second. */
  begin(now: number): void {
    this.startMs = now;
  }

  /** Records a task that has ended. */
  record(now: number, dueMs: number): void {
    const index = Math.floor((now - this.startMs) / SECOND_MS);
    while (this.index < index) this.completeSecond();
    this.ended++;
    this.histogram.recordValue(Math.max(1, Math.round((now - dueMs) * 1000)));
  }

  /** Ends the recording. The incomplete last second is added only if the whole run was shorter than a second. */
  end(): void {
    if (this.seconds.length === 0 && this.ended > 0) this.completeSecond();
  }

  /** Charts of throughput and latencies. */
  charts(): readonly [rate: Chart, latency: Chart] {
    const line = (name: string, value: (second: Second) => number) => ({
      name,
      points: this.seconds.map((second) => [second.at, value(second)] as const),
    });
    return [
      { title: 'Throughput', x: 's', y: 'tasks/s', series: [line('ended', ({ ended }) => ended)] },
      {
        title: 'Latency from the due time',
        x: 's',
        y: 'ms',
        series: [line('p50', ({ p50 }) => p50), line('p99', ({ p99 }) => p99), line('max', ({ max }) => max)],
      },
    ];
  }

  /** Completes the current second, and starts the next. */
  private completeSecond(): void {
    const { histogram, index, ended } = this;
    const at = (percent: number): number => (ended === 0 ? 0 : percentileMs(histogram, percent));
    this.seconds.push({ at: index + 1, ended, p50: at(50), p99: at(99), max: at(100) });
    histogram.reset();
    this.ended = 0;
    this.index++;
  }
}
