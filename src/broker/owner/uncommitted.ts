import { grown, NONE } from '../../core/shard/task-table.ts';

/** What the owner has decided about a task, as long as that is not in the log. */
export const PendingTransition = {
  nothing: 0,
  /** Delivered. The lease is still to be written. */
  leasing: 1,
  /** On its way back to its mailbox, because its worker was lost. If that comes back first, it may go on. */
  lost: 2,
  /** On its way back to its mailbox. */
  returning: 3,
  /** Completed, cancelled, or given up. */
  ending: 4,
  /** On its way to another shard. */
  moving: 5,
} as const;

/** Columns beside the task table, for what only a live owner has to know. */
export class Uncommitted {
  decided = new Uint8Array(0);
  /** Id of the attachment that holds the task, or `NONE`. */
  holder = new Uint32Array(0);
  /** When the task was delivered, in Unix milliseconds. */
  deliveredAt = new Float64Array(0);

  /** Grows the columns to the capacity of the table. */
  fit(capacity: number): void {
    const from = this.decided.length;
    if (capacity <= from) return;
    this.decided = grown(this.decided, new Uint8Array(capacity));
    this.holder = grown(this.holder, new Uint32Array(capacity));
    this.holder.fill(NONE, from);
    this.deliveredAt = grown(this.deliveredAt, new Float64Array(capacity));
  }

  /** Forgets the decision and the holder. */
  clear(slot: number): void {
    this.decided[slot] = PendingTransition.nothing;
    this.holder[slot] = NONE;
  }
}
