import type { Message } from '@a2a-js/sdk';
import type { Question, SubtaskQuestion } from '../gen/agenthub/v1/stream_pb.ts';
import type { Metadata } from './metadata.ts';
import { partOf } from './parts.ts';

/** The key in the metadata of a question that has its number. An answer may repeat it. */
export const QUESTION_KEY = 'agenthub.question';

/** The key in the metadata of an answer that names the user for whom the caller answers. */
export const ON_BEHALF_OF_KEY = 'agenthub.onBehalfOf';

/** An open question of a task, or of one of its descendants. */
export interface OpenQuestion {
  /** Its event number in the task. */
  readonly number: number;
  /** Whether the answer must be the content of a message's part, even if the task's worker speaks A2A. */
  readonly wantsPlainAnswer: boolean;
  /** If so, it is no turn of a conversation, and an answer counts only if its sender has seen it. */
  readonly hasSchema: boolean;
}

/** How the sender of a message passes the number of a question. */
export const NUMBER_ADVICE = `in the metadata of the message, as ${QUESTION_KEY}`;

/** Whether the value of {@link QUESTION_KEY} can be the number of an event. */
export function isQuestionNumber(value: unknown): value is number {
  return typeof value === 'number' && Number.isInteger(value) && value > 0 && value < 2 ** 32;
}

/** What A2A has no fields for. `undefined` for the question of a plain suspension. */
export function questionMetadata(
  number: number,
  { step, schema, timeoutAtMs, answerers }: Question,
  subtask?: SubtaskQuestion,
): Metadata | undefined {
  if (step === '' && !subtask) return undefined;
  // A schema that a data part would change stays text.
  const content =
    schema === '' ? undefined : partOf({ value: { case: 'json', value: schema }, contentType: '' }).content;
  return {
    [QUESTION_KEY]: number,
    ...(content && { 'agenthub.schema': content.value as unknown }),
    ...(timeoutAtMs > 0n && { 'agenthub.timeoutAt': new Date(Number(timeoutAtMs)).toISOString() }),
    ...(answerers.length > 0 && { 'agenthub.answerers': answerers }),
    ...(subtask && { 'agenthub.subtask': { mailbox: subtask.mailbox, id: subtask.taskId } }),
  };
}

/** The message with these members added to its metadata. */
export function withMetadata(message: Message | undefined, added: Metadata | undefined): Message | undefined {
  return message && added ? { ...message, metadata: { ...message.metadata, ...added } } : message;
}
