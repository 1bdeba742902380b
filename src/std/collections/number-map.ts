import { mix } from '../hash/murmur3.ts';

const MIN_CAPACITY = 16;

/**
 * A map from non-negative safe integers (below 2^53) to unsigned 32-bit integers, without an object per entry. It finds
 * the slot of a task by its order in the log.
 *
 * It uses open addressing with linear probing in two typed arrays, with 12 bytes per cell. Deletion shifts entries back
 * (Knuth, TAOCP 3, 6.4, algorithm R), so no tombstones accumulate. The map doubles when it is more than 4/5 full and
 * halves when it is less than 1/5 full: while it grows, an entry takes 15 to 30 bytes.
 */
export class NumberMap {
  /** Key + 1, so that zeroed memory means empty cells. */
  private keys = new Float64Array(MIN_CAPACITY);
  private values = new Uint32Array(MIN_CAPACITY);
  private mask = MIN_CAPACITY - 1;
  private count = 0;

  get size(): number {
    return this.count;
  }

  /** The size of the typed arrays in bytes. */
  get byteLength(): number {
    return this.keys.byteLength + this.values.byteLength;
  }

  /** The value of `key`, or -1 if there is none. */
  get(key: number): number {
    const cell = this.find(key);
    return this.keys[cell] === 0 ? -1 : this.values[cell]!;
  }

  /** Sets the value of `key`. */
  set(key: number, value: number): void {
    const cell = this.find(key);
    this.values[cell] = value;
    if (this.keys[cell] !== 0) return;
    this.keys[cell] = key + 1;
    this.count++;
    if (this.count * 5 > (this.mask + 1) * 4) this.resize((this.mask + 1) * 2);
  }

  /** Deletes `key`. Returns whether it was there. */
  delete(key: number): boolean {
    let hole = this.find(key);
    if (this.keys[hole] === 0) return false;
    const mask = this.mask;
    for (let cell = (hole + 1) & mask; this.keys[cell] !== 0; cell = (cell + 1) & mask) {
      const ideal = hashOf(this.keys[cell]! - 1) & mask;
      // An entry may move back into the hole, unless its probing starts behind the hole.
      if (((cell - ideal) & mask) < ((cell - hole) & mask)) continue;
      this.keys[hole] = this.keys[cell]!;
      this.values[hole] = this.values[cell]!;
      hole = cell;
    }
    this.keys[hole] = 0;
    this.count--;
    const capacity = mask + 1;
    if (this.count * 5 < capacity && capacity > MIN_CAPACITY) this.resize(capacity / 2);
    return true;
  }

  /** The cell of `key`, or the empty cell where it would go. */
  private find(key: number): number {
    const stored = key + 1;
    const keys = this.keys;
    const mask = this.mask;
    let cell = hashOf(key) & mask;
    while (keys[cell] !== 0 && keys[cell] !== stored) cell = (cell + 1) & mask;
    return cell;
  }

  private resize(capacity: number): void {
    const keys = this.keys;
    const values = this.values;
    this.keys = new Float64Array(capacity);
    this.values = new Uint32Array(capacity);
    this.mask = capacity - 1;
    for (let from = 0; from < keys.length; from++) {
      if (keys[from] === 0) continue;
      const cell = this.find(keys[from]! - 1);
      this.keys[cell] = keys[from]!;
      this.values[cell] = values[from]!;
    }
  }
}

function hashOf(key: number): number {
  const high = Math.floor(key / 0x1_0000_0000);
  return mix((key >>> 0) ^ Math.imul(high, 0x9e3779b1));
}
