import { create } from '@bufbuild/protobuf';
import type { Client } from '../../api/client.ts';
import type { TaskAddress } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import { retryable } from '../../std/errors.ts';
import { GetTaskRequestSchema, TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Ended } from '../../wire/gen/agenthub/v1/stream_pb.ts';

/** How long to wait, and what ends the wait early. */
export interface WaitOptions {
  readonly ms: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** Waits for the end of a task. Resolves with `undefined` when the time is up, or when the task waits for input. */
export async function waitForEnd(
  client: Pick<Client, 'follow' | 'getTask'>,
  task: TaskAddress,
  { ms, clock, signal: closed }: WaitOptions,
): Promise<Ended | undefined> {
  const timeout = new AbortController();
  const timer = clock.after(ms, () => timeout.abort());
  const options = { signal: AbortSignal.any([closed, timeout.signal]), waitsForRoom: true };
  try {
    let isAsking = false;
    for await (const { events } of client.follow({ mailbox: task.mailbox, id: task.taskId }, options)) {
      const last = events.at(-1)?.event;
      if (last?.case === 'end') return last.value;
      if (last) isAsking = last.case === 'question';
      if (isAsking && (await isSuspended(client, task))) break;
    }
    return undefined;
  } finally {
    timer.cancel();
  }
}

/** A page may end with a question that a later page answers. After a temporary error, the next page checks again. */
async function isSuspended(client: Pick<Client, 'getTask'>, task: TaskAddress): Promise<boolean> {
  try {
    const { task: view } = await client.getTask(create(GetTaskRequestSchema, task));
    return view?.state === TaskState.SUSPENDED;
  } catch (error) {
    if (!retryable(error)) throw error;
    return false;
  }
}
