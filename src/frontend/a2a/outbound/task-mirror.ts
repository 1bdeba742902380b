import type { Message, StreamResponse, Task, TaskStatus } from '@a2a-js/sdk';
import { TaskState } from '@a2a-js/sdk';
import { isInterrupted, isTerminal } from '../mapping/messages.ts';
import type { ArtifactChange, ArtifactTracker } from './artifact-tracker.ts';
import type { Replies, StatusUpdate } from './replies.ts';
import type { TaskIds } from './task-ids.ts';

/** How the server ends a turn: with a terminal or interrupted status, or with a bare message. */
export type TurnEnd = StatusUpdate | Message;

/** Passes the events and snapshots of the server's task on to the caller, without repeating anything. */
export class TaskMirror {
  readonly artifacts: ArtifactTracker;
  readonly #replies: Replies;
  readonly #ids: TaskIds;
  #lastMessageId: string | undefined;

  constructor(artifacts: ArtifactTracker, replies: Replies, ids: TaskIds) {
    this.artifacts = artifacts;
    this.#replies = replies;
    this.#ids = ids;
  }

  /** Applies a response. Resolves with the end of the turn, if the response has one; that end is not passed on. */
  async apply({ payload }: StreamResponse): Promise<TurnEnd | undefined> {
    switch (payload?.$case) {
      case 'message':
        return this.#ids.toBroker(payload.value);
      case 'task':
        return this.snapshot(payload.value);
      case 'statusUpdate':
        return this.#status(payload.value.status, payload.value.metadata);
      case 'artifactUpdate': {
        const { artifact, append, lastChunk, metadata } = payload.value;
        if (artifact)
          await this.#passOn(
            this.artifacts.update({ artifact: withId(artifact), append, lastChunk, metadata }),
          );
        return undefined;
      }
      case undefined:
        return undefined;
    }
  }

  /** Applies a whole task, like {@link apply}. */
  async snapshot({ status, artifacts }: Task): Promise<TurnEnd | undefined> {
    const isComplete = status?.state === TaskState.TASK_STATE_COMPLETED;
    for (const artifact of artifacts)
      await this.#passOn(this.artifacts.snapshot(withId(artifact), isComplete));
    const isRepeated = status && !endsTurn(status) && status.message?.messageId === this.#lastMessageId;
    return isRepeated ? undefined : this.#status(status, undefined);
  }

  async #status(
    given: TaskStatus | undefined,
    metadata: StatusUpdate['metadata'],
  ): Promise<TurnEnd | undefined> {
    if (!given) return undefined;
    const message = given.message?.parts.length ? this.#ids.toBroker(given.message) : undefined;
    const update = { status: { ...given, message }, metadata };
    if (endsTurn(given)) return update;
    this.#lastMessageId = message?.messageId;
    if (message) await this.#replies.status(update);
    return undefined;
  }

  async #passOn(change: ArtifactChange | undefined): Promise<void> {
    if (change && !(await this.#replies.artifact(change)))
      this.artifacts.withhold(change.update.artifact.artifactId);
  }
}

/** Whether the server does nothing more until it gets a message. */
export function endsTurn({ state }: TaskStatus): boolean {
  return isTerminal(state) || isInterrupted(state);
}

/** The broker would take an artifact without an id for plain JSON. */
function withId<A extends { readonly artifactId: string }>(artifact: A): A {
  return artifact.artifactId ? artifact : { ...artifact, artifactId: 'artifact' };
}
