import type { Clock } from '../../../std/clock.ts';
import { ChurnMap } from '../../../std/collections/churn-map.ts';
import type { EventPage } from '../../../wire/native/streams/event-page.ts';

/** After this long, a waiter is called although nothing has happened, in milliseconds. */
const MAX_WAIT_MS = 3000;

/** The waiters of a task that are woken together share this object, and so one page and its encoding. */
export interface SharedPage {
  page?: EventPage;
}

/** A reader that waits. One of its methods is called, once. */
export interface EventWaiter {
  /** `result` is the serialized result, if the task has just ended without being retained, or was erased. */
  wake(result: Uint8Array | undefined, shared: SharedPage): void;
  /** The owner has stopped. */
  drop(): void;
}

interface Waiting {
  readonly since: number;
  readonly waiters: EventWaiter[];
  result?: Uint8Array;
}

/** The readers that wait for the next committed event of a task. Waiting writes nothing to the log. */
export class EventWaiters {
  private readonly clock: Clock;
  private readonly bySlot = new ChurnMap<number, Waiting>();
  private due: Waiting[] = [];

  constructor(clock: Clock) {
    this.clock = clock;
  }

  add(slot: number, waiter: EventWaiter): void {
    const waiting = this.bySlot.get(slot);
    if (waiting) waiting.waiters.push(waiter);
    else this.bySlot.set(slot, { since: this.clock.elapsed(), waiters: [waiter] });
  }

  has(slot: number): boolean {
    return this.bySlot.size > 0 && this.bySlot.has(slot);
  }

  /** Keeps the result of a task whose end is being written, for the readers that wait already. */
  ending(slot: number, result: Uint8Array): void {
    const waiting = this.bySlot.get(slot);
    if (waiting) waiting.result = result;
  }

  /** Call when the task has new events, has ended or has left the shard. The next {@link run} calls its waiters. */
  changed(slot: number): void {
    if (!this.has(slot)) return;
    this.due.push(this.bySlot.get(slot)!);
    this.bySlot.delete(slot);
  }

  /** Call when a whole record has been applied. */
  run(): void {
    if (this.due.length === 0) return;
    const { due } = this;
    this.due = [];
    for (const { waiters, result } of due) {
      const shared = {};
      for (const waiter of waiters) waiter.wake(result, shared);
    }
  }

  /** Calls the waiters that have waited long enough. Call about once a second. */
  expire(): void {
    const before = this.clock.elapsed() - MAX_WAIT_MS;
    for (const [slot, { since, result }] of this.bySlot) if (since <= before && !result) this.changed(slot);
    this.run();
  }

  /** Drops all waiters. */
  stop(): void {
    for (const { waiters } of [...this.due, ...this.bySlot.values()])
      for (const waiter of waiters) waiter.drop();
    this.due = [];
    this.bySlot.clear();
  }
}
