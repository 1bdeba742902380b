import type { TaskName } from '../task-name.ts';
import { taskKey } from '../task-name.ts';

/** The cleanups of a task share a log record with its result, and with the cancellation of its descendants. */
export const MAX_CLEANUP_BYTES = 256 * 1024;
/** What the publication of a cleanup writes besides the task and its names, at most, in bytes. */
const OVERHEAD_BYTES = 96;

/** A task that the broker keeps with its parent, and publishes when the parent ends. The mailbox has no namespace. */
export interface Cleanup extends TaskName {
  /** The outcomes of the parent that publish the task. Empty once the task is published or erased. */
  readonly outcomes: readonly number[];
  /** A serialized `agenthub.v1.Task`. Empty once the task is published or erased. */
  readonly task: Uint8Array;
  readonly isPublished: boolean;
}

/** The cleanups of most tasks. */
export const NO_CLEANUPS: readonly Cleanup[] = [];

/** Appends the changes to the cleanups. A change replaces the cleanup with its name. */
export function withCleanups(cleanups: readonly Cleanup[], changes: readonly Cleanup[]): readonly Cleanup[] {
  return [...new Map([...cleanups, ...changes].map((cleanup) => [taskKey(cleanup), cleanup])).values()];
}

/** What stays of a published or erased cleanup, so that a later run of the handler does not register it again. */
export function withoutTask({ mailbox, id }: Cleanup, isPublished: boolean): Cleanup {
  return { mailbox, id, outcomes: [], task: new Uint8Array(0), isPublished };
}

/** How much the cleanups count against {@link MAX_CLEANUP_BYTES}. */
export function cleanupBytes(cleanups: readonly Cleanup[]): number {
  let bytes = 0;
  for (const { mailbox, id, task } of cleanups)
    bytes += OVERHEAD_BYTES + 2 * Buffer.byteLength(mailbox) + Buffer.byteLength(id) + task.length;
  return bytes;
}
