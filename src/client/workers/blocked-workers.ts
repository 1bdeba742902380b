import type { Clock, Timer } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Logger } from '../base/logger.ts';
import { BLOCKED_CHECK_INTERVAL_MS, BLOCKED_WARNING_DELAY_MS } from '../steps/time-limits.ts';

const WARNING =
  'all slots of a worker seem to be taken by handlers that wait for hub.request(), which deadlocks if those tasks ' +
  'need this worker; use context.request(), which frees the slot while it waits';

/** A worker that {@link BlockedWorkers} observes. */
export interface ObservedWorker {
  readonly mailbox: string;
  /** For each handler with a slot, {@link BlockedWorkers.requestCount} at its start. Empty if a slot is free. */
  requestCountsIfFull(): number[];
}

/**
 * Warns, once per worker, when all its slots are taken by handlers that wait for requests of the hub.
 *
 * Tracking the caller of a request would slow down every task. So a worker counts as blocked if there is a different
 * pending request for each of its handlers, which began after that handler and at least five seconds ago.
 */
export class BlockedWorkers {
  /** The number of requests that were observed so far. */
  requestCount = 0;
  private readonly clock: Clock;
  private readonly logger: Logger;
  private readonly workers = new Set<ObservedWorker>();
  /** The start of each pending request, by its number. */
  private readonly pending = new ChurnMap<number, number>();
  private timer: Timer | undefined;

  constructor(clock: Clock, logger: Logger) {
    this.clock = clock;
    this.logger = logger;
  }

  add(worker: ObservedWorker): void {
    this.workers.add(worker);
  }

  remove(worker: ObservedWorker): void {
    this.workers.delete(worker);
  }

  /** Observes a request of the hub until it ends. */
  observe<T>(request: Promise<T>): Promise<T> {
    if (this.workers.size === 0) return request;
    const number = ++this.requestCount;
    this.pending.set(number, this.clock.elapsed());
    this.timer ??= this.clock.after(BLOCKED_WARNING_DELAY_MS, () => this.check());
    return request.finally(() => {
      this.pending.delete(number);
      if (this.pending.size > 0) return;
      this.timer?.cancel();
      this.timer = undefined;
    });
  }

  private check(): void {
    this.timer = this.clock.after(BLOCKED_CHECK_INTERVAL_MS, () => this.check());
    const limit = this.clock.elapsed() - BLOCKED_WARNING_DELAY_MS;
    let oldRequests: number[] | undefined;
    for (const worker of this.workers) {
      const counts = worker.requestCountsIfFull().sort(descending);
      if (counts.length === 0) continue;
      const numbers = (oldRequests ??= this.pendingSince(limit));
      if (!counts.every((count, index) => (numbers[index] ?? 0) > count)) continue;
      this.workers.delete(worker);
      this.logger.warn({ mailbox: worker.mailbox, concurrency: counts.length }, WARNING);
    }
  }

  /** The numbers of the requests that began by this time, newest first. */
  private pendingSince(time: number): number[] {
    return [...this.pending.keys()].filter((number) => this.pending.get(number)! <= time).sort(descending);
  }
}

function descending(a: number, b: number): number {
  return b - a;
}
