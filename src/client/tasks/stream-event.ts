import type {
  Question,
  Step,
  StreamEvent as WireEvent,
  SubtaskQuestion,
} from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { QuestionSchema, StepState } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { create } from '@bufbuild/protobuf';
import type { Progress } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { Content, Input } from '../values/content.ts';
import { parseJson } from '../values/json.ts';
import type { JsonSchema } from '../values/schema.ts';
import type { StepFailure } from './failures.ts';
import type { Downloader } from './messages.ts';
import { TaskProgress, TaskResult } from './messages.ts';
import { withReadablePayload } from './event-json.ts';

/**
 * An event of a task. The events of a task are numbered from 1, and every reader gets the same numbers. Later releases
 * may add kinds, so ignore those that you don't know.
 */
export type StreamEvent =
  | OutputEvent
  | AttemptEvent
  | QuestionEvent
  | InputEvent
  | EndEvent
  | StepEvent
  | WaitEvent
  | EarlyInputEvent
  | SubtaskQuestionEvent
  | SubtaskQuestionClosedEvent
  | ProgressEvent;

/** A chunk of output. */
export interface OutputEvent {
  readonly kind: 'output';
  readonly number: number;
  readonly content: Content;
  /** The id of the innermost step that has emitted the chunk, if any. */
  readonly step?: string | undefined;
  /** Set if an earlier attempt has emitted the chunk and finished its step. */
  readonly repeated?: boolean | undefined;
}

/**
 * Precedes the first output or question of an attempt. Discard the output since the last question or, if there was no
 * question, all output.
 */
export interface AttemptEvent {
  readonly kind: 'attempt';
  readonly number: number;
  /** From 1. */
  readonly attempt: number;
  /** The agent that works on the task. */
  readonly executor: string;
  /** Unix milliseconds. */
  readonly atMs: number;
}

/** What a question says about its answer. */
export interface QuestionTerms {
  /** The schema that the answer must match, if any. */
  readonly schema?: JsonSchema | undefined;
  /** Who may answer, if the question restricts that. */
  readonly answerers?: readonly string[] | undefined;
  /** Unix milliseconds at which the question times out, if ever. */
  readonly timeoutAtMs?: number | undefined;
  /** Set if the handler waits for an input with this name. */
  readonly inputName?: string | undefined;
}

/** The task is suspended until it gets an input. */
export interface QuestionEvent extends QuestionTerms {
  readonly kind: 'question';
  readonly number: number;
  readonly content: Content;
  /** Unix milliseconds. */
  readonly atMs: number;
  /** Set if an earlier event has shown this question, which is still open. */
  readonly repeated?: boolean | undefined;
  /** The same in all events that show this question. An answer may name it instead of `number`. */
  readonly openedNumber?: number | undefined;
  /** The descendant that asks, if `onQuestion` gets the question of one. */
  readonly subtask?: { readonly mailbox: string; readonly id: string } | undefined;
}

/** The answer to the last question. */
export interface InputEvent {
  readonly kind: 'input';
  readonly number: number;
  readonly content: Input;
  /** Set if the question has timed out. The content is then the JSON value `null`. */
  readonly timedOut?: boolean | undefined;
  /** The name that the sender has given the input, if any. */
  readonly name?: string | undefined;
}

/** An input with a name, for which the handler does not wait yet. */
export interface EarlyInputEvent {
  readonly kind: 'earlyInput';
  readonly number: number;
  readonly content: Input;
  readonly name: string;
}

/** A step has ended. `Hub.steps` has its result. */
export interface StepEvent {
  readonly kind: 'step';
  readonly number: number;
  readonly id: string;
  /** As the handler has given them. The key is '' if there is none. */
  readonly name: string;
  readonly key: string;
  /**
   * `discarded` follows `failed` if the error has ended an attempt, so that the step runs again. Without a name, it follows
   * a question whose timeout has failed the task.
   */
  readonly state: 'succeeded' | 'failed' | 'discarded';
  readonly error: StepFailure | undefined;
  /** Set if the step has failed, and is tried again after so many milliseconds. */
  readonly retryAfterMs?: number | undefined;
  /** Set if the step has failed in the last try of its `retry`. */
  readonly final?: boolean | undefined;
  /** Includes the cost of inner steps. */
  readonly cost: number | undefined;
  readonly durationMs: number;
  /** Unix milliseconds at which the step has ended. */
  readonly atMs: number;
}

/** The handler sleeps, or takes an early input. A later event with the same `step` replaces this one. */
export interface WaitEvent {
  readonly kind: 'wait';
  readonly number: number;
  /** The id of the wait. */
  readonly step: string;
  /** Unix milliseconds at which the wait has begun, and at which it ends. */
  readonly atMs: number;
  readonly untilMs: number;
  /** The name of the early input; undefined for a sleep. */
  readonly inputName: string | undefined;
  /** Whether `Hub.wake` has ended the sleep. */
  readonly woken: boolean;
}

/** A descendant of this task is suspended. Answer this task, with the number of this event as `question`. */
export interface SubtaskQuestionEvent extends Omit<QuestionEvent, 'kind'> {
  readonly kind: 'subtaskQuestion';
  /** The descendant. */
  readonly subtask: { readonly mailbox: string; readonly id: string };
}

