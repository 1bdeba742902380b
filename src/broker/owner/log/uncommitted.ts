import { NONE } from '../../../core/shard/task-table.ts';
import { grown } from '../../../std/collections/typed-array.ts';

/** The transition of a task that the owner has made but the log has not committed yet. */
export const PendingTransition = {
  none: 0,
  /** Delivered. The lease is still to be written. */
  leasing: 1,
  /** Being requeued because its worker was lost. The worker may still reclaim it. */
  lost: 2,
  /** Being requeued, suspended or resumed. */
  requeuing: 3,
  /** Completed, cancelled or dead-lettered. */
  ending: 4,
  /** Being migrated to another shard. */
  migrating: 5,
} as const;

/** Columns beside the task table, for state that only the serving owner needs. */
export class Uncommitted {
  transition = new Uint8Array(0);
  /** Id of the attachment that holds the task, or `NONE`. */
  holder = new Uint32Array(0);
  /** When the task was delivered, in Unix milliseconds; 0 once the end of that delivery is committed. */
  deliveredAt = new Float64Array(0);

  /** Grows the columns to the capacity of the table. */
  ensureCapacity(capacity: number): void {
    const from = this.transition.length;
    if (capacity <= from) return;
    this.transition = grown(this.transition, capacity);
    this.holder = grown(this.holder, capacity);
    this.holder.fill(NONE, from);
    this.deliveredAt = grown(this.deliveredAt, capacity);
  }

  /** Clears the pending transition and the delivery. */
  clear(slot: number): void {
    this.transition[slot] = PendingTransition.none;
    this.holder[slot] = NONE;
    this.deliveredAt[slot] = 0;
  }
}
