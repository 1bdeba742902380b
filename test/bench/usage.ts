import { constants, type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';

/** The resource usage of a process. */
export interface Usage {
  /** The CPU time of all its threads, in microseconds. */
  readonly cpuUs: number;
  readonly rssBytes: number;
  /** Live objects, and the buffers outside the heap. */
  readonly heapBytes: number;
  readonly bufferBytes: number;
  /** The longest pause of a full garbage collection. */
  readonly longestMajorMs: number;
}

/** Observes the garbage collector of this process. */
export class UsageProbe {
  private longestMajorMs = 0;

  constructor() {
    const observer = new PerformanceObserver((list) => {
      for (const entry of list.getEntries()) {
        const { duration, detail } = entry as PerformanceEntry & { readonly detail: unknown };
        if ((detail as { kind: number }).kind === constants.NODE_PERFORMANCE_GC_MAJOR)
          this.longestMajorMs = Math.max(this.longestMajorMs, duration);
      }
    });
    observer.observe({ entryTypes: ['gc'] });
  }

  /** The current usage; with `collect`, after a garbage collection (needs `--expose-gc`). */
  read({ collect }: { readonly collect: boolean }): Usage {
    if (collect) for (let round = 0; round < 3; round++) globalThis.gc?.();
    const { user, system } = process.cpuUsage();
    const { rss, heapUsed, external } = process.memoryUsage();
    return {
      cpuUs: user + system,
      rssBytes: rss,
      heapBytes: heapUsed,
      bufferBytes: external,
      longestMajorMs: this.longestMajorMs,
    };
  }

  /** Forgets the recorded pauses. */
  reset(): void {
    this.longestMajorMs = 0;
  }
}
