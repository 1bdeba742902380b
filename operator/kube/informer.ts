import type { KubeObject, ObjectName } from '../api/object.ts';
import { keyOf } from '../api/object.ts';
import type { KubeError } from './errors.ts';
import type { ReflectorListener, ReflectorOptions } from './reflector.ts';
import { Reflector } from './reflector.ts';
import type { IndexOf } from './store.ts';
import { byOwner, isLater, Store } from './store.ts';

/** Optional callbacks for changes. Errors that they throw are logged. */
export interface InformerHandler<T extends KubeObject> {
  added?(object: T): void;
  updated?(object: T, before: T): void;
  /** `object` is its last known state. */
  deleted?(object: T): void;
}

/** Options of an {@link Informer}. */
export interface InformerOptions<T extends KubeObject> extends Omit<ReflectorOptions<T>, 'listener'> {
  /** Additional indexes. The index `owner`, by the UID of an owner, always exists. */
  readonly indexes?: Readonly<Record<string, IndexOf<T>>>;
}

/**
 * A watch-fed cache of all objects of a kind, with synchronous reads and change notifications.
 *
 * The cache may lag behind the API server, but no object ever returns to an older version. Cached objects are shared,
 * and must not be modified.
 */
export class Informer<T extends KubeObject> {
  readonly #options: InformerOptions<T>;
  readonly #reflector: Reflector<T>;
  readonly #store: Store<T>;
  readonly #handlers = new Set<InformerHandler<T>>();
  #waiting: (() => void)[] = [];

  constructor(options: InformerOptions<T>) {
    this.#options = options;
    this.#store = new Store<T>({ owner: byOwner, ...options.indexes });
    const listener: ReflectorListener<T> = {
      replaced: (objects, version, regressed) => this.#replace(objects, version, regressed),
      changed: (object) => this.#change(object),
      deleted: (object) => this.#remove(object),
    };
    this.#reflector = new Reflector({ ...options, listener });
  }

  start(): void {
    this.#reflector.start();
  }

  stop(): void {
    this.#reflector.stop();
    this.#resolveWaiters();
  }

  /** Whether the first list is complete. Before that, a missing object may exist. */
  get synced(): boolean {
    return this.#reflector.synced;
  }

  /** Why the cache may be stale; undefined if it is current. */
  get failure(): KubeError | undefined {
    return this.#reflector.failure;
  }

  /** Waits until the informer is {@link synced} or stopped, without a timeout. */
  async whenSynced(): Promise<void> {
    if (!this.synced) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  get(name: ObjectName): T | undefined {
    return this.#store.get(keyOf(name));
  }

  /** All objects, in no particular order. */
  list(): T[] {
    return this.#store.list();
  }

  /** All objects that have an owner with this uid. */
  ownedBy(uid: string): T[] {
    return this.#store.by('owner', uid);
  }

  /** All objects that an index has under a value. */
  by(index: string, value: string): T[] {
    return this.#store.by(index, value);
  }

  /** Reports all existing objects to `handler` as added, then every change. Returns a function that unsubscribes. */
  subscribe(handler: InformerHandler<T>): () => void {
    for (const object of this.list()) this.#call(() => handler.added?.(object));
    this.#handlers.add(handler);
    return () => this.#handlers.delete(handler);
  }

  /**
   * Stores the response to a write, so that the next read sees the write. Ignored unless the object is newer than the
   * cached one. The informer's selection must match the object.
   */
  observe(object: T): void {
    const known = this.#store.get(keyOf(object.metadata));
    // If the watch has already passed this version, an object that is missing here was deleted.
    const later = isLater(object.metadata.resourceVersion, this.#reflector.version);
    if (this.synced && (known !== undefined || later)) this.#change(object);
  }

  #change(object: T): void {
    const before = this.#store.get(keyOf(object.metadata));
    if (before === undefined) this.#add(object);
    else if (isOlder(object, before)) return;
    else if (before.metadata.uid !== object.metadata.uid) this.#recreate(object, before);
    else this.#update(object, before);
  }

  #remove(object: T): void {
    const key = keyOf(object.metadata);
    const before = this.#store.get(key);
    if (before === undefined) return;
    // A newer object with the same name has been stored since.
    if (before.metadata.uid !== object.metadata.uid && isOlder(object, before)) return;
    this.#store.delete(key);
    this.#notify((handler) => handler.deleted?.(object));
  }

  #replace(objects: readonly T[], version: string, regressed: boolean): void {
    const listed = new Set(objects.map((object) => keyOf(object.metadata)));
    for (const before of this.list()) {
      if (listed.has(keyOf(before.metadata))) continue;
      // The object was created after the list's snapshot.
      if (!regressed && isLater(before.metadata.resourceVersion, version)) continue;
      this.#store.delete(keyOf(before.metadata));
      this.#notify((handler) => handler.deleted?.(before));
    }
    for (const object of objects) {
      const before = this.#store.get(keyOf(object.metadata));
      if (!regressed || before === undefined) this.#change(object);
      else if (before.metadata.uid !== object.metadata.uid) this.#recreate(object, before);
      else if (before.metadata.resourceVersion !== object.metadata.resourceVersion)
        this.#update(object, before);
    }
    this.#resolveWaiters();
  }

  #resolveWaiters(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }

  #add(object: T): void {
    this.#store.set(object);
    this.#notify((handler) => handler.added?.(object));
  }

  #update(object: T, before: T): void {
    this.#store.set(object);
    this.#notify((handler) => handler.updated?.(object, before));
  }

  /** Replaces an object by another one with the same name. */
  #recreate(object: T, before: T): void {
    this.#store.delete(keyOf(before.metadata));
    this.#notify((handler) => handler.deleted?.(before));
    this.#add(object);
  }

  #notify(notify: (handler: InformerHandler<T>) => void): void {
    for (const handler of this.#handlers) this.#call(() => notify(handler));
  }

  #call(call: () => void): void {
    try {
      call();
    } catch (error) {
      this.#options.logger.error({ kind: this.#options.type.kind, error }, 'an informer handler failed');
    }
  }
}

/** Whether the object is not newer than `before`. */
function isOlder({ metadata }: KubeObject, before: KubeObject): boolean {
  const version = metadata.resourceVersion;
  const known = before.metadata.resourceVersion;
  return version === known || isLater(known, version);
}
