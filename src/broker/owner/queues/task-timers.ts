import type { ShardState } from '../../../core/shard/state.ts';
import { Flag, Kind } from '../../../core/shard/task-table.ts';
import type { Clock } from '../../../std/clock.ts';
import { timeoutOf } from '../base/open-wait.ts';
import { TimerQueue } from './timer-queue.ts';
import { fieldsOf } from '../base/task-fields.ts';

/** The timers of a shard's tasks: when a task is due, expires, or exceeds its run-time limit. */
export class TaskTimers {
  private readonly state: ShardState;
  private readonly clock: Clock;
  /** Timers on the wall clock. */
  private readonly wallClock: TimerQueue;
  /** Timers on the monotonic clock. */
  private readonly monotonic: TimerQueue;

  /** `fire` gets the slots of tasks whose timers have expired, after {@link open}. */
  constructor(state: ShardState, clock: Clock, fire: (slots: Iterable<number>) => void) {
    this.state = state;
    this.clock = clock;
    this.wallClock = new TimerQueue(clock, fire);
    this.monotonic = new TimerQueue(
      { now: () => clock.elapsed(), after: (ms, run) => clock.after(ms, run) },
      fire,
    );
  }

  /** Starts firing. */
  open(): void {
    this.wallClock.open();
    this.monotonic.open();
  }

  /** Stops firing for good. */
  close(): void {
    this.wallClock.close();
    this.monotonic.close();
  }

  /** Sets a timer for `ms` from now, on the monotonic clock. */
  after(slot: number, ms: number): void {
    this.monotonic.after(slot, ms);
  }

  /** Sets a timer for the task's deadline or the timeout of its question, if it has one. */
  expiry(slot: number): void {
    const { flags, deadline } = this.state.tasks;
    const at = Math.min(
      flags[slot]! & Flag.deadline ? deadline[slot]! : Infinity,
      timeoutOf(this.state, slot),
    );
    if (at < Infinity) this.wallClock.set(slot, at);
  }

  /** Sets a timer for when a queued task is due or expires. `since` is when its back-off was written, or later. */
  due(slot: number, since = this.clock.now()): void {
    const { flags, deadline, notBefore, deliveries, kind } = this.state.tasks;
    const due = notBefore[slot]!;
    this.wallClock.set(slot, flags[slot]! & Flag.deadline ? Math.min(due, deadline[slot]!) : due);
    // If the clock is set back, an absolute time comes later, but a delay or back-off must end as planned.
    if (deliveries[slot]! > 0 || kind[slot] === Kind.schedule) return this.after(slot, due - since);
    const { delayMs } = fieldsOf(this.state, slot);
    if (delayMs > 0) this.after(slot, Math.min(due - this.clock.now(), delayMs));
  }

  /** Cancels the task's timers. */
  clear(slot: number): void {
    this.wallClock.clear(slot);
    this.monotonic.clear(slot);
  }

  /** Whether anything is left that {@link clear} removes. */
  has(slot: number): boolean {
    return this.wallClock.has(slot) || this.monotonic.has(slot);
  }
}
