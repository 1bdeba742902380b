import type { Clock } from '../std/clock.ts';

/** Runs a call with a signal that is aborted after `ms` milliseconds, or with `signal`. */
export async function withDeadline<T>(
  clock: Clock,
  ms: number,
  signal: AbortSignal,
  call: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  signal.throwIfAborted();
  const controller = new AbortController();
  const abort = (): void => controller.abort(signal.reason);
  const timer = clock.after(ms, () => controller.abort(new Error(`no response within ${ms / 1_000} s`)));
  signal.addEventListener('abort', abort);
  try {
    return await call(controller.signal);
  } finally {
    timer.cancel();
    signal.removeEventListener('abort', abort);
  }
}
