import { isUtf8 } from 'node:buffer';
import type {
  JsonSchema,
  OpenQuestion,
  StreamEvent,
  TaskInfo,
  TaskProgress,
  TaskRef,
  TaskResult,
} from '../../client/index.ts';
import { hasEnded } from '../../client/queries/task-query.ts';
import { stringifyJson } from '../../client/values/json.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import { shortDuration } from '../../std/duration.ts';
import { unescapeUnicode } from '../../std/json-escapes.ts';
import { eventBusContent } from '../../wire/eventbus/content.ts';
import { mediaKind } from '../../wire/native/tasks/payload-text.ts';
import { pastTime, time } from './format.ts';
import type { Fields } from './output.ts';
import { optionFields, optionsView } from '../input/task-options.ts';
import { parentFields } from '../input/task-parent.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';

/** A task, a result, a progress report, or the content of an event. */
export interface HasPayload {
  readonly payload: Uint8Array;
  readonly contentType: string;
  /** If it is true, `payload` can't be read, and `size` is set. */
  readonly uploaded?: boolean;
  readonly size?: number;
}

/** The question of a task, or of the descendant `subtask`. */
export type AnyQuestion = OpenQuestion & { readonly subtask?: TaskRef | undefined };

/** A payload as JSON: `payload` if it is text, otherwise `payloadBase64`. Of an upload, only the size. */
export function payloadView(message: HasPayload): object {
  const type = message.contentType === '' ? {} : { contentType: message.contentType };
  if (message.uploaded) return { ...type, uploaded: true, payloadBytes: message.size };
  const bytes = asBuffer(message.payload);
  const text = isUtf8(bytes) ? { payload: bytes.toString() } : { payloadBase64: bytes.toString('base64') };
  return { ...type, ...text };
}

/** Whether the broker still stores the task. Of a finished task it knows only the outcome. */
function isStored({ acceptedAtMs, erased }: TaskInfo): boolean {
  return acceptedAtMs > 0 && !erased;
}

/** The attempts of a task. Of an ended task that is no dead letter, only its result knows them. */
export function attemptsOf({ state, attempts, result }: TaskInfo): number | undefined {
  return hasEnded(state) && state !== 'dead' ? result?.attempts : attempts;
}

/** Whether to show the kept result. A dead letter's own fields already include its error. */
function hasKeptResult(info: TaskInfo): info is TaskInfo & { readonly result: TaskResult } {
  return info.result !== undefined && info.state !== 'dead' && !info.erased;
}

/** A task as JSON. Times are in ISO 8601. */
export function taskView(info: TaskInfo): object {
  const { id, state, type, requester, priority, maxAttempts, shard } = info;
  const { notBeforeMs, deadlineMs, heldSinceMs, deadAtMs, progress, task } = info;
  const acceptedAt = time(info.acceptedAtMs);
  return {
    id,
    mailbox: withoutPartition(info.mailbox),
    state,
    ...(info.erased && { erased: true }),
    ...(isStored(info) ? { type, requester, priority, attempts: attemptsOf(info), maxAttempts } : {}),
    shard,
    ...(isStored(info) ? { storedBytes: info.payloadBytes, acceptedAt } : {}),
    ...(notBeforeMs === undefined ? {} : { notBefore: time(notBeforeMs) }),
    ...(deadlineMs === undefined ? {} : { deadline: time(deadlineMs) }),
    ...optionsView(task ?? info),
    ...(info.record?.reportedCost === undefined ? {} : { reportedCost: info.record.reportedCost }),
    ...(task?.parent && { parent: task.parent }),
    ...(info.waitsFor === undefined ? {} : { waitsFor: info.waitsFor }),
    ...(info.question === undefined ? {} : { question: questionView(info.question) }),
    ...(info.subtaskQuestions.length > 0 && { subtaskQuestions: info.subtaskQuestions.map(questionView) }),
    ...(info.hold && { hold: { reason: info.hold.reason, since: time(info.hold.sinceMs) } }),
    ...(info.hasSteps && { hasSteps: true }),
    ...(info.replayWarnings.length > 0 && { replayWarnings: info.replayWarnings }),
    ...(info.repeat === undefined ? {} : { repeat: info.repeat }),
    ...(info.sessionId === '' ? {} : { session: info.sessionId }),
    ...(info.executor === '' ? {} : { executor: info.executor }),
    ...(heldSinceMs === undefined ? {} : { heldSince: time(heldSinceMs) }),
    ...(deadAtMs === undefined
      ? {}
      : { deadAt: time(deadAtMs), deadReason: info.deadReason, deadError: info.deadError }),
    ...(info.deadStack === '' ? {} : { deadStack: info.deadStack }),
    ...(progress === undefined ? {} : { progress: progressView(progress) }),
    ...(task === undefined ? {} : { headers: task.headers, contextId: task.contextId, ...payloadView(task) }),
    ...(hasKeptResult(info) ? { result: resultView(info.result) } : {}),
  };
}

