import { createParser } from 'eventsource-parser';
import { parseJson } from './json.ts';
import { send, statusOf } from './request.ts';
import type { TaskEvent, TaskRef } from './types.ts';

const RETRY_MS = 1000;

/** The broker sends at least a comment every five seconds, so a longer silence means that the connection is lost. */
const SILENCE_MS = 20_000;

/** Where {@link followEvents} starts, and what it calls. */
export interface Follower {
  /** The number of the last event that has been received. It is updated, so that a later call can continue. */
  readonly cursor: { after: number };
  readonly signal: AbortSignal;
  readonly onEvents: (events: readonly TaskEvent[]) => void;
  readonly onInterrupted: () => void;
}

/**
 * Reads the events of a task until its end or until the signal aborts, and reconnects without a gap or a duplicate.
 * It does not use `EventSource`, which can't send a bearer token.
 *
 * @throws ApiError if the broker refuses permanently.
 */
export async function followEvents(task: TaskRef, follower: Follower): Promise<void> {
  const { signal } = follower;
  while (!signal.aborted) {
    const start = performance.now();
    try {
      if (await readToEnd(task, follower)) return;
      // The broker closes a stream whose token has expired, which is no interruption if the token was renewed.
      if (performance.now() - start > RETRY_MS) continue;
    } catch (error) {
      if ([400, 401, 403, 404].includes(statusOf(error) ?? 0)) throw error;
    }
    if (!signal.aborted) follower.onInterrupted();
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

/** Returns false if the stream closes before the end of the task. */
async function readToEnd(task: TaskRef, { cursor, signal, onEvents }: Follower): Promise<boolean> {
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), SILENCE_MS);
  const events: TaskEvent[] = [];
  const parser = createParser({
    onEvent({ id, event, data }) {
      events.push({ name: event, number: Number(id), data: parseJson(data) } as TaskEvent);
      cursor.after = Number(id);
    },
  });
  try {
    const { body } = await send('get', '/v1/mailboxes/{mailbox}/tasks/{id}/events', {
      path: task,
      query: { after: cursor.after, peek: true },
      signal: AbortSignal.any([signal, silence.signal]),
    });
    if (!body) return true;
    const reader = body.pipeThrough(new TextDecoderStream()).getReader();
    onEvents([]);
    for (;;) {
      const { value } = await reader.read();
      if (value === undefined || signal.aborted) return false;
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), SILENCE_MS);
      parser.feed(value);
      const hasEnded = events.at(-1)?.name === 'end';
      if (events.length > 0) onEvents(events.splice(0));
      if (hasEnded) return true;
    }
  } finally {
    clearTimeout(timer);
  }
}
