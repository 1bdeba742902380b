import { whenSettled } from '../std/done.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { BusSubscription } from './bus.ts';
import type { Store, StoredDocument } from './store.ts';

/**
 * The {@link Store} of a single broker. Documents are held in memory and, with a `storage`, saved before a change is
 * acknowledged or visible. Nothing is loaded before the first operation.
 */
export class LocalStore implements Store {
  readonly #storage: SnapshotStorage | undefined;
  readonly #watchers = new Set<Watcher>();
  /** `undefined` until it is loaded. */
  #snapshot: Snapshot | undefined;
  /** Operations run one at a time, in order. */
  #queue: Promise<unknown> = Promise.resolve();

  constructor(storage?: SnapshotStorage) {
    this.#storage = storage;
  }

  get(key: string, done: Parameters<Store['get']>[1]): void {
    whenSettled(
      this.#enqueue(({ documents }) => documents.get(key)),
      done,
    );
  }

  put(key: string, value: string, revision: number, done: Parameters<Store['put']>[3]): void {
    this.#enqueue((snapshot) => this.#change(snapshot, key, value, revision)).then(
      (written) => done(undefined, written),
      (error: unknown) => done(toHubError(error), 0),
    );
  }

  remove(key: string, revision: number, done: Parameters<Store['remove']>[2]): void {
    this.#enqueue((snapshot) => this.#change(snapshot, key, undefined, revision)).then(
      () => done(undefined),
      (error: unknown) => done(toHubError(error)),
    );
  }

  watch(changed: Parameters<Store['watch']>[0], ready: () => void): BusSubscription {
    const watcher: Watcher = { changed, ready, isReady: false };
    this.#watchers.add(watcher);
    // If loading fails, the next operation reports the error, or starts the watcher.
    this.#enqueue(() => {}).catch(() => {});
    return { stop: () => void this.#watchers.delete(watcher) };
  }

  /** Ends all watches, and waits for pending operations. */
  async close(): Promise<void> {
    this.#watchers.clear();
    await this.#queue;
  }

  #enqueue<T>(operation: (snapshot: Snapshot) => T | Promise<T>): Promise<T> {
    const result = this.#queue.then(async () => {
      this.#snapshot ??= (await this.#storage?.load()) ?? { revision: 0, documents: new Map() };
      this.#startWatchers(this.#snapshot);
      return operation(this.#snapshot);
    });
    this.#queue = result.catch(() => {});
    return result;
  }

  #startWatchers({ documents }: Snapshot): void {
    for (const watcher of this.#watchers) {
      if (watcher.isReady) continue;
      watcher.isReady = true;
      for (const [key, stored] of documents) watcher.changed(key, stored);
      watcher.ready();
    }
  }

  /** Writes a document, or removes it if `value` is `undefined`. Returns the new revision. */
  async #change(before: Snapshot, key: string, value: string | undefined, expected: number): Promise<number> {
    if ((before.documents.get(key)?.revision ?? 0) !== expected) {
      throw new HubError('conflict', `${key} was changed concurrently; read it again`);
    }
    const revision = before.revision + 1;
    const documents = new Map(before.documents);
    if (value === undefined) documents.delete(key);
    else documents.set(key, { value, revision });
    await this.#storage?.save({ revision, documents });
    this.#snapshot = { revision, documents };
    for (const watcher of this.#watchers) if (watcher.isReady) watcher.changed(key, documents.get(key));
    return revision;
  }
}

/** The whole content of a {@link LocalStore}. */
export interface Snapshot {
  /** The revision of the last change, which may have been a removal. */
  readonly revision: number;
  readonly documents: ReadonlyMap<string, StoredDocument>;
}

/** Where a {@link LocalStore} keeps its content. Both methods reject with a HubError. */
export interface SnapshotStorage {
  /** Resolves with `undefined` if nothing was ever saved. */
  load(): Promise<Snapshot | undefined>;
  /** Replaces the snapshot atomically, and resolves when the new one is durable. */
  save(snapshot: Snapshot): Promise<void>;
}

interface Watcher {
  readonly changed: Parameters<Store['watch']>[0];
  readonly ready: () => void;
  /** Whether the existing documents have been reported. */
  isReady: boolean;
}