/** A task as human-readable fields. */
export function taskFields(info: TaskInfo, now: number): Fields {
  const { notBeforeMs, deadlineMs, heldSinceMs, deadAtMs, progress, task } = info;
  const ago = (ms: number): string => pastTime(ms, now);
  return {
    id: info.id,
    mailbox: withoutPartition(info.mailbox),
    state: info.state,
    erased: info.erased ? 'yes' : undefined,
    type: info.type,
    requester: info.requester,
    priority: isStored(info) ? info.priority : undefined,
    attempts: isStored(info) ? attemptsText(info) : undefined,
    accepted: isStored(info) ? ago(info.acceptedAtMs) : undefined,
    'not before': notBeforeMs === undefined ? undefined : time(notBeforeMs),
    deadline: deadlineMs === undefined ? undefined : time(deadlineMs),
    repeats: info.repeat && `${info.repeat.cron} ${info.repeat.timeZone}`,
    ...optionFields(task ?? info),
    cost: info.record?.reportedCost,
    ...(task && parentFields(task)),
    executor: info.executor,
    session: info.sessionId,
    'held since': heldSinceMs === undefined ? undefined : ago(heldSinceMs),
    progress:
      progress === undefined
        ? undefined
        : `${progress.percent} % ${progress.message} (${shortDuration(now - progress.updatedAtMs)} ago)`,
    'on hold since': info.hold && ago(info.hold.sinceMs),
    asked: info.question && ago(info.question.atMs),
    question: info.question?.content && payloadText(info.question.content),
    'question number': info.question?.number,
    schema: info.question?.schema && schemaText(info.question.schema),
    answerers: info.question?.answerers?.join(', '),
    'times out': timeOf(info.question?.timeoutAtMs),
    'dead since': deadAtMs === undefined ? undefined : ago(deadAtMs),
    reason: info.deadReason,
    error: info.deadError,
    stack: info.deadStack,
    context: task?.contextId,
    headers: task === undefined ? undefined : headerText(task.headers),
    payload: task && contentOf(task),
    result: hasKeptResult(info) ? contentOf(info.result) : undefined,
  };
}

function attemptsText(info: TaskInfo): string | undefined {
  const { maxAttempts, hasSteps } = info;
  const attempts = attemptsOf(info);
  if (attempts === undefined) return undefined;
  return hasSteps
    ? `${attempts} (at most ${maxAttempts} between two finished steps)`
    : `${attempts} of ${maxAttempts}`;
}

function timeOf(ms: number | undefined): string | undefined {
  return ms === undefined ? undefined : time(ms);
}

/** The schema of an answer on one line, with all digits of its numbers. */
export function schemaText(schema: JsonSchema): string {
  return stringifyJson(schema, 'schema');
}

/** A payload with its type and size. */
export function contentOf(
  message: HasPayload,
  size = `${message.size ?? message.payload.length} bytes`,
): string {
  if (message.uploaded)
    return `${message.contentType} ${size}, uploaded; agenthub task get --raw prints it`.trimStart();
  return `${message.contentType} ${size}\n${payloadText(message)}`.trimStart();
}

function questionView(question: AnyQuestion): object {
  const { number, atMs, content, subtask, schema, timeoutAtMs, inputName, answerers } = question;
  const terms = {
    schema: schema && schemaText(schema),
    timeoutAt: timeOf(timeoutAtMs),
    inputName,
    answerers,
  };
  return { number, at: time(atMs), subtask, ...(content && payloadView(content)), ...terms };
}

