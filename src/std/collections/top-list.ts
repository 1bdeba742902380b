/** Keeps the first `size` of many items that arrive in any order, without sorting all of them. */
export class TopList<T> {
  /** Only items before this one can still be among the first. Lets callers skip most items of a long list. */
  bound: T | undefined;
  private readonly size: number;
  private readonly compare: (a: T, b: T) => number;
  private readonly items: T[] = [];

  constructor(size: number, compare: (a: T, b: T) => number) {
    this.size = size;
    this.compare = compare;
  }

  offer(item: T): void {
    if (this.bound !== undefined && this.compare(item, this.bound) >= 0) return;
    if (this.items.push(item) >= 2 * this.size) this.finish();
  }

  /** The first items so far, sorted. */
  finish(): readonly T[] {
    const { items, size } = this;
    items.sort(this.compare);
    if (items.length < size) return items;
    items.length = size;
    this.bound = items.at(-1);
    return items;
  }
}
