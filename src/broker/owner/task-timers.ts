import type { ShardState } from '../../core/shard/state.ts';
import { Flag, Kind } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import { TimerQueue } from './timer-queue.ts';
import { fieldsOf } from './task-fields.ts';

/** Knows when each task of a shard needs attention next: it is due, it expires, or it has run for too long. */
export class TaskTimers {
  private readonly state: ShardState;
  private readonly clock: Clock;
  /** For what is to happen at a time of day. */
  private readonly alarms: TimerQueue;
  /** For what is to happen after some time, whatever becomes of the clock. */
  private readonly timeouts: TimerQueue;

  /** `ring` gets the slots of tasks whose time has come, once the agenda is {@link open}. */
  constructor(state: ShardState, clock: Clock, ring: (slots: Iterable<number>) => void) {
    this.state = state;
    this.clock = clock;
    this.alarms = new TimerQueue(clock, ring);
    this.timeouts = new TimerQueue(
      { now: () => clock.elapsed(), after: (ms, run) => clock.after(ms, run) },
      ring,
    );
  }

  /** Rings from now on. */
  open(): void {
    this.alarms.open();
    this.timeouts.open();
  }

  /** Never rings again. */
  close(): void {
    this.alarms.close();
    this.timeouts.close();
  }

  /** Rings for the task in `ms`, whatever becomes of the clock. */
  after(slot: number, ms: number): void {
    this.timeouts.after(slot, ms);
  }

  /** Rings when the task expires, if it has a deadline. */
  expiry(slot: number): void {
    const { flags, deadline } = this.state.tasks;
    if (flags[slot]! & Flag.deadline) this.alarms.set(slot, deadline[slot]!);
  }

  /** Rings when a queued task is due, or expires. `since` is when its back-off was written, or later. */
  due(slot: number, since = this.clock.now()): void {
    const { flags, deadline, notBefore, deliveries, kind } = this.state.tasks;
    const due = notBefore[slot]!;
    this.alarms.set(slot, flags[slot]! & Flag.deadline ? Math.min(due, deadline[slot]!) : due);
    // The clock may be set back meanwhile. A time of day comes later then, but a delay or a back-off is over as planned.
    if (deliveries[slot]! > 0 || kind[slot] === Kind.schedule) return this.after(slot, due - since);
    const { delayMs } = fieldsOf(this.state, slot);
    if (delayMs > 0) this.after(slot, Math.min(due - this.clock.now(), delayMs));
  }

  /** Does not ring for the task. */
  clear(slot: number): void {
    this.alarms.clear(slot);
    this.timeouts.clear(slot);
  }
}
