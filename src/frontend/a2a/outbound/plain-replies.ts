import type { Message } from '@a2a-js/sdk';
import { Part, TaskState } from '@a2a-js/sdk';
import type { TaskContext } from '../../../client/index.ts';
import { BytesResult, JsonResult } from '../../../client/payload.ts';
import { isTerminal } from '../mapping/messages.ts';
import type { ArtifactChange, ArtifactTracker } from './artifact-tracker.ts';
import type { Replies, StatusUpdate } from './replies.ts';
import { emitIfFits, halvesOf } from './replies.ts';

/** Replies to a task whose caller does not know A2A, with text, JSON and bytes. */
export class PlainReplies implements Replies {
  readonly #context: Pick<TaskContext, 'emit' | 'progress'>;
  /** The artifact whose text is the last chunk, unless that text ends its line. */
  #openLine: string | undefined;
  /** Some servers give their answer only in a status message, before they complete the task. */
  #lastMessage: Message | undefined;

  constructor(context: Pick<TaskContext, 'emit' | 'progress'>) {
    this.#context = context;
  }

  async artifact({ update, newParts }: ArtifactChange): Promise<boolean> {
    const { artifactId } = update.artifact;
    for (const value of newParts.map(valueOf)) {
      if (value === '') continue;
      const isText = typeof value === 'string';
      const needsNewLine = isText && this.#openLine !== undefined && this.#openLine !== artifactId;
      await this.#emit(needsNewLine ? `\n${value}` : value);
      this.#openLine = isText && !value.endsWith('\n') ? artifactId : undefined;
    }
    return true;
  }

  status({ status: { state, message } }: StatusUpdate): Promise<void> {
    if (message && !isTerminal(state)) {
      this.#lastMessage = message;
      this.#context.progress(0, textIn(message).slice(0, MAX_PROGRESS_CHARS).toWellFormed());
    }
    return Promise.resolve();
  }

  question({ status: { state, message } }: StatusUpdate): unknown {
    const needed = state === TaskState.TASK_STATE_AUTH_REQUIRED ? 'authorization' : 'input';
    return message?.parts.length ? joined([message.parts]) : `The agent needs ${needed}.`;
  }

  result(end: StatusUpdate | Message, tracker: ArtifactTracker): unknown {
    const artifacts = tracker.all().map(({ parts }) => parts);
    const message = 'status' in end ? (end.status.message ?? this.#lastMessage) : end;
    const groups = 'status' in end && artifacts.flat().length > 0 ? artifacts : [message?.parts ?? []];
    const value = joined(groups);
    if (value instanceof Uint8Array)
      return new BytesResult(value, groups.flat().find(({ mediaType }) => mediaType)?.mediaType ?? '');
    return typeof value === 'string' ? value : new JsonResult(value);
  }

  /** JSON that is too large for a chunk is passed on as text. */
  async #emit(value: unknown): Promise<void> {
    if (await emitIfFits(this.#context, value)) return;
    const pieces =
      value instanceof Uint8Array
        ? [value.subarray(0, value.length >> 1), value.subarray(value.length >> 1)]
        : halvesOf(typeof value === 'string' ? value : JSON.stringify(value));
    for (const piece of pieces) await this.#emit(piece);
  }
}

const MAX_PROGRESS_CHARS = 1_000;

/** The text parts of a message, joined. */
export function textIn(message: Message | undefined): string {
  return (message?.parts ?? [])
    .map(({ content }) => (content?.$case === 'text' ? content.value : ''))
    .join('');
}

/** One value for the parts of several artifacts. Parts that have no common form become `{ parts }`, as in A2A. */
function joined(groups: readonly (readonly Part[])[]): unknown {
  const parts = groups.flat().filter((part) => valueOf(part) !== '');
  if (parts.length === 1) return valueOf(parts[0]!);
  if (!parts.every(({ content }) => content?.$case === 'text'))
    return { parts: parts.map((part) => Part.toJSON(part)) };
  const texts = groups.map((group) => group.map(valueOf).join('')).filter((text) => text !== '');
  return texts
    .map((text, index) => (index === texts.length - 1 || text.endsWith('\n') ? text : `${text}\n`))
    .join('');
}

/** A URL is passed on as text. */
function valueOf({ content }: Part): unknown {
  const value: unknown = content === undefined ? '' : content.value;
  return typeof value === 'string' ? value.toWellFormed() : value;
}
