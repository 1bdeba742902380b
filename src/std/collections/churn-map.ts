/** The entries move to a new Map after this many deletions for each of them, and at least after so many in all. */
const PER_ENTRY = 8;
const LEAST = 64;
/** No more entries than this are moved, which takes a millisecond. So many grow old anyway. */
const MOST = 10_000;

/**
 * A Map that lives long, for entries that come and go all the time, such as calls that wait for their answers.
 *
 * A plain one keeps all that passes through it from dying young. V8 replaces its table every few deletions, and the former
 * table points to the next. Once one of them is in the old generation, which the first full collection sees to, all that
 * follow are reachable until the next full collection, with their values. So the entries move to a new Map now and then.
 */
export class ChurnMap<Key, Value> {
  private map = new Map<Key, Value>();
  private deleted = 0;
  /** How many iterations have begun and not ended. The entries don't move under them. */
  private visitors = 0;

  get size(): number {
    return this.map.size;
  }

  get(key: Key): Value | undefined {
    return this.map.get(key);
  }

  has(key: Key): boolean {
    return this.map.has(key);
  }

  set(key: Key, value: Value): void {
    this.map.set(key, value);
  }

  /** Returns whether the key was there. */
  delete(key: Key): boolean {
    if (!this.map.delete(key)) return false;
    if (++this.deleted >= LEAST + PER_ENTRY * this.map.size) this.move();
    return true;
  }

  clear(): void {
    if (this.visitors > 0) this.map.clear();
    else if (this.map.size > 0) this.map = new Map();
  }

  keys(): Generator<Key, undefined> {
    return this.visit((map) => map.keys());
  }

  values(): Generator<Value, undefined> {
    return this.visit((map) => map.values());
  }

  /** Like that of a Map: in the order of insertion, and it sees what changes meanwhile. */
  [Symbol.iterator](): Generator<[Key, Value], undefined> {
    return this.visit((map) => map.entries());
  }

  private *visit<Item>(items: (map: Map<Key, Value>) => Iterable<Item>): Generator<Item, undefined> {
    this.visitors++;
    try {
      yield* items(this.map);
    } finally {
      this.visitors--;
    }
  }

  private move(): void {
    if (this.visitors > 0 || this.map.size > MOST) return;
    this.map = new Map(this.map);
    this.deleted = 0;
  }
}
