import type { Delivery } from '../connection/delivery.ts';
import type { Settler } from '../session/settler.ts';

/** Holds the mailbox of one worker, and returns the tasks that the broker has sent before it knew of the hold. */
export class MailboxHold {
  private readonly settler: Settler;
  private readonly releaseQueue: () => void;
  private unacknowledged = 0;

  /** @param releaseQueue releases the tasks that the worker has not started, in order */
  constructor(settler: Settler, releaseQueue: () => void) {
    this.settler = settler;
    this.releaseQueue = releaseQueue;
  }

  /** Whether the broker may not know of a hold yet. Tasks that arrive meanwhile must be released. */
  get isPending(): boolean {
    return this.unacknowledged > 0;
  }

  /** Releases a task, and holds its mailbox for `ms`. A worker that has lost the lease can't hold the mailbox. */
  release(delivery: Delivery, ms: number): void {
    const holds = delivery.held && ms > 0;
    this.settler.released(delivery, ms, holds);
    if (!holds) return;
    this.releaseQueue();
    this.unacknowledged++;
    void this.settler.whenAcknowledged().then(() => this.unacknowledged--);
  }
}
