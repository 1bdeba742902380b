import type { JsonObject } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { timestampFromMs } from '@bufbuild/protobuf/wkt';
import type { Artifact, Part, Task, TaskStatus } from '../../../wire/gen/compat/a2a_pb.ts';
import { MessageSchema, Role, TaskState, TaskStatusSchema } from '../../../wire/gen/compat/a2a_pb.ts';
import type { AgentEvent } from '../../../wire/gen/compat/agenthub_pb.ts';
import {
  TaskArtifactUpdateEventSchema,
  TaskStatusUpdateEventSchema,
} from '../../../wire/gen/compat/agenthub_pb.ts';
import { textPart } from './parts.ts';
import { fromTypedJson, typedJson } from './typed-json.ts';

/** What an agent reports about a task that it executes. */
export type Update = Extract<AgentEvent['payload'], { case: 'statusUpdate' | 'artifactUpdate' | 'message' }>;

/** Applies an update to a task, in place. The update stays unchanged. */
export function applyUpdate(task: Task, update: Update): void {
  switch (update.case) {
    case 'statusUpdate':
      task.status = update.value.status ?? task.status;
      return;
    case 'artifactUpdate':
      if (update.value.artifact) addArtifact(task.artifacts, update.value.artifact, update.value.append);
      return;
    case 'message':
      task.history.push(update.value);
      if (task.status) task.status = { ...task.status, update: update.value };
  }
}

/** Adds an artifact. One with the same id is replaced, or with `append` gets the parts. */
export function addArtifact(artifacts: Artifact[], artifact: Artifact, append: boolean): void {
  const index = artifacts.findIndex(({ artifactId }) => artifactId === artifact.artifactId);
  const known = artifacts[index];
  if (known && append) for (const part of artifact.parts) known.parts.push(part);
  else artifacts[known ? index : artifacts.length] = { ...artifact, parts: [...artifact.parts] };
}

/** An update as a chunk of the task's output. @throws HubError `invalid` if JSON can't express it. */
export function chunkOf(update: Update): JsonObject {
  switch (update.case) {
    case 'statusUpdate':
      return typedJson(TaskStatusUpdateEventSchema, update.value);
    case 'artifactUpdate':
      return typedJson(TaskArtifactUpdateEventSchema, update.value);
    case 'message':
      return typedJson(MessageSchema, update.value);
  }
}

/** The inverse of {@link chunkOf}; `undefined` for the output of a native worker. */
export function updateOf(chunk: unknown): Update | undefined {
  const status = fromTypedJson(TaskStatusUpdateEventSchema, chunk);
  if (status) return { case: 'statusUpdate', value: status };
  const artifact = fromTypedJson(TaskArtifactUpdateEventSchema, chunk);
  if (artifact) return { case: 'artifactUpdate', value: artifact };
  const message = fromTypedJson(MessageSchema, chunk);
  return message && { case: 'message', value: message };
}

/** Whether a task in this state has ended. */
export function isTerminal(state: TaskState | undefined): boolean {
  return (
    state === TaskState.COMPLETED ||
    state === TaskState.FAILED ||
    state === TaskState.CANCELLED ||
    state === TaskState.REJECTED
  );
}

/** Whether a task in this state waits for its requester. */
export function isInterrupted(state: TaskState | undefined): boolean {
  return state === TaskState.INPUT_REQUIRED || state === TaskState.AUTH_REQUIRED;
}

/** Whether a reported state stands if its task returns to the mailbox. A failure does not, so that it can be replayed. */
export function outlivesDelivery(state: TaskState | undefined): boolean {
  return state === TaskState.COMPLETED || state === TaskState.CANCELLED || isInterrupted(state);
}

/** A status that the broker sets, with a message if there are parts. */
export function brokerStatus(
  { id, contextId }: Pick<Task, 'id' | 'contextId'>,
  state: TaskState,
  content: Part[],
  atMs: number,
): TaskStatus {
  const messageId = `${state === TaskState.CANCELLED ? 'cancel' : 'status'}_${id}_${Math.floor(atMs / 1000)}`;
  const update = { messageId, taskId: id, contextId, role: Role.AGENT, content };
  return create(TaskStatusSchema, {
    state,
    timestamp: timestampFromMs(Math.floor(atMs)),
    ...(content.length > 0 && { update }),
  });
}

/** The status of a cancelled task. */
export function cancelledStatus(
  task: Pick<Task, 'id' | 'contextId'>,
  reason: string,
  atMs: number,
): TaskStatus {
  return brokerStatus(task, TaskState.CANCELLED, [textPart(`Task cancelled: ${reason}`)], atMs);
}
