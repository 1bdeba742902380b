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
