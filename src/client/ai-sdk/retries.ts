import { APICallError } from 'ai';
import { sleep } from '../../std/clock.ts';
import { systemClock } from '../../std/system.ts';

/** Like the AI SDK. */
const FIRST_DELAY_MS = 2_000;
const MAX_REQUESTED_DELAY_MS = 60_000;

/**
 * Repeats a request that has failed temporarily. The AI SDK's own retries would each be another step, so that later runs
 * would not find the response.
 */
export async function withRetries<T>(
  maxRetries: number,
  signal: AbortSignal,
  request: () => PromiseLike<T>,
): Promise<T> {
  for (let retries = 0; ; retries++) {
    signal.throwIfAborted();
    try {
      return await request();
    } catch (error) {
      if (retries >= maxRetries || !isRetryable(error)) throw error;
      await sleep(systemClock, requestedDelayMs(error) ?? FIRST_DELAY_MS * 2 ** retries, signal);
    }
  }
}

/** The errors of the AI Gateway have the same property as `APICallError`. */
function isRetryable(error: unknown): error is Error {
  return Error.isError(error) && 'isRetryable' in error && error.isRetryable === true;
}

function requestedDelayMs(error: Error): number | undefined {
  const headers = [error, error.cause].find((one) => APICallError.isInstance(one))?.responseHeaders;
  const ms = Number(headers?.['retry-after-ms'] ?? Number(headers?.['retry-after']) * 1_000);
  return ms >= 0 && ms < MAX_REQUESTED_DELAY_MS ? ms : undefined;
}
