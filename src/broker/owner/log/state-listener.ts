import type { EndedRecord } from '../../../core/shard/pending-records.ts';

/** Notifies the serving owner of the changes that each record makes. A replay has no listener. */
export interface StateListener {
  /** A new task or result has arrived in its mailbox. */
  arrived(slot: number): void;
  /** A task or result has been migrated here from another shard. */
  migratedIn(slot: number): void;
  /** A task is back in its mailbox, because it was released, resumed or redriven. */
  queued(slot: number): void;
  /** A broadcast waits to be fanned out. */
  broadcast(slot: number): void;
  /** The lease of the task is committed. */
  leased(slot: number): void;
  /** The log records that the task's busy policy was applied, so a replay skips the policy. */
  admitted(slot: number): void;
  /** The task has new events. */
  eventsAdded(slot: number): void;
  /** The ledger of the task has changed. */
  ledgerChanged(slot: number): void;
  /** The cleanups of the task have changed. */
  cleanupsChanged(slot: number): void;
  /** The task has a new failed attempt. */
  failureAdded(slot: number): void;
  /** The task waits for input. */
  suspended(slot: number): void;
  /** A retained task has ended, and its record has to be stored. */
  recordAdded(record: EndedRecord): void;
  /** The task has become a dead letter, or has been replaced by its kept result. */
  deadLettered(slot: number): void;
  /** The slot is about to be freed. */
  removing(slot: number): void;
  /** A chosen id has arrived without its task, and has this entry in `Dedup`. */
  idArrived(entry: number): void;
  /** A task with a known id has arrived. The owner must write a `drop` for it. */
  duplicate(order: number, tag: number): void;
  /** The outbox has a new message for that shard. */
  posted(destination: number): void;
  /** An owner has begun a later epoch: this one, or another. */
  epochBegan(): void;
}

/** The listener during a replay. */
export const NO_LISTENER: StateListener = {
  arrived() {},
  migratedIn() {},
  queued() {},
  broadcast() {},
  leased() {},
  admitted() {},
  eventsAdded() {},
  ledgerChanged() {},
  cleanupsChanged() {},
  failureAdded() {},
  suspended() {},
  recordAdded() {},
  deadLettered() {},
  removing() {},
  idArrived() {},
  duplicate() {},
  posted() {},
  epochBegan() {},
};
