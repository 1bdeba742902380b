import type { Message, Part, TaskStatusUpdateEvent, TaskStatus } from '@a2a-js/sdk';
import type { TaskContext } from '../client/index.ts';
import { HubError } from '../std/errors.ts';
import type { ArtifactChange, ArtifactTracker } from './artifact-tracker.ts';

/** A status of the server's task, without the server's ids. */
export interface StatusUpdate extends Pick<TaskStatusUpdateEvent, 'metadata'> {
  readonly status: TaskStatus;
}

/** Passes on what the server says, in the form that the caller of a task understands. */
export interface Replies {
  /** Whether the caller gets a part. The other methods are given only such parts. */
  accepts(part: Part): boolean;
  /** Emits a change. Resolves with false if the artifact is too large for chunks, and must wait for the result. */
  artifact(change: ArtifactChange): Promise<boolean>;
  /** Reports a status of a task that is working, or that has ended without success. */
  status(update: StatusUpdate): Promise<void>;
  /** The question for an interrupted task. */
  question(update: StatusUpdate): unknown;
  /** The result of a task that is completed, or that the server has answered with a bare message. */
  result(end: StatusUpdate | Message, artifacts: ArtifactTracker): Promise<unknown>;
}

/** Emits a chunk. Resolves with false if the chunk is larger than the broker accepts. */
export async function emitIfFits({ emit }: Pick<TaskContext, 'emit'>, chunk: unknown): Promise<boolean> {
  try {
    await emit(chunk);
    return true;
  } catch (error) {
    if (error instanceof HubError && error.code === 'invalid' && error.limit !== undefined) return false;
    throw error;
  }
}

/** Splits a text of at least three UTF-16 units near its middle, but not within a character. */
export function halvesOf(text: string): [string, string] {
  const middle = text.length >> 1;
  const at = text.codePointAt(middle - 1)! > 0xffff ? middle + 1 : middle;
  return [text.slice(0, at), text.slice(at)];
}
