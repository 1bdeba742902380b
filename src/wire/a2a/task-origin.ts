import type { Message } from '@a2a-js/sdk';
import type { GetTaskResponse } from '../gen/agenthub/v1/broker_pb.ts';
import type { Task } from '../gen/agenthub/v1/task_pb.ts';
import { A2A_MEDIA_TYPE } from './media-type.ts';
import { firstMessageOf } from './request.ts';

/** What an A2A task is before its first event. */
export interface TaskOrigin {
  readonly id: string;
  /** Never empty: a task without a conversation is its own. */
  readonly contextId: string;
  /** Whether the payload is an A2A request, so that the worker may answer in A2A. */
  readonly speaksA2a: boolean;
  /** Undefined if the payload is not stored, or is large. */
  readonly message: Message | undefined;
  /** Unix milliseconds; 0 if unknown. */
  readonly acceptedAtMs: bigint;
}

/** The origin of a task that was looked up with `includeTask` and `includeHistory`. */
export function originOf({ task: view, record }: GetTaskResponse): TaskOrigin {
  const id = view?.id ?? '';
  const task: Task | undefined = view?.task ?? record?.task;
  const isWhole = view?.task !== undefined || record?.payloadBytes === task?.payload.length;
  return {
    id,
    contextId: task?.contextId || id,
    speaksA2a: task?.contentType === A2A_MEDIA_TYPE,
    message: task && isWhole && !task.payloadRef ? firstMessageOf({ ...task, id }) : undefined,
    acceptedAtMs: view?.acceptedAtMs ?? 0n,
  };
}
