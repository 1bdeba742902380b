import { BoundedCache } from '../../../std/collections/bounded-cache.ts';

const CAPACITY = 4096;

/**
 * A stream may learn of the end of a task twice, in either order: from a notice, which is immediate but may be lost, and
 * from the log. This class lets only the first of each pair through. Ids repeat, so it counts instead of remembering.
 */
export class EndPairs {
  /** Unpaired notices, or if negative, unpaired ends from the log. */
  readonly #balances = new BoundedCache<number>(CAPACITY);
  /** The tasks of which the stream has missed a notice. Their end from the log is the only complete one. */
  readonly #incomplete = new BoundedCache<true>(CAPACITY);

  /** Counts an end, and returns whether the stream has yet to hear of it. */
  isNew(source: 'notice' | 'log', mailbox: string, taskId: string): boolean {
    const key = keyOf(mailbox, taskId);
    const step = source === 'notice' ? 1 : -1;
    const balance = (this.#balances.get(key) ?? 0) + step;
    if (balance === 0) this.#balances.delete(key);
    else this.#balances.set(key, balance);
    if (source === 'notice' || !this.#incomplete.get(key)) return balance * step > 0;
    if (balance <= 0) this.#incomplete.delete(key);
    return true;
  }

  /** Records that the stream has missed an update of a task, so that the end from the log gets through. */
  miss(mailbox: string, taskId: string): void {
    this.#incomplete.set(keyOf(mailbox, taskId), true);
  }
}

function keyOf(mailbox: string, taskId: string): string {
  return `${mailbox}\n${taskId}`;
}
