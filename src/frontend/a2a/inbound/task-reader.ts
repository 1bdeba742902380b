import type { StreamResponse } from '@a2a-js/sdk';
import { create } from '@bufbuild/protobuf';
import type { Client } from '../../../api/client.ts';
import type { Clock } from '../../../std/clock.ts';
import { sleep } from '../../../std/clock.ts';
import { HubError, toHubError } from '../../../std/errors.ts';
import type { GetTaskResponse, ReadEventsRequest } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema, ReadEventsRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { EventPage } from '../../../wire/native/event-page.ts';
import { TaskFold } from '../../../wire/a2a/task-fold.ts';
import { originOf } from '../../../wire/a2a/task-origin.ts';
import { taskNotFound } from './checks.ts';

/** The pause before the events are read again, for example while the shard moves, in milliseconds. */
const RETRY_MS = 100;

/** Reads the tasks of a mailbox, and their changes, as A2A tasks. */
export class TaskReader {
  readonly #options: TaskReaderOptions;
  #heldBytes = 0;

  constructor(options: TaskReaderOptions) {
    this.#options = options;
  }

  /** The size of the payloads and the events that were read so far. */
  get heldBytes(): number {
    return this.#heldBytes;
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

  /** Applies the events that exist now. */
  async catchUp(task: TaskFold): Promise<void> {
    for (const page of await this.#options.client.storedEvents(this.#cursorOf(task))) {
      this.#hold(page.bytes.length);
      for (const event of page.events) task.apply(event);
    }
  }

  /** Applies events until the task has ended or asks a question. Rejects with `unavailable` if the call ends first. */
  async waitUntilSettled(task: TaskFold): Promise<void> {
    for await (const { events } of this.#pages(task)) {
      for (const event of events) {
        task.apply(event);
        if (task.isSettled) return;
      }
    }
  }

  /** Like {@link waitUntilSettled}, but yields the updates. While there are no events, it also reports progress. */
  async *follow(task: TaskFold): AsyncGenerator<StreamResponse, void, undefined> {
    for await (const { events } of this.#pages(task)) {
      for (const event of events) {
        yield* task.apply(event);
        if (task.isSettled) return;
      }
      if (events.length === 0) {
        const found = await this.#lookUp(task.origin.id, false).catch(() => undefined);
        if (found?.task) yield* task.observe(found.task);
      }
    }
  }

  /** The pages after the task's last event, across failovers. The consumer must apply each page, and stop at the end. */
  async *#pages(task: TaskFold): AsyncGenerator<EventPage> {
    const { client, clock, signal } = this.#options;
    while (!signal.aborted) {
      try {
        for await (const page of client.events(this.#cursorOf(task), signal, { waitsAtFirst: true })) {
          this.#hold(page.count === 0 ? 0 : page.bytes.length);
          yield page;
        }
        break;
      } catch (error) {
        if (!['unavailable', 'deadline', 'aborted'].includes(toHubError(error).code)) throw error;
        await sleep(clock, RETRY_MS);
      }
    }
    const message = `this broker stops following the task ${task.origin.id}; subscribe to it again`;
    throw new HubError('unavailable', message, { retryAfterMs: RETRY_MS });
  }

  #lookUp(taskId: string, isWhole: boolean): Promise<GetTaskResponse> {
    const { client, mailbox } = this.#options;
    const request = { mailbox, taskId, includeTask: isWhole, includeHistory: isWhole };
    return client.getTask(create(GetTaskRequestSchema, request));
  }

  #cursorOf({ origin, count }: TaskFold): ReadEventsRequest {
    return create(ReadEventsRequestSchema, {
      mailbox: this.#options.mailbox,
      taskId: origin.id,
      after: count,
    });
  }

  #hold(bytes: number): void {
    this.#heldBytes += bytes;
    this.#options.hold?.(this.#heldBytes);
  }
}

/** The call that a {@link TaskReader} serves, and its dependencies. */
export interface TaskReaderOptions {
  readonly client: Pick<Client, 'getTask' | 'events' | 'storedEvents'>;
  readonly mailbox: string;
  /** Aborted when the caller has gone, or the broker stops. */
  readonly signal: AbortSignal;
  readonly clock: Clock;
  /** Gets the total size of what the call has read and keeps in memory. @throws HubError `exhausted` if that is too much. */
  readonly hold?: ((bytes: number) => void) | undefined;
}
