import { BoundedCache } from '../../std/collections/bounded-cache.ts';

const CAPACITY = 4096;

/**
 * A stream may learn of the end of a task twice, in either order: from a notice, which is immediate but may be lost, and
 * from the log. This class lets only the first of each pair through. Ids repeat, so it counts instead of remembering.
 */
export class EndPairs {
  /** Unpaired notices, or if negative, unpaired ends from the log. */
  readonly #balances = new BoundedCache<number>(CAPACITY);

  /** Counts an end, and returns whether the stream has yet to hear of it. */
  isNew(source: 'notice' | 'log', mailbox: string, taskId: string): boolean {
    const key = `${mailbox}\n${taskId}`;
    const step = source === 'notice' ? 1 : -1;
    const balance = (this.#balances.get(key) ?? 0) + step;
    if (balance === 0) this.#balances.delete(key);
    else this.#balances.set(key, balance);
    return balance * step > 0;
  }
}
