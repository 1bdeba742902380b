import type { Store, StoredDocument } from '../../src/cluster/store.ts';
import type { ErrorCode } from '../../src/std/errors.ts';

/** Resolves with the document, or with the code of the error. */
export function get(store: Store, key: string): Promise<StoredDocument | ErrorCode | undefined> {
  return new Promise((resolve) => store.get(key, (error, stored) => resolve(error?.code ?? stored)));
}

/** Resolves with the new revision, or with the code of the error. */
export function put(store: Store, key: string, value: string, revision: number): Promise<number | ErrorCode> {
  return new Promise((resolve) =>
    store.put(key, value, revision, (error, written) => resolve(error?.code ?? written)),
  );
}

/** Resolves with `done`, or with the code of the error. */
export function remove(store: Store, key: string, revision: number): Promise<ErrorCode | 'done'> {
  return new Promise((resolve) => store.remove(key, revision, (error) => resolve(error?.code ?? 'done')));
}
