import type { Delivery } from '../connection/delivery.ts';

/** The handlers of one worker that have given up their slots in its concurrency, to wait for sub-tasks. */
export class WaitingHandlers {
  private readonly assignSlots: () => void;
  private readonly waiting = new Set<Delivery>();
  /** Those that can continue as soon as they have a slot, oldest first. */
  private readonly ready = new Map<Delivery, () => void>();
  /** Those that have got a slot again, and still hold it. */
  private readonly resumed = new Set<Delivery>();

  /** @param assignSlots gives the worker's free slots to ready handlers, and then to new tasks */
  constructor(assignSlots: () => void) {
    this.assignSlots = assignSlots;
  }

  get count(): number {
    return this.waiting.size;
  }

  /** Whether a handler holds a slot that the broker may have counted as free when it delivered a task. */
  get hasResumed(): boolean {
    return this.resumed.size > 0;
  }

  has(delivery: Delivery): boolean {
    return this.waiting.has(delivery);
  }

  /** Frees the slot of a handler, or withdraws its request for one. */
  add(delivery: Delivery): void {
    this.waiting.add(delivery);
    this.ready.delete(delivery);
    this.resumed.delete(delivery);
    // The next handler must not start inside the call of this one.
    void Promise.resolve().then(this.assignSlots);
  }

  /** Calls `resume` when the handler has a slot again. */
  requestSlot(delivery: Delivery, resume: () => void): void {
    this.ready.set(delivery, resume);
    this.assignSlots();
  }

  /** Gives a slot to the handler that has been ready the longest. Returns false if none is ready. */
  resumeNext(): boolean {
    if (this.ready.size === 0) return false;
    const [delivery, resume] = this.ready.entries().next().value!;
    this.remove(delivery);
    this.resumed.add(delivery);
    resume();
    return true;
  }

  /** Removes a handler. Unless it has ended, it counts against the concurrency again, even if no slot is free. */
  remove(delivery: Delivery): void {
    if (this.waiting.size > 0 && this.waiting.delete(delivery)) this.ready.delete(delivery);
    if (this.hasResumed) this.resumed.delete(delivery);
  }
}
