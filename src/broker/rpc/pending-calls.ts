import type { Clock, Timer } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';

/** The polling interval of pending RPCs, in milliseconds. */
const TICK_MS = 50;

/** A pending operation that is polled until it ends. */
export interface PendingCall {
  tick(now: number): void;
}

/** Polls the pending calls with one timer. */
export class PendingCalls {
  private readonly clock: Clock;
  private readonly pending = new ChurnMap<PendingCall, true>();
  private timer: Timer | undefined;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Calls `tick` periodically until {@link unwatch}. */
  watch(pending: PendingCall): void {
    this.pending.set(pending, true);
    this.timer ??= this.clock.after(TICK_MS, () => this.tick());
  }

  unwatch(pending: PendingCall): void {
    this.pending.delete(pending);
  }

  /** Stops, without completing the pending calls. */
  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.pending.clear();
  }

  private tick(): void {
    const { clock } = this;
    this.timer = undefined;
    const now = clock.elapsed();
    for (const pending of [...this.pending.keys()]) pending.tick(now);
    if (this.pending.size > 0) this.timer ??= clock.after(TICK_MS, () => this.tick());
  }
}
