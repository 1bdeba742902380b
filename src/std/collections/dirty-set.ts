import { grown } from './typed-array.ts';

/** A set of small integers that need attention, in the order in which they were added. */
export class DirtySet {
  private marks = new Uint8Array(64);
  private list: number[] = [];

  add(id: number): void {
    if (id >= this.marks.length) this.marks = grown(this.marks, Math.max(id + 1, this.marks.length * 2));
    if (this.marks[id] === 1) return;
    this.marks[id] = 1;
    this.list.push(id);
  }

  get empty(): boolean {
    return this.list.length === 0;
  }

  /** Removes and visits all integers, including those added in the meantime. */
  drain(visit: (id: number) => void): void {
    for (let at = 0; at < this.list.length; at++) {
      const id = this.list[at]!;
      this.marks[id] = 0;
      visit(id);
    }
    this.list = [];
  }
}
