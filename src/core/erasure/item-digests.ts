import type { IdKey } from '../../std/hash/id-hash.ts';
import { namespaceOf, qualified } from '../namespace.ts';
import { digestOf } from './digest.ts';
import type { HashedSelector } from './selector.ts';
import type { Item } from './sweep.ts';

/** The digests of an item under one salt. Hashing is most of a sweep's work, so all sweeps with that salt share them. */
export class ItemDigests {
  readonly task: string;
  /** The parent, if there is one, and then the origins. */
  readonly ancestors: readonly string[];
  /** Set if the item has ancestors or blobs. The ancestors tell a descendant from a task with the same id in another tree. */
  readonly details: string | undefined;
  /** In the order of `Item.nodes`. */
  readonly nodes: readonly string[];
  readonly #item: Item;
  readonly #key: IdKey;
  #conversation: string | undefined;
  #headers: readonly string[] | undefined;
  #lineage: readonly string[] | undefined;

  constructor(item: Item, key: IdKey) {
    const { task, parent, origins, blobs, nodes } = item;
    this.#item = item;
    this.#key = key;
    this.task = digestOf(key, task.mailbox, task.id);
    this.ancestors = (parent ? [parent, ...origins] : origins).map((one) =>
      digestOf(key, one.mailbox, one.id),
    );
    const details = [...this.ancestors, ...blobs];
    this.details = details.length === 0 ? undefined : digestOf(key, this.task, ...details);
    this.nodes = nodes.map(({ mailbox, id }) =>
      digestOf(key, qualified(namespaceOf(task.mailbox), mailbox), id),
    );
  }

  /** Whether the item's lineage says that the selector, which has this salt, selects an ancestor. */
  descendsFrom({ ancestor }: HashedSelector): boolean {
    const { lineage } = this.#item;
    if (!lineage || ancestor === undefined) return false;
    return (this.#lineage ??= lineage.fingerprints.map((one) => digestOf(this.#key, one))).includes(ancestor);
  }

  /** Whether the selector, which has this salt, selects the item. */
  matches({ kind, digest }: HashedSelector): boolean {
    const { contextId, headers } = this.#item;
    switch (kind) {
      case 'task':
        // No store may have the selected task any more, as after a broadcast.
        return this.task === digest || this.ancestors.includes(digest);
      case 'conversation':
        return contextId !== '' && (this.#conversation ??= digestOf(this.#key, contextId)) === digest;
      case 'header':
        return (this.#headers ??= headers.map((header) => digestOf(this.#key, ...header))).includes(digest);
    }
  }
}
