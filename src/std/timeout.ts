import type { Clock } from './clock.ts';

/** Resolves when `promise` does, or after `ms` milliseconds. */
export async function withTimeout(clock: Clock, ms: number, promise: Promise<unknown>): Promise<void> {
  const late = Promise.withResolvers<void>();
  const timer = clock.after(ms, late.resolve);
  await Promise.race([promise, late.promise]);
  timer.cancel();
}

/** Settles like `promise`, or rejects with the reason of the signal as soon as that is aborted. */
export function unlessAborted<T>(promise: T | Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason as Error);
    if (signal.aborted) abort();
    else signal.addEventListener('abort', abort, { once: true });
    Promise.resolve(promise)
      .finally(() => signal.removeEventListener('abort', abort))
      .then(resolve, reject);
  });
}