/** An event of a task's stream as JSON. */
export function streamEventView(event: StreamEvent): object {
  const { number, kind } = event;
  switch (kind) {
    case 'output':
      return { number, kind, ...payloadView(event.content), step: event.step, repeated: event.repeated };
    case 'attempt':
      return { number, kind, at: time(event.atMs), attempt: event.attempt, executor: event.executor };
    case 'question':
      return {
        number,
        kind,
        ...questionView(event),
        openedNumber: event.openedNumber,
        repeated: event.repeated,
      };
    case 'subtaskQuestion':
      return { number, kind, ...questionView(event) };
    case 'input':
    case 'earlyInput':
      return {
        number,
        kind,
        at: time(event.content.atMs),
        id: event.content.id,
        name: event.name,
        answeredBy: event.content.answeredBy,
        onBehalfOf: event.content.onBehalfOf,
        timedOut: kind === 'input' ? event.timedOut : undefined,
        ...payloadView(event.content),
      };
    case 'end':
      return { number, kind, incomplete: event.incomplete, result: resultView(event.result) };
    case 'step': {
      const { id, name, key, state, error, retryAfterMs, final, cost, durationMs } = event;
      return {
        number,
        kind,
        at: time(event.atMs),
        id,
        name,
        key,
        state,
        error,
        retryAfterMs,
        final,
        cost,
        durationMs,
      };
    }
    case 'wait': {
      const { step, inputName, woken } = event;
      return { number, kind, at: time(event.atMs), until: time(event.untilMs), step, inputName, woken };
    }
    case 'subtaskQuestionClosed':
      return { number, kind, at: time(event.atMs), question: event.question };
    case 'progress':
      return { number, kind, percent: event.progress.percent, message: event.progress.message };
  }
}

/** A result as JSON. */
export function resultView(result: TaskResult, payload = payloadView(result)): object {
  const { taskId, mailbox, type, requester, outcome, executor, error, attempts, headers } = result;
  const content = !result.uploaded && eventBusContent(result.contentType, result.payload);
  return {
    id: taskId,
    mailbox,
    type,
    requester,
    outcome,
    executor,
    ...(error === '' ? {} : { error }),
    attempts,
    finishedAt: time(result.finishedAtMs),
    headers,
    ...payload,
    ...(content && { content }),
  };
}

/** A result for printing: the content of an event bus message as JSON, and any other payload as it is. */
export function readable(result: HasPayload): HasPayload {
  const content = !result.uploaded && eventBusContent(result.contentType, result.payload);
  return content
    ? { payload: Buffer.from(JSON.stringify(content)), contentType: 'application/json' }
    : result;
}

/** A protobuf message as JSON, with 64-bit integers as numbers. */
export function messageView(message: object): object {
  const fields = Object.entries(message).filter(([name]) => !name.startsWith('$'));
  return Object.fromEntries(fields.map(([name, value]) => [name, valueView(value)]));
}

function valueView(value: unknown): unknown {
  if (typeof value === 'bigint') return Number(value);
  if (Array.isArray(value)) return value.map(valueView);
  return typeof value === 'object' && value !== null ? messageView(value) : value;
}

function progressView(progress: TaskProgress): object {
  const { percent, message, executor, updatedAtMs } = progress;
  return { percent, message, executor, updatedAt: time(updatedAtMs), ...payloadView(progress) };
}

/** A human-readable payload: its text, or its size if it is binary or uploaded. */
export function payloadText(message: HasPayload): string {
  if (message.uploaded) return `(an upload of ${message.size} bytes)`;
  const bytes = asBuffer(message.payload);
  return isUtf8(bytes) ? withCharacters(bytes.toString(), message) : `(${bytes.length} bytes of binary data)`;
}

/** The text of a payload for people: JSON has characters in place of `\u` escapes, and other text is unchanged. */
export function withCharacters(text: string, { contentType }: Pick<HasPayload, 'contentType'>): string {
  return mediaKind(contentType) === 'json' ? unescapeUnicode(text) : text;
}

/** Headers on one line. */
export function headerText(headers: Readonly<Record<string, string>>): string {
  return Object.entries(headers)
    .map(([name, value]) => `${name}=${value}`)
    .join(' ');
}
