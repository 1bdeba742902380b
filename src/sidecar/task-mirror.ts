import type { Artifact, Message, StreamResponse, Task, TaskStatus } from '@a2a-js/sdk';
import { TaskState } from '@a2a-js/sdk';
import { isInterrupted, isTerminal } from '../wire/a2a/messages.ts';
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
        return this.#messageOf(payload.value);
      case 'task':
        return this.snapshot(payload.value);
      case 'statusUpdate':
        return this.#status(payload.value.status, payload.value.metadata);
      case 'artifactUpdate': {
        const { artifact, append, lastChunk, metadata } = payload.value;
        if (artifact)
          await this.#passOn(
            this.artifacts.update({ artifact: this.#artifactOf(artifact), append, lastChunk, metadata }),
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
      await this.#passOn(this.artifacts.snapshot(this.#artifactOf(artifact), isComplete));
    const isRepeated = status && !endsTurn(status) && status.message?.messageId === this.#lastMessageId;
    return isRepeated ? undefined : this.#status(status, undefined);
  }

  async #status(
    given: TaskStatus | undefined,
    metadata: StatusUpdate['metadata'],
  ): Promise<TurnEnd | undefined> {
    if (!given) return undefined;
    const accepted = given.message && this.#messageOf(given.message);
    const message = accepted?.parts.length ? accepted : undefined;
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

  #messageOf(message: Message): Message {
    return this.#ids.toBroker(this.#withAcceptedParts(message));
  }

  /** The broker would take an artifact without an id for plain JSON. */
  #artifactOf(artifact: Artifact): Artifact {
    return { ...this.#withAcceptedParts(artifact), artifactId: artifact.artifactId || 'artifact' };
  }

  #withAcceptedParts<T extends Message | Artifact>(whole: T): T {
    return { ...whole, parts: whole.parts.filter((part) => this.#replies.accepts(part)) };
  }
}

/** Whether the server does nothing more until it gets a message. */
export function endsTurn({ state }: TaskStatus): boolean {
  return isTerminal(state) || isInterrupted(state);
}
