import { create } from '@bufbuild/protobuf';
import type { Client } from '../../api/client.ts';
import type { TaskAddress } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import { retryable } from '../../std/errors.ts';
import { GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Ended, StreamEvent } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { hasOpenQuestion } from '../../wire/native/tasks/task-state.ts';

/** How long to wait, and what ends the wait early. */
export interface WaitOptions {
  readonly ms: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** Waits for the end of a task. Resolves with `undefined` when the time is up, or when the task or a descendant asks. */
export async function waitForEnd(
  client: Pick<Client, 'follow' | 'getTask'>,
  task: TaskAddress,
  { ms, clock, signal: closed }: WaitOptions,
): Promise<Ended | undefined> {
  // `AbortSignal.any` is slow, because it needs weak references.
  const ended = new AbortController();
  const end = (): void => ended.abort();
  const timer = clock.after(ms, end);
  if (closed.aborted) end();
  closed.addEventListener('abort', end);
  const options = { signal: ended.signal, waitsForRoom: true };
  try {
    const questions = new OpenQuestions();
    for await (const { events, firstNumber } of client.follow(
      { mailbox: task.mailbox, id: task.taskId },
      options,
    )) {
      const last = events.at(-1)?.event;
      if (last?.case === 'end') return last.value;
      questions.add(events, firstNumber);
      if (questions.exist && (await isAsking(client, task))) break;
    }
    return undefined;
  } finally {
    timer.cancel();
    closed.removeEventListener('abort', end);
  }
}

/** Tracks whether the events so far leave a question unanswered. */
class OpenQuestions {
  #hasOwn = false;
  readonly #ofSubtasks = new Set<number>();

  get exist(): boolean {
    return this.#hasOwn || this.#ofSubtasks.size > 0;
  }

  add(events: readonly StreamEvent[], firstNumber: number): void {
    for (const [index, { event }] of events.entries()) {
      if (event.case === 'question') this.#hasOwn = true;
      else if (event.case === 'input' || event.case === 'attempt') this.#hasOwn = false;
      else if (event.case === 'subtaskQuestion') this.#ofSubtasks.add(firstNumber + index);
      else if (event.case === 'subtaskQuestionClosed') this.#ofSubtasks.delete(event.value.number);
    }
  }
}

/** A page may end with a question that a later page answers. After a temporary error, the next page checks again. */
async function isAsking(client: Pick<Client, 'getTask'>, task: TaskAddress): Promise<boolean> {
  try {
    const { task: view } = await client.getTask(create(GetTaskRequestSchema, task));
    return view !== undefined && hasOpenQuestion(view);
  } catch (error) {
    if (!retryable(error)) throw error;
    return false;
  }
}
