import type { Message, Part } from '@a2a-js/sdk';
import { TaskState } from '@a2a-js/sdk';
import type { TaskContext } from '../client/index.ts';
import { BytesResult, JsonResult } from '../client/values/payload.ts';
import { isTerminal } from '../wire/a2a/messages.ts';
import type { ArtifactChange, ArtifactTracker } from './artifact-tracker.ts';
import type { Group } from './plain-values.ts';
import {
  additionsTo,
  hasValue,
  isFile,
  isThought,
  joined,
  partsDocument,
  textIn,
  valueOf,
} from './plain-values.ts';
import type { Replies, StatusUpdate } from './replies.ts';
import { emitIfFits, halvesOf } from './replies.ts';

/** Replies to a task whose caller does not know A2A, with text, JSON and bytes. */
export class PlainReplies implements Replies {
  readonly #context: Pick<TaskContext, 'emit' | 'progress'>;
  /** Whether the last chunk is text that does not end its line. */
  #isLineOpen = false;
  /** The artifact of the last chunk, unless that artifact has been replaced since. */
  #lastArtifactId: string | undefined;
  /** Some servers give their answer only in a status message, before they complete the task. */
  #lastMessage: Message | undefined;

  constructor(context: Pick<TaskContext, 'emit' | 'progress'>) {
    this.#context = context;
  }

  accepts(part: Part): boolean {
    return !isThought(part);
  }

  /** Output can't be taken back, so the content that replaces an artifact begins a new line, like another artifact. */
  async artifact({ update, newParts, replaces }: ArtifactChange): Promise<boolean> {
    const { artifactId } = update.artifact;
    if (replaces && artifactId === this.#lastArtifactId) this.#lastArtifactId = undefined;
    if (!newParts.some(hasValue)) return true;
    await this.#emitParts(newParts, artifactId === this.#lastArtifactId);
    this.#lastArtifactId = artifactId;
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

  /**
   * A final message joins the result if it comes with a file, which it usually explains. Beside text or data it is only
   * output, because callers parse those, and the message is often just "Done".
   */
  async result(end: StatusUpdate | Message, tracker: ArtifactTracker): Promise<unknown> {
    const artifacts = tracker.all().map(({ parts }) => parts);
    const message = 'status' in end ? end.status.message : end;
    if (!artifacts.flat().some(hasValue)) return resultOf([(message ?? this.#lastMessage)?.parts ?? []]);
    const added = additionsTo(artifacts, message?.parts ?? []);
    await this.#emitParts(added, false);
    if (!artifacts.flat().some(isFile)) return resultOf('status' in end ? artifacts : [end.parts]);
    return added.length === 0 ? resultOf(artifacts) : new JsonResult(partsDocument([...artifacts, added]));
  }

  async #emitParts(parts: Group, continuesLine: boolean): Promise<void> {
    let needsNewLine = this.#isLineOpen && !continuesLine;
    for (const value of parts.filter(hasValue).map(valueOf)) {
      const isText = typeof value === 'string';
      await this.#emit(isText && needsNewLine ? `\n${value}` : value);
      this.#isLineOpen = isText && !value.endsWith('\n');
      needsNewLine = false;
    }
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

function resultOf(groups: readonly Group[]): unknown {
  const value = joined(groups);
  if (value instanceof Uint8Array)
    return new BytesResult(value, groups.flat().find(({ mediaType }) => mediaType)?.mediaType ?? '');
  return typeof value === 'string' ? value : new JsonResult(value);
}
