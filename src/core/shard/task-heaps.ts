import { grown } from '../../std/collections/typed-array.ts';

/** A binary heap of slots, with the first task at index 0. Only {@link TaskHeaps} changes it. */
export type TaskHeap = number[];

/** The operations on many heaps with one ordering. A task is in at most one of the heaps. */
export class TaskHeaps {
  private readonly before: (a: number, b: number) => boolean;
  /** The index of each task in its heap, by slot. */
  private positions = new Uint32Array(0);

  constructor(before: (a: number, b: number) => boolean) {
    this.before = before;
  }

  push(heap: TaskHeap, slot: number): void {
    if (slot >= this.positions.length) this.positions = grown(this.positions, 2 * slot + 16);
    heap.push(slot);
    this.siftUp(heap, heap.length - 1);
  }

  /** Removes a task that is in the heap. */
  remove(heap: TaskHeap, slot: number): void {
    const last = heap.pop()!;
    if (last === slot) return;
    const at = this.positions[slot]!;
    heap[at] = last;
    this.siftUp(heap, at);
    this.siftDown(heap, this.positions[last]!);
  }

  /** How many tasks of the heap precede the given one, counting up to `max`. */
  countBefore(heap: Readonly<TaskHeap>, slot: number, max: number): number {
    let count = 0;
    for (let index = 0; index < heap.length && count < max; index++)
      if (this.before(heap[index]!, slot)) count++;
    return count;
  }

  private siftUp(heap: TaskHeap, from: number): void {
    const slot = heap[from]!;
    let at = from;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!this.before(slot, heap[parent]!)) break;
      this.put(heap, at, heap[parent]!);
      at = parent;
    }
    this.put(heap, at, slot);
  }

  private siftDown(heap: TaskHeap, from: number): void {
    const slot = heap[from]!;
    let at = from;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= heap.length) break;
      if (child + 1 < heap.length && this.before(heap[child + 1]!, heap[child]!)) child++;
      if (!this.before(heap[child]!, slot)) break;
      this.put(heap, at, heap[child]!);
      at = child;
    }
    this.put(heap, at, slot);
  }

  private put(heap: TaskHeap, at: number, slot: number): void {
    heap[at] = slot;
    this.positions[slot] = at;
  }
}
