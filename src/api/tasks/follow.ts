import { backoff } from '../../std/backoff.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { retryable, toHubError } from '../../std/errors.ts';
import type { EventPage } from '../../wire/native/streams/event-page.ts';
import type { ReadOptions } from './events.ts';

const RETRY = { initialMs: 100, maxMs: 1000 };

/** Options of `Client.follow`. */
export interface FollowOptions extends ReadOptions {
  /** Ends the iteration, without an error. */
  readonly signal: AbortSignal;
  /** The number of the last event that the caller has. Default: 0. */
  readonly after?: number;
  /** Waits instead of throwing `exhausted` while the broker has too many readers. For a caller with a time limit. */
  readonly waitsForRoom?: boolean;
}

/** Iterates over the pages of `read`. After a temporary error, calls `read` again with the number of the last event. */
export async function* resuming(
  read: (after: number) => AsyncIterable<EventPage>,
  clock: Clock,
  { signal, after = 0, waitsForRoom = false }: FollowOptions,
): AsyncGenerator<EventPage, void> {
  let failures = 0;
  while (!signal.aborted) {
    try {
      for await (const page of read(after)) {
        failures = 0;
        after = page.firstNumber + page.count - 1;
        yield page;
      }
      return;
    } catch (error) {
      // A new reader beyond the limit is refused. A reader that resumes waits for room.
      const isRefused = toHubError(error).limit === 'limits.readers' && failures === 0 && !waitsForRoom;
      if (isRefused || !retryable(error)) throw error;
      await sleep(clock, backoff(++failures, RETRY, 0), signal);
    }
  }
}
