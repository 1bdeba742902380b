/** Keeps the keys with the largest sums, in bounded memory. A key that was evicted starts again from zero. */
export class LargestSums {
  readonly #keep: number;
  #sums = new Map<string, number>();
  #hasEvicted = false;

  /** Holds up to twice `keep` keys, so that it rarely has to sort. */
  constructor(keep: number) {
    this.#keep = keep;
  }

  /** Whether keys are missing. */
  get hasEvicted(): boolean {
    return this.#hasEvicted;
  }

  add(key: string, amount: number): void {
    this.#sums.set(key, (this.#sums.get(key) ?? 0) + amount);
    if (this.#sums.size <= 2 * this.#keep) return;
    this.#sums = new Map([...this.#sums].sort(([, a], [, b]) => b - a).slice(0, this.#keep));
    this.#hasEvicted = true;
  }

  /** The keys with their sums, in no particular order. */
  entries(): Iterable<readonly [key: string, sum: number]> {
    return this.#sums;
  }
}
