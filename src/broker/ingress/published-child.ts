import type { ReadTaskFields } from '../../wire/native/tasks/task.ts';
import type { EntryHead } from '../../wire/records/entry.ts';

/** A valid and authorized sub-task. */
export interface PublishedChild {
  /** The serialized task, as it was published. */
  readonly task: Buffer;
  readonly fields: ReadTaskFields;
  readonly head: EntryHead;
  /** The mailbox or partition that it goes to, and the shard of that. */
  readonly partition: string;
  readonly shard: number;
  readonly room: Room;
}

/**
 * Whether a sub-task is within all limits. With `overdraft` it is not, but it may exceed them, see `Overdraft`. With
 * `none` it is only looked up in its tree. The numbers are part of an RPC.
 */
export const Room = { none: 0, enough: 1, overdraft: 2 } as const;
export type Room = (typeof Room)[keyof typeof Room];

/** `unknown` means that a sub-task has found no room, and is not in its tree. */
export type ChildStatus = 'created' | 'duplicate' | 'unknown';
