import { grown } from './typed-array.ts';

/** Children per node. This is flatter than a binary heap, and the keys of siblings fill half a cache line. */
const ARITY = 4;
const ABSENT = 0;

/**
 * A min-heap of slots (small integers), each with a key. A slot can be in the heap only once. It holds the timers of
 * tasks: the slot is the task's, the key is the time.
 *
 * There are no objects per entry, only 16 bytes in typed arrays, which grow with the number of entries and with the
 * highest slot. Operations take O(log n).
 */
export class SlotHeap {
  /** Indexed by position in the heap. */
  private keys = new Float64Array(16);
  private slots = new Uint32Array(16);
  private count = 0;
  /** Indexed by slot: its position + 1, or ABSENT. */
  private positions = new Uint32Array(16);

  get size(): number {
    return this.count;
  }

  has(slot: number): boolean {
    return slot < this.positions.length && this.positions[slot] !== ABSENT;
  }

  /** Adds `slot`, or moves it if it is already there. `key` may be Infinity, but not NaN. */
  push(slot: number, key: number): void {
    if (Number.isNaN(key)) throw new RangeError(`the key of slot ${slot} is not a number`);
    if (this.has(slot)) {
      this.sift(this.positions[slot]! - 1, slot, key);
      return;
    }
    if (this.count === this.slots.length) {
      this.keys = grown(this.keys, 2 * this.count);
      this.slots = grown(this.slots, 2 * this.count);
    }
    if (slot >= this.positions.length)
      this.positions = grown(this.positions, Math.max(2 * this.positions.length, slot + 1));
    this.sift(this.count++, slot, key);
  }

  /** Removes `slot`. Returns whether it was in the heap. */
  remove(slot: number): boolean {
    if (!this.has(slot)) return false;
    const position = this.positions[slot]! - 1;
    this.positions[slot] = ABSENT;
    const last = --this.count;
    if (position !== last) {
      this.sift(position, this.slots[last]!, this.keys[last]!);
    }
    return true;
  }

  /** The smallest key, or Infinity if the heap is empty. */
  peekKey(): number {
    return this.count === 0 ? Infinity : this.keys[0]!;
  }

  /** The slot with the smallest key, or -1. */
  peek(): number {
    return this.count === 0 ? -1 : this.slots[0]!;
  }

  /** Removes and returns the slot with the smallest key, or returns -1 if the heap is empty. */
  pop(): number {
    const slot = this.peek();
    if (slot >= 0) this.remove(slot);
    return slot;
  }

  /** Sifts an entry up or down from `start`, whose former entry may be overwritten. */
  private sift(start: number, slot: number, key: number): void {
    let position = start;
    while (position > 0) {
      const parent = Math.floor((position - 1) / ARITY);
      if (key >= this.keys[parent]!) break;
      this.put(position, this.slots[parent]!, this.keys[parent]!);
      position = parent;
    }
    for (;;) {
      const child = this.smallestChild(position);
      if (child < 0 || key < this.keys[child]!) break;
      this.put(position, this.slots[child]!, this.keys[child]!);
      position = child;
    }
    this.put(position, slot, key);
  }

  /** The smallest child of `position`, or -1. */
  private smallestChild(position: number): number {
    const start = position * ARITY + 1;
    if (start >= this.count) return -1;
    const end = Math.min(start + ARITY, this.count);
    let first = start;
    for (let child = start + 1; child < end; child++) {
      if (this.keys[child]! < this.keys[first]!) first = child;
    }
    return first;
  }

  private put(position: number, slot: number, key: number): void {
    this.keys[position] = key;
    this.slots[position] = slot;
    this.positions[slot] = position + 1;
  }
}
