import type { BusSubscription } from '../../cluster/bus.ts';
import type { Store, StoredDocument } from '../../cluster/store.ts';
import { read, update } from '../../cluster/update.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { ErasureDocument } from '../../wire/documents/erasure-document.ts';
import { readErasure } from '../../wire/documents/erasure-document.ts';
import { requireRoom } from './limits.ts';

const PREFIX = 'erasure.';

/** The erasures in the cluster's store, and this broker's copy of them. */
export class ErasureDocuments {
  readonly #store: Store;
  readonly #logger: Logger;
  readonly #changed: (advanced?: ErasureDocument) => void;
  readonly #watch: BusSubscription;
  readonly #copies = new Map<string, { readonly erasure: ErasureDocument; readonly revision: number }>();
  readonly #creating = new Set<ErasureDocument>();

  /** @param changed is called after each change of the copy, with the erasure if it has a new state */
  constructor(store: Store, logger: Logger, changed: (advanced?: ErasureDocument) => void) {
    this.#store = store;
    this.#logger = logger;
    this.#changed = changed;
    this.#watch = store.watch(
      (key, stored) => {
        if (key.startsWith(PREFIX)) this.#apply(key.slice(PREFIX.length), stored);
      },
      () => {},
    );
  }

  get isEmpty(): boolean {
    return this.#copies.size === 0;
  }

  /** The copy, oldest first. */
  all(): ErasureDocument[] {
    return [...this.#copies.values()]
      .map(({ erasure }) => erasure)
      .sort((a, b) => a.createdAtMs - b.createdAtMs);
  }

  /** The copies of a namespace, and the erasures that this broker is creating there. */
  inNamespace(namespace: string): ErasureDocument[] {
    const unstored = [...this.#creating].filter(({ id }) => !this.#copies.has(id));
    return [...this.all(), ...unstored].filter((erasure) => erasure.namespace === namespace);
  }

  /** Reads an erasure from the store. Like all methods, it rejects with the errors of the store. */
  async get(id: string): Promise<ErasureDocument | undefined> {
    const stored = await read(this.#store, PREFIX + id);
    this.#apply(id, stored);
    return stored && readErasure(stored.value);
  }

  /** Also rejects with `exhausted` if the namespace has too many erasures. */
  async create(erasure: ErasureDocument): Promise<void> {
    requireRoom(this.inNamespace(erasure.namespace), erasure.createdAtMs);
    this.#creating.add(erasure);
    try {
      const { after } = await update(this.#store, PREFIX + erasure.id, () => JSON.stringify(erasure));
      this.#apply(erasure.id, after);
    } finally {
      this.#creating.delete(erasure);
    }
  }

  /** Changes fields of an erasure, unless it is done. `change` may be called several times. */
  async change(
    id: string,
    change: (erasure: ErasureDocument) => Partial<ErasureDocument>,
  ): Promise<ErasureDocument> {
    const { after } = await update(this.#store, PREFIX + id, (stored) => {
      const erasure = stored && readErasure(stored.value);
      if (!erasure || erasure.state === 'done') return undefined;
      const value = JSON.stringify({ ...erasure, ...change(erasure) });
      return value === stored.value ? undefined : value;
    });
    this.#apply(id, after);
    if (!after) throw new HubError('not_found', `the erasure ${id} was removed from the store`);
    return readErasure(after.value);
  }

  async remove(id: string): Promise<void> {
    await update(this.#store, PREFIX + id, () => null);
    this.#apply(id, undefined);
  }

  close(): void {
    this.#watch.stop();
  }

  #apply(id: string, stored: StoredDocument | undefined): void {
    if (stored && stored.revision <= (this.#copies.get(id)?.revision ?? 0)) return;
    const before = this.#copies.get(id)?.erasure;
    try {
      if (stored) this.#copies.set(id, { erasure: readErasure(stored.value), revision: stored.revision });
      else if (!this.#copies.delete(id)) return;
    } catch (error) {
      this.#logger.error({ erasure: id, error: messageOf(error) }, 'ignored an unreadable erasure');
    }
    const after = this.#copies.get(id)?.erasure;
    this.#changed(after?.state === before?.state ? undefined : after);
  }
}
