/** How long to warm up, and how long to measure. */
export interface Span {
  readonly warmMs: number;
  readonly measureMs: number;
}

/** The tasks completed in the measured interval, and the CPU time of the load generator. */
export interface LoadResult {
  readonly tasks: number;
  readonly ms: number;
  readonly loadCpuUs: number;
  /** Start and end of the measured time, in Unix milliseconds. */
  readonly from: number;
  readonly to: number;
}

/** Counts completed tasks during an interval that follows a warm-up. */
export class Meter {
  readonly done: Promise<LoadResult>;
  /** Whether the measured time has ended. */
  over = false;
  private readonly span: Span;
  private readonly resolve: (done: LoadResult) => void;
  private startedAt = Infinity;
  private tasks = 0;
  private first: { at: number; tasks: number; cpuUs: number } | undefined;

  constructor(span: Span) {
    this.span = span;
    const { promise, resolve } = Promise.withResolvers<LoadResult>();
    this.done = promise;
    this.resolve = resolve;
  }

  /** Starts the warm-up, when everything is set up. */
  start(): void {
    this.startedAt = performance.now();
  }

  add(tasks: number): void {
    this.tasks += tasks;
    if (this.over) return;
    const now = performance.now();
    const { first, span } = this;
    if (first === undefined) {
      if (now - this.startedAt >= span.warmMs) this.first = { at: now, tasks: this.tasks, cpuUs: cpuUs() };
      return;
    }
    if (now - first.at < span.measureMs) return;
    this.over = true;
    this.resolve({
      tasks: this.tasks - first.tasks,
      ms: now - first.at,
      loadCpuUs: cpuUs() - first.cpuUs,
      from: performance.timeOrigin + first.at,
      to: performance.timeOrigin + now,
    });
  }
}

function cpuUs(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}
