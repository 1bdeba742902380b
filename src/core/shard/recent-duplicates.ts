import { sequenceOf } from './task-table.ts';

/** Whether a published task was new or a duplicate; `unknown` if the owner no longer has the information. */
export const DuplicateStatus = { unknown: 0, created: 1, duplicate: 2 } as const;
export type DuplicateStatus = (typeof DuplicateStatus)[keyof typeof DuplicateStatus];

/** Entries of a stored `tasks` record. */
export interface StoredEntries {
  readonly sequence: number;
  readonly tag: number;
  readonly indexes: readonly number[];
}

/** The minimum number of duplicates that are remembered. */
const CAPACITY = 16_384;

/** The duplicates in the records from `first` on: the record's tag by the task's order. */
interface Generation {
  readonly first: number;
  readonly tags: Map<number, number>;
}

/** Remembers which entries of recent records were dropped as duplicates, to report them to their publishers. */
export class RecentDuplicates {
  private readonly capacity: number;
  private older: Generation;
  private newer: Generation;

  /** `first` is the sequence number of the first record whose duplicates are all added. */
  constructor(first: number, capacity = CAPACITY) {
    this.capacity = capacity;
    this.older = this.newer = { first, tags: new Map() };
  }

  /** Adds a duplicate of the record that is being applied. */
  add(order: number, tag: number): void {
    this.newer.tags.set(order, tag);
    if (this.newer.tags.size < this.capacity) return;
    this.older = this.newer;
    this.newer = { first: sequenceOf(order) + 1, tags: new Map() };
  }

  /** The status of an entry of a record that has been applied. */
  statusOf(order: number, tag: number): DuplicateStatus {
    const { older, newer } = this;
    if ((newer.tags.get(order) ?? older.tags.get(order)) === tag) return DuplicateStatus.duplicate;
    return sequenceOf(order) >= older.first ? DuplicateStatus.created : DuplicateStatus.unknown;
  }
}
