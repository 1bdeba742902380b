import { SlotHeap } from '../../../std/collections/heap.ts';
import type { Clock, Timer } from '../../../std/clock.ts';

type TimerClock = Pick<Clock, 'now' | 'after'>;

/** The longest wait of the underlying timer, in milliseconds, which bounds the time to notice a clock change. */
const MAX_WAIT_MS = 60_000;
/** How many timers fire before the queue yields to the event loop. */
const MAX_BATCH = 1000;

/**
 * At most one timer per task, multiplexed onto a single timer. Times are in milliseconds of `clock.now`, which may be
 * the wall clock or a monotonic one.
 */
export class TimerQueue {
  private readonly clock: TimerClock;
  private readonly fire: (slots: Iterable<number>) => void;
  private readonly heap = new SlotHeap();
  private timer: Timer | undefined;
  private timerAt = -Infinity;

  /**
   * `fire` gets the slots whose timers have expired, after {@link open}. It may set timers. Slots that it does not
   * consume fire again.
   */
  constructor(clock: TimerClock, fire: (slots: Iterable<number>) => void) {
    this.clock = clock;
    this.fire = fire;
  }

  /** Starts firing. Overdue timers fire at once. */
  open(): void {
    this.timerAt = Infinity;
    this.arm();
  }

  /** Sets or replaces the timer of a task. */
  set(slot: number, at: number): void {
    this.heap.push(slot, at);
    this.arm();
  }

  /** Sets the timer of a task to `ms` from now. */
  after(slot: number, ms: number): void {
    this.set(slot, this.clock.now() + ms);
  }

  clear(slot: number): void {
    this.heap.remove(slot);
  }

  /** Whether anything is left that {@link clear} removes. */
  has(slot: number): boolean {
    return this.heap.has(slot);
  }

  /** Stops firing for good. */
  close(): void {
    this.timer?.cancel();
    this.timerAt = -Infinity;
  }

  private arm(): void {
    const at = this.heap.peekKey();
    if (at >= this.timerAt) return;
    this.timer?.cancel();
    this.timerAt = at;
    const wait = Math.min(Math.max(0, at - this.clock.now()), MAX_WAIT_MS);
    this.timer = this.clock.after(wait, () => {
      this.timerAt = Infinity;
      // The time is read first, so that every slot is also due by any time that `fire` reads.
      this.fire(this.due(this.clock.now()));
      this.arm();
    });
  }

  private *due(now: number): Generator<number> {
    for (let left = MAX_BATCH; left > 0 && this.heap.peekKey() <= now; left--) yield this.heap.pop();
  }
}
