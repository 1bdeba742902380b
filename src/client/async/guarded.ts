import type { Logger } from '../base/logger.ts';

/**
 * Calls `run`, and passes its error to `failed`. That includes rejections, which would otherwise end the process.
 * Returns a promise if `run` has not ended yet; it never rejects.
 */
export function runCatching(
  run: () => unknown,
  failed: (error: unknown) => void,
): Promise<unknown> | undefined {
  try {
    const value = run();
    if (isThenable(value)) return Promise.resolve(value).catch(failed);
  } catch (error) {
    failed(error);
  }
  return undefined;
}

/** Wraps a user's callback so that its errors are logged, and don't break the connection that calls it. */
export function guarded<Args extends unknown[]>(
  logger: Logger,
  name: string,
  callback: (...args: Args) => unknown,
  taskId?: string,
): (...args: Args) => void {
  return (...args) =>
    void runCatching(
      () => callback(...args),
      (error) =>
        logger.error({ err: error, ...(taskId === undefined ? {} : { task: taskId }) }, `${name} has thrown`),
    );
}

/** Whether a value is a promise of any kind. */
export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === 'object' && value !== null && 'then' in value && typeof value.then === 'function';
}

/** A copy of `promise` whose rejection does not count as unhandled if it is expected. */
export function ignorableIf<T>(promise: Promise<T>, isExpected: (error: unknown) => boolean): Promise<T> {
  const copy: Promise<T> = promise.catch((error: unknown) => {
    if (isExpected(error)) copy.catch(() => {});
    throw error;
  });
  return copy;
}

/** Stays synchronous if it can: the worker paces handlers that block by the time that their calls take. */
export function andThen<T, U>(value: T | PromiseLike<T>, next: (value: T) => U | Promise<U>): U | Promise<U> {
  return isThenable(value) ? Promise.resolve(value).then(next) : next(value);
}
