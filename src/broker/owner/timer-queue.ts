import { SlotHeap } from '../../std/collections/heap.ts';
import type { Clock, Timer } from '../../std/clock.ts';

/** What alarms go by. */
type AlarmClock = Pick<Clock, 'now' | 'after'>;

/** The longest wait of a timer, in milliseconds. Changes of the clock are noticed by then. */
const LONGEST_MS = 60_000;
/** The most alarms that ring at once. Others have their turn before the next ones do. */
const TOGETHER = 1000;

/**
 * Up to one alarm per task, with a single timer for all of them. Times are in milliseconds by `clock.now`, which may be
 * the wall clock, or a stopwatch for those that must not depend on it.
 */
export class TimerQueue {
  private readonly clock: AlarmClock;
  private readonly fire: (slots: Iterable<number>) => void;
  private readonly heap = new SlotHeap();
  private timer: Timer | undefined;
  private timerAt = -Infinity;

  /**
   * `ring` gets the slots of tasks whose time has come, once the alarms are {@link open}. It may set alarms. Those that it
   * does not take come again.
   */
  constructor(clock: AlarmClock, fire: (slots: Iterable<number>) => void) {
    this.clock = clock;
    this.fire = fire;
  }

  /** Lets alarms ring from now on. Those that are overdue ring at once. */
  open(): void {
    this.timerAt = Infinity;
    this.arm();
  }

  /** Sets the alarm of a task to a time. It replaces the former one. */
  set(slot: number, at: number): void {
    this.heap.push(slot, at);
    this.arm();
  }

  /** Sets the alarm of a task to `ms` from now. */
  after(slot: number, ms: number): void {
    this.set(slot, this.clock.now() + ms);
  }

  clear(slot: number): void {
    this.heap.remove(slot);
  }

  /** Lets no alarm ring any more. */
  close(): void {
    this.timer?.cancel();
    this.timerAt = -Infinity;
  }

  private arm(): void {
    const at = this.heap.peekKey();
    if (at >= this.timerAt) return;
    this.timer?.cancel();
    this.timerAt = at;
    const wait = Math.min(Math.max(0, at - this.clock.now()), LONGEST_MS);
    this.timer = this.clock.after(wait, () => {
      this.timerAt = Infinity;
      this.fire(this.due());
      this.arm();
    });
  }

  private *due(): Generator<number> {
    const now = this.clock.now();
    for (let left = TOGETHER; left > 0 && this.heap.peekKey() <= now; left--) yield this.heap.pop();
  }
}
