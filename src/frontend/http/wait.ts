import { create } from '@bufbuild/protobuf';
import type { Client } from '../../api/client.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { retryable } from '../../std/errors.ts';
import {
  GetTaskRequestSchema,
  ReadEventsRequestSchema,
  TaskState,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Ended } from '../../wire/gen/agenthub/v1/stream_pb.ts';

/** Identifies a task. */
export interface TaskName {
  readonly mailbox: string;
  readonly taskId: string;
}

/** How long to wait, and what ends the wait early. */
export interface WaitOptions {
  readonly ms: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** The pause before the events are read again, for example while the shard moves, in milliseconds. */
const RETRY_MS = 100;

/** Waits for the end of a task. Resolves with `undefined` when the time is up, or when the task waits for input. */
export async function waitForEnd(
  client: Pick<Client, 'events' | 'getTask'>,
  task: TaskName,
  { ms, clock, signal: closed }: WaitOptions,
): Promise<Ended | undefined> {
  const timeout = new AbortController();
  const timer = clock.after(ms, () => timeout.abort());
  const signal = AbortSignal.any([closed, timeout.signal]);
  let after = 0;
  try {
    while (!signal.aborted) {
      try {
        for await (const page of client.events(create(ReadEventsRequestSchema, { ...task, after }), signal)) {
          const last = page.events.at(-1)?.event;
          if (last === undefined) continue;
          if (last.case === 'end') return last.value;
          if (last.case === 'question' && (await isSuspended(client, task))) return undefined;
          after = page.firstNumber + page.count - 1;
        }
        return undefined;
      } catch (error) {
        if (signal.aborted) break;
        if (!retryable(error)) throw error;
        await sleep(clock, RETRY_MS);
      }
    }
    return undefined;
  } finally {
    timer.cancel();
  }
}

/** A page may end with a question that a later page answers. */
async function isSuspended(client: Pick<Client, 'getTask'>, task: TaskName): Promise<boolean> {
  const { task: view } = await client.getTask(create(GetTaskRequestSchema, task));
  return view?.state === TaskState.SUSPENDED;
}
