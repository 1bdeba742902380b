import { create } from '@bufbuild/protobuf';
import { timestampFromMs } from '@bufbuild/protobuf/wkt';
import { QUESTION_KEY } from '../../../wire/a2a/questions.ts';
import type { TaskView } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState as NativeState, WaitCause } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Question, StreamEvent } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { Artifact, Message, Task, TaskStatus } from '../../../wire/gen/compat/a2a_pb.ts';
import { ArtifactSchema, TaskSchema, TaskState } from '../../../wire/gen/compat/a2a_pb.ts';
import type { Body } from './parts.ts';
import { bodyOfContent, jsonOf, partsOf, textPart } from './parts.ts';
import { messageOfInput } from './stored-message.ts';
import { fromTypedJson } from './typed-json.ts';
import {
  addArtifact,
  applyUpdate,
  brokerStatus,
  cancelledStatus,
  isInterrupted,
  outlivesDelivery,
  updateOf,
} from './updates.ts';
import { inlineResult } from '../../../wire/native/tasks/payload-ref.ts';

/** The states of this service for the outcomes that are no success. */
const FAILURES: Readonly<Record<number, readonly TaskState[]>> = {
  [Outcome.FAILED]: [TaskState.FAILED, TaskState.REJECTED],
  [Outcome.EXPIRED]: [TaskState.FAILED],
  [Outcome.CANCELLED]: [TaskState.CANCELLED],
};

/** The task for a message, a native state and the events so far. */
export function foldTask(
  message: Message,
  view: Pick<TaskView, 'state' | 'acceptedAtMs'> &
    Partial<Pick<TaskView, 'waitsFor' | 'question' | 'questionNumber' | 'subtaskQuestions'>>,
  events: readonly StreamEvent[],
): Task {
  const { state, acceptedAtMs, waitsFor } = view;
  const task = submittedTask(message, Number(acceptedAtMs));
  /** The artifacts at the last question, to which a new attempt returns. */
  let kept: Artifact[] = [];
  for (const [index, { event }] of events.entries()) {
    switch (event.case) {
      case 'output':
        applyOutput(task, bodyOfContent(event.value));
        break;
      case 'attempt':
        task.artifacts = structuredClone(kept);
        task.status = brokerStatus(task, TaskState.WORKING, [], Number(event.value.atMs));
        break;
      case 'question':
        kept = structuredClone(task.artifacts);
        // An agent of this service reports its own status first. The question of a wait may replace another one.
        if (event.value.openedNumber > 0 || !isInterrupted(task.status?.state))
          task.status = questionStatus(task, event.value, index + 1);
        break;
      case 'input':
        if (event.value.timedOut)
          task.status = brokerStatus(task, TaskState.WORKING, [], Number(event.value.atMs));
        else
          addMessage(
            task,
            messageOfInput(event.value.id, bodyOfContent(event.value.content), task),
            Number(event.value.atMs),
          );
        break;
      case 'earlyInput':
        // Without a name, the input answers a question that no event has shown.
        if (event.value.name === '')
          task.history.push(messageOfInput(event.value.id, bodyOfContent(event.value.content), task));
        break;
      case 'end':
        if (event.value.result) applyEnd(task, inlineResult(event.value.result));
        return task;
      // The view has the open questions of descendants, and says whether the task sleeps.
      case 'subtaskQuestion':
      case 'subtaskQuestionClosed':
      case 'wait':
      case 'step':
      case 'stepPart':
      case 'handOver':
      case 'waitOpened':
      case 'waitEnded':
      case 'suspended':
      case 'omittedOutput':
      case undefined:
    }
  }
  const status = task.status!;
  const asked = state === NativeState.SUSPENDED ? undefined : questionOf(view);
  if (asked?.question) task.status = questionStatus(task, asked.question, asked.number);
  else if (waitsFor === WaitCause.SLEEP || waitsFor === WaitCause.SUBTASKS || waitsFor === WaitCause.HELD)
    status.state = TaskState.WORKING;
  else if (state !== NativeState.RUNNING || status.state === TaskState.SUBMITTED)
    status.state = stateFor(state, status.state);
  return task;
}

