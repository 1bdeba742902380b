import type { TaskTable } from '../../../core/shard/task-table.ts';
import { Kind, NONE, State } from '../../../core/shard/task-table.ts';
import { grown } from '../../../std/collections/typed-array.ts';
import type { Assert } from '../base/assert.ts';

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

/** Whether a transition may begin for a task with this committed state and this pending transition. */
export function mayBegin(next: number, pending: number, state: number): boolean {
  const isIdle = pending === PendingTransition.none;
  const isLeased = pending === PendingTransition.leasing || (isIdle && state === State.leased);
  switch (next) {
    case PendingTransition.leasing:
      return isIdle ? state === State.queued : pending === PendingTransition.lost;
    case PendingTransition.lost:
      return isLeased;
    case PendingTransition.requeuing:
      return isIdle || isLeased;
    case PendingTransition.ending:
      return pending < PendingTransition.ending;
    default:
      return isIdle && !isLeased;
  }
}

/** Columns beside the task table, for state that only the serving owner needs. */
export class Uncommitted {
  /** Id of the attachment that holds the task, or `NONE`. */
  holder = new Uint32Array(0);
  /** When the task was delivered, in Unix milliseconds; 0 once the end of that delivery is committed. */
  deliveredAt = new Float64Array(0);
  private transitions = new Uint8Array(0);
  private readonly tasks: TaskTable;
  private readonly assert: Assert;

  constructor(tasks: TaskTable, assert: Assert) {
    this.tasks = tasks;
    this.assert = assert;
  }

  /** The {@link PendingTransition} of each slot. */
  get transition(): Readonly<Uint8Array> {
    return this.transitions;
  }

  /** Begins a transition. Returns false if the task's state does not allow that, which stops the owner. */
  begin(slot: number, next: number): boolean {
    const pending = this.transitions[slot]!;
    const state = this.tasks.state[slot]!;
    this.transitions[slot] = next;
    if (mayBegin(next, pending, state)) return true;
    // A broadcast is ending from its first slice on.
    if (next === pending && this.tasks.kind[slot] === Kind.broadcast) return true;
    return this.assert(false, slot, `transition ${next} follows transition ${pending} in state ${state}`);
  }

  /** Call when a lease is committed. A later transition may be pending already. */
  leased(slot: number): void {
    if (this.transitions[slot] === PendingTransition.leasing) this.transitions[slot] = PendingTransition.none;
  }

  /** Grows the columns to the capacity of the table. */
  ensureCapacity(capacity: number): void {
    const from = this.transitions.length;
    if (capacity <= from) return;
    this.transitions = grown(this.transitions, capacity);
    this.holder = grown(this.holder, capacity);
    this.holder.fill(NONE, from);
    this.deliveredAt = grown(this.deliveredAt, capacity);
  }

  /** Whether the slot has a pending transition or a holder. */
  has(slot: number): boolean {
    return this.transitions[slot] !== PendingTransition.none || this.holder[slot] !== NONE;
  }

  /** Clears the pending transition and the delivery. */
  clear(slot: number): void {
    this.transitions[slot] = PendingTransition.none;
    this.holder[slot] = NONE;
    this.deliveredAt[slot] = 0;
  }
}
