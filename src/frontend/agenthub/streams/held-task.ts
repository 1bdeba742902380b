import { create } from '@bufbuild/protobuf';
import { PermanentError } from '../../../client/tasks/failures.ts';
import type { TaskContext } from '../../../client/job/task-context.ts';
import { REQUESTER_OR_MANAGER } from '../../../core/answerers.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import { HubError } from '../../../std/errors.ts';
import type { Task, TaskStatus } from '../../../wire/gen/compat/a2a_pb.ts';
import { TaskSchema, TaskState, TaskStateSchema } from '../../../wire/gen/compat/a2a_pb.ts';
import { textOf } from '../mapping/parts.ts';
import { isObject, parseForStruct, typedJson } from '../mapping/typed-json.ts';
import type { Update } from '../mapping/updates.ts';
import { applyUpdate, chunkOf, isInterrupted, isTerminal, outlivesDelivery } from '../mapping/updates.ts';

/** How long a task stays open for artifacts after its final status, or after a chunk of one, in milliseconds. */
export const HOLD_MS = 1000;
/** The same after the last chunk of an artifact. Most agents send one artifact, but nothing says so. */
export const LAST_CHUNK_HOLD_MS = 100;
/** A task fails after this long without an update, because agents drop some tasks without a word. */
export const SILENCE_MS = 3_600_000;
/** The size limit of all updates of a task as JSON, which must also fit into its result. */
const MAX_BYTES = 3 * 1024 * 1024;

/** What the holder of a task tells the sender of an update. */
export interface HeldTaskInfo {
  readonly type: string;
  readonly requester: string;
}

/** The part of a lease that a {@link HeldTask} uses. */
export type Lease = Pick<TaskContext, 'emit' | 'save' | 'suspend' | 'signal' | 'state'>;

/** A task that an agent executes, and whose lease the broker holds on its behalf. */
export class HeldTask {
  /** The task with the updates so far. */
  readonly task: Task;
  /** Whether an artifact was completed after the final status. */
  hasLastChunk = false;
  readonly #lease: Lease;
  readonly #clock: Clock;
  readonly #end = Promise.withResolvers<void>();
  #isOpen = true;
  #timer: Timer | undefined;
  #bytes = 0;
  #writing = 0;
  /** Whether all updates are chunks, from which another delivery could make the result. */
  #isStored = true;

  constructor(task: Task, lease: Lease, clock: Clock) {
    this.task = task;
    this.#lease = lease;
    this.#clock = clock;
    this.#end.promise.catch(() => {});
    const { signal } = lease;
    if (signal.aborted) this.#close(signal.reason as Error);
    else signal.addEventListener('abort', () => this.#close(signal.reason as Error));
    this.#wait();
  }

  /** Whether the task takes updates. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Whether the agent has sent its final status. */
  get isFinal(): boolean {
    return isTerminal(this.task.status?.state);
  }

  /** The size of the updates as JSON, if the log lacks some of them. Otherwise 0, because the log's quota covers them. */
  get unstoredBytes(): number {
    return this.#isStored ? 0 : this.#bytes;
  }

  /** Resolves when the task can be {@link settle}d. Rejects with the reason if the attempt is over. */
  get ended(): Promise<void> {
    return this.#end.promise;
  }

  /** Stores an update, and resolves when it is durable. A status can't change a final one. */
  async record(update: Update): Promise<void> {
    if (this.isFinal && update.case === 'statusUpdate') return;
    const chunk = chunkOf(update);
    // The result nests an artifact one level deeper.
    if (update.case === 'artifactUpdate' && update.value.artifact)
      resultOf({ artifacts: [update.value.artifact] });
    const bytes = Buffer.byteLength(JSON.stringify(chunk));
    if (this.#bytes + bytes > MAX_BYTES)
      throw new HubError('exhausted', `the updates of a task may have ${MAX_BYTES} bytes as JSON`);
    this.#bytes += bytes;
    applyUpdate(this.task, update);
    this.hasLastChunk = this.isFinal && update.case === 'artifactUpdate' && update.value.lastChunk;
    this.#timer?.cancel();
    this.#writing++;
    try {
      await this.#write(chunk);
    } finally {
      if (--this.#writing === 0) this.#wait();
    }
  }

  /** Fails the attempt, unless the agent has finished it. */
  abandon(): void {
    if (!this.isFinal && !isInterrupted(this.task.status?.state))
      this.#close(withoutStack(new Error('the agent closed its stream before it sent a final status')));
  }

  async #write(chunk: object): Promise<void> {
    try {
      void this.#lease.emit(chunk);
    } catch (error) {
      // The update is too large for a chunk. The result will have it.
      if (!(error instanceof HubError && error.code === 'invalid')) throw error;
      this.#isStored = false;
    }
    try {
      // Unlike `emit`, this waits until the chunk is durable.
      await this.#lease.save(this.#isStored ? { agentState: this.task.status?.state } : {});
    } catch (error) {
      this.#close(error as Error);
      // After an abort, the update is late, like one for an ended task.
      if (!this.#lease.signal.aborted) throw error;
    }
  }

  #wait(): void {
    if (!this.#isOpen) return;
    if (isInterrupted(this.task.status?.state)) return this.#close();
    const holdMs = this.hasLastChunk ? LAST_CHUNK_HOLD_MS : HOLD_MS;
    this.#timer = this.isFinal
      ? this.#clock.after(holdMs, () => this.#close())
      : this.#clock.after(SILENCE_MS, () =>
          this.#close(
            withoutStack(new PermanentError(`the agent sent no update for ${SILENCE_MS / 60_000} minutes`)),
          ),
        );
  }

  #close(error?: Error): void {
    this.#isOpen = false;
    this.#timer?.cancel();
    if (error) this.#end.reject(error);
    else this.#end.resolve();
  }
}

/** Ends a handler as the status of its task says: returns the result, suspends the task, or throws its failure. */
export function settle({ status, artifacts }: Task, lease: Lease): object {
  if (status?.state === TaskState.COMPLETED) return resultOf({ status, artifacts });
  if (isInterrupted(status?.state))
    lease.suspend(
      textOf(status?.update?.content).slice(0, 4096).toWellFormed(),
      {},
      { answerers: REQUESTER_OR_MANAGER },
    );
  throw withoutStack(new PermanentError(failureText(status)));
}

/** The state with which the agent has ended an earlier delivery, if the broker stopped before it could settle that. */
export function savedState({ state }: Lease): TaskState | undefined {
  const saved = state?.kind === 'json' ? parseForStruct(state.text()) : undefined;
  const reported = isObject(saved) ? (saved['agentState'] as TaskState) : undefined;
  return outlivesDelivery(reported) ? reported : undefined;
}

/** @throws HubError `invalid` if JSON can't express the result. */
function resultOf(fields: Partial<Pick<Task, 'status' | 'artifacts'>>): object {
  return typedJson(TaskSchema, create(TaskSchema, fields));
}

/** The error message for a final status that is no success. */
export function failureText(status: TaskStatus | undefined): string {
  const state = TaskStateSchema.value[status?.state ?? TaskState.FAILED]?.name;
  return textOf(status?.update?.content) || `the agent reported ${state}`;
}

/** A dead letter shows the stack of its error, but that of the broker says nothing about the agent. */
function withoutStack(error: Error): Error {
  error.stack = '';
  return error;
}
