import type { Done } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';

/** The body of a response that has none. */
export const NO_BYTES = new Uint8Array(0);

/** Responds with the error that `action` throws, if any. */
export function respondOnError(
  respond: (error: HubError, none: Uint8Array) => void,
  action: () => void,
): void {
  try {
    action();
  } catch (error) {
    respond(toHubError(error), NO_BYTES);
  }
}

/** Passes what `read` returns or throws to `done`. */
export function decodeResponse<T>(read: () => T, done: Done<T>): void {
  let value: T;
  try {
    value = read();
  } catch (error) {
    return done(toHubError(error), undefined);
  }
  done(undefined, value);
}
