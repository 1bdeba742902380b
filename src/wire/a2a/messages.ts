import type { Artifact, Message, Part, Role } from '@a2a-js/sdk';
import { TaskState } from '@a2a-js/sdk';

/** A message with one part, and without the ids of its task and its context. */
export function messageOf(role: Role, messageId: string, part: Part): Message {
  return {
    messageId,
    taskId: '',
    contextId: '',
    role,
    parts: [part],
    metadata: undefined,
    extensions: [],
    referenceTaskIds: [],
  };
}

/** An artifact with one part. */
export function artifactOf(artifactId: string, part: Part): Artifact {
  return { artifactId, name: '', description: '', parts: [part], metadata: undefined, extensions: [] };
}

/** Whether a task never leaves the state. */
export function isTerminal(state: TaskState): boolean {
  return (
    state === TaskState.TASK_STATE_COMPLETED ||
    state === TaskState.TASK_STATE_FAILED ||
    state === TaskState.TASK_STATE_CANCELED ||
    state === TaskState.TASK_STATE_REJECTED
  );
}

/** Whether a task in the state waits for a message. */
export function isInterrupted(state: TaskState): boolean {
  return state === TaskState.TASK_STATE_INPUT_REQUIRED || state === TaskState.TASK_STATE_AUTH_REQUIRED;
}
