import type { StreamResponse } from '@a2a-js/sdk';
import { create } from '@bufbuild/protobuf';
import type { Client } from '../../../api/client.ts';
import { HubError, toHubError } from '../../../std/errors.ts';
import type { GetTaskResponse } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  GetTaskRequestSchema,
  ReadEventsRequestSchema,
  TaskState,
  TaskViewSchema,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { EventPage } from '../../../wire/native/streams/event-page.ts';
import { isInlineSuccess } from '../../../wire/native/tasks/task-answer.ts';
import { isTerminal } from '../../../wire/a2a/messages.ts';
import { TaskFold } from '../../../wire/a2a/task-fold.ts';
import { originOf } from '../../../wire/a2a/task-origin.ts';
import { taskNotFound } from './checks.ts';

/** How soon a client may subscribe again after this broker has ended its call, in milliseconds. */
const RESUBSCRIBE_MS = 100;

/** Reads the tasks of a mailbox, and their changes, as A2A tasks. */
export class TaskReader {
  readonly #options: TaskReaderOptions;
  #heldBytes = 0;
  /** The task whose whole result has been read. */
  #readResult: string | undefined;

  constructor(options: TaskReaderOptions) {
    this.#options = options;
  }

  /** The size of the payloads and the events that were read so far. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Call when the caller gets the task that was read. If that has a result, the broker need not keep it. */
  delivered(): void {
    const { client, mailbox, signal } = this.#options;
    if (this.#readResult !== undefined && !signal.aborted)
      client.releaseResult({ mailbox, id: this.#readResult });
  }

  /** The task as it is now. Rejects with TaskNotFoundError, also for somebody else's task. */
  async load(id: string): Promise<TaskFold> {
    try {
      const found = await this.#lookUp(id, true);
      this.#hold(found.task?.payloadBytes || (found.record?.payloadBytes ?? 0));
      const task = new TaskFold(originOf(found));
      await this.catchUp(task);
      if (found.task) task.observe(found.task);
      return task;
    } catch (error) {
      const { code } = toHubError(error);
      throw code === 'not_found' || code === 'permission' ? taskNotFound(id) : error;
    }
  }

  /** Applies the events that exist now, and waits for those up to the number `committed`. */
  async catchUp(task: TaskFold, committed = 0): Promise<void> {
    const { client, mailbox } = this.#options;
    const request = create(ReadEventsRequestSchema, { mailbox, taskId: task.origin.id, after: task.count });
    for await (const page of client.storedEvents(request)) {
      this.#hold(page.bytes.length);
      this.#noteResult(page);
      for (const event of page.events) task.apply(event);
    }
    if (task.count >= committed || isTerminal(task.state)) return;
    for await (const { events } of this.#pages(task, false)) {
      for (const event of events) task.apply(event);
      if (task.count >= committed || isTerminal(task.state)) return;
    }
  }

  /** Applies events until the task has ended or asks a question. Rejects with `unavailable` if the call ends first. */
  async waitUntilSettled(task: TaskFold): Promise<void> {
    for await (const { events } of this.#pages(task, false)) {
      for (const event of events) {
        task.apply(event);
        if (task.isSettled) return;
      }
    }
  }

  /** Like {@link waitUntilSettled}, but yields the updates. While there are no events, it also reports progress. */
  async *follow(task: TaskFold): AsyncGenerator<StreamResponse, void, undefined> {
    for await (const { events, progress } of this.#pages(task, true)) {
      for (const event of events) {
        const updates = task.apply(event);
        yield* updates;
        // A subscription may begin at an open question, which other events don't close.
        if (task.isSettled && updates.some(({ payload }) => payload?.$case === 'statusUpdate')) return;
      }
      if (events.length > 0) continue;
      // No page shows that a worker has received the task.
      const view = progress
        ? create(TaskViewSchema, { state: TaskState.RUNNING, heldSinceMs: progress.updatedAtMs, progress })
        : (await this.#lookUp(task.origin.id, false).catch(() => undefined))?.task;
      if (view) yield* task.observe(view);
    }
  }

  /** The pages after the task's last event. The consumer must stop at the end. */
  async *#pages({ origin: { id }, count: after }: TaskFold, progress: boolean): AsyncGenerator<EventPage> {
    const { client, mailbox, signal } = this.#options;
    for await (const page of client.follow(
      { mailbox, id },
      { signal, after, progress, waitsAtFirst: true },
    )) {
      this.#hold(page.count === 0 ? 0 : page.bytes.length);
      this.#noteResult(page);
      yield page;
    }
    const message = `this broker stops following the task ${id}; subscribe to it again`;
    throw new HubError('unavailable', message, { retryAfterMs: RESUBSCRIBE_MS });
  }

  #lookUp(taskId: string, isWhole: boolean): Promise<GetTaskResponse> {
    const { client, mailbox } = this.#options;
    const request = { mailbox, taskId, includeTask: isWhole, includeHistory: isWhole };
    return client.getTask(create(GetTaskRequestSchema, request));
  }

  #noteResult({ events }: EventPage): void {
    const last = events.at(-1)?.event;
    if (last?.case === 'end' && isInlineSuccess(last.value.result))
      this.#readResult = last.value.result.taskId;
  }

  #hold(bytes: number): void {
    this.#heldBytes += bytes;
    this.#options.hold?.(this.#heldBytes);
  }
}

/** The call that a {@link TaskReader} serves, and its dependencies. */
export interface TaskReaderOptions {
  readonly client: Pick<Client, 'getTask' | 'follow' | 'storedEvents' | 'releaseResult'>;
  readonly mailbox: string;
  /** Aborted when the caller has gone, or the broker stops. */
  readonly signal: AbortSignal;
  /** Gets the total size of what the call has read and keeps in memory. @throws HubError `exhausted` if that is too much. */
  readonly hold?: ((bytes: number) => void) | undefined;
}
