import type { DeadLetterReason } from '../../core/shard/state.ts';
import type { EndedRecord } from '../../core/shard/pending-records.ts';
import type { Extensions, TaskSnapshot } from './task-snapshot.ts';

/**
 * The first byte of an owner's record in a shard's log (subject `owner`). The format, little-endian, is `u8 'O' | u8
 * version | u8 flags | u32 tag | u32 revision | u32 counter | f64 now`, then operations, each a code and its fields;
 * see {@link OwnerOperations}.
 */
export const OWNER = 0x4f;
/** The size of the fields before the operations, in bytes. */
export const HEADER = 23;
/** The record begins an epoch, so it was appended unconditionally. */
export const EPOCH_FLAG = 1;

/** An outbox message that is being written to the log. */
export interface OutboxMessageFields {
  readonly destination: number;
  readonly number: number;
  readonly mailbox: string;
  readonly type: string;
  readonly entry: Uint8Array;
}

/** A task that compaction copies to the end of the log, with its state. */
export interface CopiedTask extends TaskSnapshot {
  readonly order: number;
  readonly tag: number;
  readonly slot: number;
  readonly mailbox: string;
  readonly type: string;
  /** The session that holds the task, or ''. */
  readonly session: string;
}

/** What the record of a retained task needs besides the task and its events. */
export interface TaskEnding {
  /** The mailbox that the publisher named. */
  readonly mailbox: string;
  readonly id: string;
  /** When its last worker received it, in Unix milliseconds; 0 if no worker holds it. */
  readonly startedAt: number;
  /**
   * A serialized `agenthub.v1.Result`. `undefined` means the one that the preceding `post` or `direct` has, because a large result
   * fits into a record only once.
   */
  readonly result: Uint8Array | undefined;
}

/**
 * The state transitions that an owner writes. A task is identified by its order and tag. The slot is the task's slot at
 * the writing owner, which saves a lookup if it is still valid.
 */
export interface OwnerOperations {
  /** `resumes`: the session that was lost with the task has reconnected, so this is not a new delivery. */
  lease(session: string, order: number, tag: number, slot: number, resumes: boolean): void;
  /** The task has ended, with an outcome of `agenthub.v1.Outcome`. */
  finish(order: number, tag: number, slot: number, outcome: number): void;
  /** The task is a duplicate: its id was already known when it arrived. */
  drop(order: number, tag: number, slot: number): void;
  /** The `marks` are `Flag.lost` and `Flag.suspect`, or 0. */
  release(
    order: number,
    tag: number,
    slot: number,
    deliveries: number,
    notBefore: number,
    counts: boolean,
    marks: number,
  ): void;
  deadLetter(
    order: number,
    tag: number,
    slot: number,
    deliveries: number,
    reason: DeadLetterReason,
    error: string,
    counts: boolean,
  ): void;
  redrive(order: number, tag: number, slot: number): void;
  /** A schedule waits until `next`. Its last run was due at `last`; both are in Unix milliseconds. */
  repeat(order: number, tag: number, slot: number, last: number, next: number): void;
  /** Creates a copy of the entry for each mailbox. The copies are the tasks 0, 1, … of this record. */
  fanout(mailboxes: readonly string[], type: string, entry: Uint8Array): void;
  copy(task: CopiedTask, entry: Uint8Array): void;
  post(message: OutboxMessageFields): void;
  /** Adds an entry to a mailbox of this shard, without the outbox. It is not checked for a duplicate. */
  direct(mailbox: string, type: string, entry: Uint8Array): void;
  forwarded(destination: number, upTo: number): void;
  /** The task was delivered through a service without acknowledgements. A result may follow. */
  expect(id: string, mailbox: string, type: string, requester: string): void;
  /** The result of a task announced with {@link expect} has arrived, and ended it with that outcome. */
  resolved(id: string, mailbox: string, outcome: number): void;
  /**
   * Part `number` of `count` of a checkpoint, counted from 0. Each part is the first operation in a record of its own,
   * see `checkpointOf`.
   */
  checkpoint(bytes: Uint8Array, number: number, count: number): void;
  /**
   * Appends events to the task's stream, replaces its writer and its saved state, and changes its ledger. A change with
   * `failures` only appends those, and one with `sealed` only seals events.
   */
  events(order: number, tag: number, slot: number, change: Extensions): void;
  /** The task waits for input. Follows its question. */
  suspend(order: number, tag: number, slot: number, deliveries: number): void;
  /** The task is queued again. Follows its input. */
  resume(order: number, tag: number, slot: number): void;
  /** Creates the pending record of a task. Precedes the operation that ends the task. */
  retain(order: number, tag: number, slot: number, ending: TaskEnding): void;
  /** A pending record that compaction copies to the end of the log. */
  copyRecord(record: EndedRecord): void;
  /** The history has the record that the log record `sequence` created. */
  archived(mailbox: string, id: string, sequence: number): void;
  /** The busy policy of the task was applied. Follows the cancellations that the policy has caused. */
  admit(order: number, tag: number, slot: number): void;
  /** The ended task whose id has this hash of four words was erased. Needs feature level 7. */
  erased(hash: Uint32Array): void;
}

/**
 * The marks of a released task are in the two highest bits of its slot. Brokers that don't know the marks treat the
 * slot as a stale hint, and find the task by its order.
 */
export const MARKS_SHIFT = 24;
/** The bits of the slot itself. */
export const SLOT_MASK = 0x3fff_ffff;
/** The highest bit of the slot marks a lease that resumes. */
export const RESUMES = 0x8000_0000;

/**
 * A `direct` operation is stored as a `post` with this number.
 */
export const DIRECT_NUMBER = 0;

/** The codes of the operations. */
export const Op = {
  lease: 1,
  finish: 2,
  drop: 3,
  release: 4,
  deadLetter: 5,
  redrive: 6,
  fanout: 7,
  copy: 8,
  post: 9,
  forwarded: 10,
  expect: 11,
  resolved: 12,
  /** A whole checkpoint. */
  checkpoint: 13,
  part: 14,
  repeat: 15,
  events: 16,
  suspend: 17,
  resume: 18,
  retain: 19,
  copyRecord: 20,
  archived: 21,
  admit: 22,
  /** A `retain` whose result is in the entry of the next `copy`. */
  retainKept: 23,
  erased: 24,
} as const;
