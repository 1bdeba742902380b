import {
  constants,
  monitorEventLoopDelay,
  type PerformanceEntry,
  PerformanceObserver,
} from 'node:perf_hooks';

/** The resource usage of a process. */
export interface Usage {
  /** The CPU time of all its threads, in microseconds. */
  readonly cpuUs: number;
  readonly rssBytes: number;
  /** Live objects, and the buffers outside the heap. */
  readonly heapBytes: number;
  readonly bufferBytes: number;
  /** The longest event loop stall, with a resolution of ten milliseconds. */
  readonly longestStallMs: number;
  /** Pauses of the garbage collector. */
  readonly pauses: {
    readonly count: number;
    readonly totalMs: number;
    readonly longestMs: number;
    readonly longestMajorMs: number;
  };
}

/** Observes the garbage collector and the event loop of this process. */
export class UsageProbe {
  private readonly turns = monitorEventLoopDelay();
  private count = 0;
  private totalMs = 0;
  private longestMs = 0;
  private longestMajorMs = 0;

  constructor() {
    const observer = new PerformanceObserver((list) => {
      for (const entry of list.getEntries()) {
        const { duration, detail } = entry as PerformanceEntry & { readonly detail: unknown };
        this.count++;
        this.totalMs += duration;
        this.longestMs = Math.max(this.longestMs, duration);
        const { kind } = detail as { kind: number };
        if (kind === constants.NODE_PERFORMANCE_GC_MAJOR)
          this.longestMajorMs = Math.max(this.longestMajorMs, duration);
      }
    });
    observer.observe({ entryTypes: ['gc'] });
    this.turns.enable();
  }

  /** The current usage; with `collect`, after a garbage collection (needs `--expose-gc`). */
  read({ collect }: { readonly collect: boolean }): Usage {
    if (collect) for (let round = 0; round < 3; round++) globalThis.gc?.();
    const { user, system } = process.cpuUsage();
    const { rss, heapUsed, external } = process.memoryUsage();
    const { count, totalMs, longestMs, longestMajorMs } = this;
    return {
      cpuUs: user + system,
      rssBytes: rss,
      heapBytes: heapUsed,
      bufferBytes: external,
      longestStallMs: this.turns.max / 1e6,
      pauses: { count, totalMs, longestMs, longestMajorMs },
    };
  }

  /** Resets the recorded pauses and stalls. */
  reset(): void {
    this.turns.reset();
    this.count = 0;
    this.totalMs = 0;
    this.longestMs = 0;
    this.longestMajorMs = 0;
  }
}
