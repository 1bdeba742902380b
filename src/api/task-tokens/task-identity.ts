import { HubError } from '../../std/errors.ts';
import type { GetTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';

/** What distinguishes a task from an earlier or a later one with the same mailbox and id. */
export interface TaskIdentity {
  readonly requester: string;
  /** Unix milliseconds. */
  readonly acceptedAtMs: number;
}

/**
 * The identity of a task that was requested with its result and its history. `undefined` if only the outcome is still
 * known, or if the history has an earlier task than the shard.
 */
export function identityOf({ task, result, record }: GetTaskResponse): TaskIdentity | undefined {
  if (!task || task.acceptedAtMs === 0n) return undefined;
  if (record) {
    const isSameTask =
      task.state === TaskState.DEAD
        ? task.acceptedAtMs === record.acceptedAtMs
        : !result || result.finishedAtMs === record.result?.finishedAtMs;
    if (!isSameTask || task.requester !== record.result?.requester) return undefined;
  }
  // The record comes first, because the view of a kept result has the time of that result.
  return { requester: task.requester, acceptedAtMs: Number((record ?? task).acceptedAtMs) };
}

/** The error for a task without an identity. */
export function notIdentifiable({ mailbox, taskId }: { mailbox: string; taskId: string }): HubError {
  return new HubError(
    'not_found',
    `there is no task ${taskId} in ${mailbox} that is unfinished or in the history`,
  );
}