/** The question that a task shows, with its event number: its own, or else the oldest one of a descendant. */
export function questionOf({
  question,
  questionNumber,
  subtaskQuestions: [oldest] = [],
}: Partial<TaskView>): { question: Question | undefined; number: number } | undefined {
  if (questionNumber) return { question, number: questionNumber };
  return oldest && { question: oldest.question?.question, number: oldest.number };
}

function questionStatus(task: Task, { content, schema, atMs }: Question, number: number): TaskStatus {
  const status = brokerStatus(task, TaskState.INPUT_REQUIRED, partsOf(bodyOfContent(content)), Number(atMs));
  if (status.update && schema !== '')
    status.update.metadata = { 'agenthub.schema': schema, [QUESTION_KEY]: number };
  return status;
}

/** The task that a message creates. */
export function submittedTask(message: Message, atMs: number): Task {
  const { taskId: id, contextId, metadata } = message;
  const task = create(TaskSchema, { id, contextId, ...(metadata && { metadata }) });
  addMessage(task, message, atMs);
  return task;
}

/** Adds a message that the agent has yet to execute. */
export function addMessage(task: Task, message: Message, atMs: number): void {
  task.history.push(message);
  task.status = {
    $typeName: 'a2a.TaskStatus',
    state: TaskState.SUBMITTED,
    update: message,
    timestamp: timestampFromMs(Math.floor(atMs)),
  };
}

/** The end of a native task. */
export interface End extends Body {
  readonly outcome: Outcome;
  readonly error: string;
  readonly finishedAtMs: bigint | number;
}

/** Sets the final status and adds the result, in place. The outcome decides; a reported status only adds detail. */
export function applyEnd(task: Task, end: End): void {
  const { outcome, error } = end;
  const atMs = Number(end.finishedAtMs);
  const reported = fromTypedJson(TaskSchema, jsonOf(end));
  if (reported) {
    task.status = reported.status;
    for (const artifact of reported.artifacts) addArtifact(task.artifacts, artifact, false);
  } else {
    const parts = partsOf(end);
    if (parts.length > 0)
      task.artifacts.push(create(ArtifactSchema, { artifactId: 'result', name: 'result', parts }));
  }
  const states = FAILURES[outcome] ?? [TaskState.COMPLETED];
  if (task.status && states.includes(task.status.state)) return;
  task.status =
    outcome === Outcome.CANCELLED
      ? cancelledStatus(task, error, atMs)
      : brokerStatus(task, states[0]!, error === '' ? [] : [textPart(error)], atMs);
}

/** Appends a later run of the same task, in place. */
export function appendRun(task: Task, { status, history, artifacts }: Task): void {
  task.status = status;
  task.history.push(...history);
  for (const artifact of artifacts) addArtifact(task.artifacts, artifact, false);
}

/** The chunks of a native worker form one artifact, in which adjacent text is joined. */
function applyOutput(task: Task, chunk: Body): void {
  const update = updateOf(jsonOf(chunk));
  if (update) return applyUpdate(task, update);
  const parts = partsOf(chunk);
  const last = task.artifacts.find(({ artifactId }) => artifactId === 'output')?.parts.at(-1)?.part;
  const next = parts[0]?.part;
  if (last?.case === 'text' && next?.case === 'text') last.value += next.value;
  else
    addArtifact(
      task.artifacts,
      create(ArtifactSchema, { artifactId: 'output', name: 'output', parts }),
      true,
    );
}

/** The state for a native one, if the events don't end the task. */
function stateFor(state: NativeState, reported: TaskState): TaskState {
  switch (state) {
    case NativeState.QUEUED:
    case NativeState.DELAYED:
      return outlivesDelivery(reported) ? reported : TaskState.SUBMITTED;
    case NativeState.RUNNING:
      return TaskState.WORKING;
    case NativeState.SUSPENDED:
      return isInterrupted(reported) ? reported : TaskState.INPUT_REQUIRED;
    case NativeState.SUCCEEDED:
    case NativeState.DELIVERED:
    case NativeState.FINISHED:
      return TaskState.COMPLETED;
    case NativeState.CANCELLED:
      return TaskState.CANCELLED;
    default:
      return TaskState.FAILED;
  }
}
