import { promised, succeeded } from '../std/done.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { Store, StoredDocument } from './store.ts';

/** How often a change is attempted while other brokers change the same document. */
const MAX_ATTEMPTS = 50;

type Attempted = (error: HubError | undefined) => void;

/** Returns the new value of a document, `null` to remove the document, or `undefined` to leave it unchanged. */
export type Change = (stored: StoredDocument | undefined) => string | null | undefined;

/** A document before and after an {@link update}. Both are the same object if nothing was written. */
export interface Update {
  readonly before: StoredDocument | undefined;
  readonly after: StoredDocument | undefined;
}

/** Reads a document. Rejects with the errors of the store. */
export function read(store: Store, key: string): Promise<StoredDocument | undefined> {
  return promised((done) =>
    store.get(key, (error, stored) => (error ? done(error, undefined) : done(undefined, stored))),
  );
}

/**
 * Changes a shared document by compare-and-set. After a conflict, `change` is called again with the newer document.
 * Rejects with the errors of `change` and of the store, and with `aborted` after too many conflicts.
 *
 * @param newest lets a caller that watches the document replace a stale read by its own copy
 */
export async function update(
  store: Store,
  key: string,
  change: Change,
  newest = (found: StoredDocument | undefined): StoredDocument | undefined => found,
): Promise<Update> {
  let before: StoredDocument | undefined;
  let after: StoredDocument | undefined;
  const attempt = (attempted: Attempted): void =>
    store.get(key, (readError, found) => {
      if (readError) return attempted(readError);
      const stored = (before = newest(found));
      let value: ReturnType<Change>;
      try {
        value = change(stored);
      } catch (error) {
        return attempted(toHubError(error));
      }
      after = value === undefined ? stored : undefined;
      if (typeof value === 'string')
        store.put(key, value, stored?.revision ?? 0, (error, revision) => {
          after = { value, revision };
          attempted(error);
        });
      else if (value === null && stored) store.remove(key, stored.revision, attempted);
      else attempted(undefined);
    });
  await succeeded((done) => retryConflicts(attempt, done));
  return { before, after };
}

/** The loop of {@link update}, for the assignment, which is read and written through its cache. */
export function retryConflicts(
  attempt: (done: Attempted) => void,
  done: Attempted,
  left = MAX_ATTEMPTS,
): void {
  attempt((error) => {
    if (error?.code !== 'conflict') done(error);
    else if (left > 1) retryConflicts(attempt, done, left - 1);
    else done(tooManyConflicts(error));
  });
}

function tooManyConflicts(cause: HubError): HubError {
  const message = 'too many changes are being made at the same time; try again';
  return new HubError('aborted', message, { retryAfterMs: 1000, cause });
}
