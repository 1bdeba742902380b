import type { HubError } from './errors.ts';
import { toHubError } from './errors.ts';

/** A callback that receives an error or a value. */
export type Done<T> = (...ended: [error: HubError, value: undefined] | [error: undefined, value: T]) => void;

/** Turns a function that takes a callback into a promise. The promise also rejects if `start` throws. */
export function promised<T>(start: (done: Done<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    try {
      start((error, value) => (error ? reject(error) : resolve(value)));
    } catch (error) {
      reject(toHubError(error));
    }
  });
}

/** Like {@link promised}, for a callback that receives only an error. */
export function succeeded(start: (done: (error: HubError | undefined) => void) => void): Promise<undefined> {
  return promised((done) => start((error) => (error ? done(error, undefined) : done(undefined, undefined))));
}

/** The inverse of {@link promised}: calls `done` with the value or the error of a promise. */
export function whenSettled<T>(promise: Promise<T>, done: Done<T>): void {
  promise.then(
    (value) => done(undefined, value),
    (error: unknown) => done(toHubError(error), undefined),
  );
}

/** A callback that passes an error on to `done`, and a value to `next`. */
export function onValue<T>(done: Done<never>, next: (value: T) => void): Done<T> {
  return (error, value) => (error ? done(error, undefined) : next(value));
}

/** Starts an operation for each item. When all have ended, calls `done` with their values, or with the first error. */
export function allOf<Item, T>(
  items: readonly Item[],
  start: (item: Item, done: Done<T>) => void,
  done: Done<T[]>,
): void {
  const values: T[] = [];
  let failure: HubError | undefined;
  let left = items.length + 1;
  const countDown = (): void => {
    if (--left > 0) return;
    if (failure) done(failure, undefined);
    else done(undefined, values);
  };
  for (const [index, item] of items.entries()) {
    start(item, (error, value) => {
      if (error) failure ??= error;
      else values[index] = value;
      countDown();
    });
  }
  countDown();
}