/** The question of a descendant was answered or has timed out, or the descendant has ended. */
export interface SubtaskQuestionClosedEvent {
  readonly kind: 'subtaskQuestionClosed';
  readonly number: number;
  /** The number of the `subtaskQuestion` event. */
  readonly question: number;
  /** Unix milliseconds. */
  readonly atMs: number;
}

/** The latest report of `job.progress`, with the option `progress`. It is not stored, so a reader may miss reports. */
export interface ProgressEvent {
  readonly kind: 'progress';
  /** A report has no number of its own. This is the reader's cursor: the number of the event before it, or 0. */
  readonly number: number;
  readonly progress: TaskProgress;
}

/** The last event. */
export interface EndEvent {
  readonly kind: 'end';
  readonly number: number;
  /** Check its `outcome`: the stream of a task that has failed ends like any other. */
  readonly result: TaskResult;
  /** Whether the payload of the result, or events before this one, are missing because the broker does not store them. */
  readonly incomplete: boolean;
}

const STEP_STATES: Partial<Record<StepState, StepEvent['state']>> = {
  [StepState.SUCCEEDED]: 'succeeded',
  [StepState.FAILED]: 'failed',
  [StepState.DISCARDED]: 'discarded',
};

/** Converts an event; undefined if its kind is unknown, or only a worker needs it. */
export function streamEventOf(
  { event }: WireEvent,
  number: number,
  downloader: Downloader,
): StreamEvent | undefined {
  switch (event.case) {
    case 'output': {
      const { step, repeated } = event.value;
      const output = { kind: 'output', number, content: new Content(event.value) } as const;
      return step === '' ? output : { ...output, step, repeated: repeated || undefined };
    }
    case 'attempt': {
      const { attempt, executor, atMs } = event.value;
      return { kind: 'attempt', number, attempt, executor, atMs: Number(atMs) };
    }
    case 'question':
      return questionEventOf(event.value, number);
    case 'input': {
      const { timedOut, name } = event.value;
      const content = new Input(event.value);
      return { kind: 'input', number, content, timedOut: timedOut || undefined, name: name || undefined };
    }
    case 'earlyInput':
      return { kind: 'earlyInput', number, content: new Input(event.value), name: event.value.name };
    case 'step':
      return event.value.subtask ? undefined : stepEventOf(event.value, number);
    case 'wait': {
      const { step, atMs, untilMs, inputName, woken } = event.value;
      const times = { atMs: Number(atMs), untilMs: Number(untilMs) };
      return { kind: 'wait', number, step, ...times, inputName: inputName || undefined, woken };
    }
    case 'subtaskQuestion':
      return subtaskQuestionOf(event.value, number);
    case 'subtaskQuestionClosed':
      return { kind: event.case, number, question: event.value.number, atMs: Number(event.value.atMs) };
    case 'end': {
      const { result = create(ResultSchema), incomplete } = event.value;
      const end: EndEvent = { kind: 'end', number, result: new TaskResult(result, downloader), incomplete };
      return withReadablePayload(end, 'result');
    }
    default:
      return undefined;
  }
}

/** Converts a progress report that follows the event with this number. */
export function progressEventOf(progress: Progress, number: number): ProgressEvent {
  const event: ProgressEvent = { kind: 'progress', number, progress: new TaskProgress(progress) };
  return withReadablePayload(event, 'progress');
}

/** Converts what a question says about its answer. */
export function termsOf({ schema, timeoutAtMs, inputName, answerers }: Question): QuestionTerms {
  return {
    schema: schema === '' ? undefined : (parseJson(schema) as JsonSchema),
    ...(answerers.length > 0 && { answerers }),
    timeoutAtMs: Number(timeoutAtMs) || undefined,
    inputName: inputName || undefined,
  };
}

/** Converts the question of a descendant, which has this event number at the root. */
export function subtaskQuestionOf(
  { mailbox, taskId, question = create(QuestionSchema) }: SubtaskQuestion,
  number: number,
): SubtaskQuestionEvent {
  // The other numbers of the question are those of the descendant's events.
  const asked = questionEventOf({ ...question, openedNumber: 0, repeated: false }, number);
  return { ...asked, kind: 'subtaskQuestion', subtask: { mailbox, id: taskId } };
}

/** Converts the error of a step. */
export function stepFailureIn({
  error,
}: {
  readonly error?: StepFailure | undefined;
}): StepFailure | undefined {
  return error && { type: error.type, message: error.message, permanent: error.permanent };
}

/** Converts a question, which has this event number. */
export function questionEventOf(question: Question, number: number): QuestionEvent {
  const { content, atMs } = question;
  return {
    kind: 'question',
    number,
    content: new Content(content),
    atMs: Number(atMs),
    ...termsOf(question),
    ...(question.repeated && { repeated: true }),
    ...(question.openedNumber > 0 && { openedNumber: question.openedNumber }),
  };
}

function stepEventOf(step: Step, number: number): StepEvent | undefined {
  const { id, name, key, cost, durationMs, atMs, retryAfterMs } = step;
  const state = STEP_STATES[step.state];
  const error = stepFailureIn(step);
  const retry = {
    ...(retryAfterMs !== undefined && { retryAfterMs }),
    ...(step.error?.final && { final: true }),
  };
  return (
    state && {
      kind: 'step',
      number,
      id,
      name,
      key,
      state,
      error,
      ...retry,
      cost,
      durationMs,
      atMs: Number(atMs),
    }
  );
}
