/** What the two forms of an assistant's message have in common. Pure. */
import type { StreamEvent } from '../tasks/stream-event.ts';
import type { TaskResult } from '../tasks/messages.ts';
import type { Decision } from './decision.ts';
import type { Chunk } from './parts/message.ts';

const FAILED = 'The assistant could not answer.';
/** The error of a turn whose text the broker has deleted. */
export const NOT_STORED = 'The answer is no longer stored.';
/** The error of a request that continues the answer of another chat. */
export const NO_SUCH_ANSWER = 'This chat has no such answer.';

const TEXT_TYPE = /^(text\/|application\/json)/;

/** The assistant's message. Each method returns the chunks that bring a page up to date. */
export interface Reply {
  /** Begins a response, with the message so far. The page does not get the chunks of earlier calls. */
  start(): Chunk[];
  /** Applies the next event. The page can't decide on an approval that is not for its user. */
  add(event: StreamEvent, isForUser?: boolean): Chunk[];
  /** Sets the decision on an approval. The events lack that of a sub-task; if it is unknown, the part is removed. */
  decide(question: number, decision: Decision | undefined): Chunk[];
  /** Ends a response: after the last event, or else at an open approval. */
  finish(): Chunk[];
}

/** What a user reads about a failed task, unless the back end has another text. */
export function textOfFailure({ publicError }: TaskResult): string {
  return publicError || FAILED;
}

/** The text that a page shows for a result. */
export function textOfResult(result: Pick<TaskResult, 'uploaded' | 'contentType' | 'payload'>): string {
  if (result.uploaded || !TEXT_TYPE.test(result.contentType)) return '';
  return new TextDecoder('utf-8', { ignoreBOM: true }).decode(result.payload);
}
