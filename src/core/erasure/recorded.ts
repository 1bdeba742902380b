import { digestList } from './digest.ts';
import type { Findings, FoundTask } from './sweep.ts';
import { noFindings } from './sweep.ts';

/** The digests in the sweeps of one scan, which must fit into a message between brokers. */
export const SCAN_DIGESTS = 50_000;

/** All that the sweeps of one erasure have found, each thing once. */
export class Recorded {
  readonly #tasks = new Map<string, FoundTask>();
  readonly #items = new Set<string>();
  readonly #blobs = new Set<string>();
  readonly #sweepDigests: number;

  constructor(sweepDigests = SCAN_DIGESTS) {
    this.#sweepDigests = sweepDigests;
  }

  get tasks(): number {
    return this.#tasks.size;
  }

  /** The tasks that were unfinished when they were found. */
  get unfinished(): number {
    return this.#count(({ isUnfinished }) => isUnfinished === true);
  }

  /** The sub-tasks whose parent belongs neither to this erasure nor to one of the others. */
  withKeptParent(others: readonly Recorded[]): number {
    const all = [this, ...others];
    return this.#count(({ parent }) => parent !== undefined && !all.some((one) => one.#tasks.has(parent)));
  }

  get blobs(): readonly string[] {
    return [...this.#blobs];
  }

  /** The values of `Sweep.recorded`, one for each sweep. There is at least one. */
  lists(): string[] {
    const digests = [...this.#tasks.keys(), ...this.#items];
    const size = this.#sweepDigests;
    return Array.from({ length: Math.max(1, Math.ceil(digests.length / size)) }, (_, index) =>
      digestList(digests.slice(index * size, (index + 1) * size)),
    );
  }

  /** Adds findings, and appends to `added` what they have changed. */
  add({ tasks, items, blobs }: Findings, added = noFindings()): void {
    for (const task of tasks) {
      const known = this.#tasks.get(task.digest);
      const merged = {
        digest: task.digest,
        parent: known?.parent ?? task.parent,
        isUnfinished: known?.isUnfinished === true || task.isUnfinished === true,
      };
      if (known && known.parent === merged.parent && known.isUnfinished === merged.isUnfinished) continue;
      this.#tasks.set(task.digest, merged);
      added.tasks.push(merged);
    }
    addNew(items, this.#items, added.items);
    addNew(blobs, this.#blobs, added.blobs);
  }

  #count(holds: (task: FoundTask) => boolean): number {
    let count = 0;
    for (const task of this.#tasks.values()) if (holds(task)) count++;
    return count;
  }
}

function addNew(values: readonly string[], known: Set<string>, added: string[]): void {
  for (const value of values) {
    if (!known.has(value)) added.push(value);
    known.add(value);
  }
}
