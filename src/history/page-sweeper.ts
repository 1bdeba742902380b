import type { Item, Sweep, Swept } from '../core/erasure/sweep.ts';
import { Sweeper } from '../core/erasure/sweeper.ts';
import { isDecodeError } from '../wire/codec/decode.ts';
import { itemOfRecord } from '../wire/erasure/items.ts';

/** A page is full at any of these limits. They stand for about 20 ms of work. */
const MAX_PAGE = { items: 1536, bytes: 8 * 2 ** 20, erased: 256, found: 4096 };

/** Judges the records or summaries of one page of a scan. */
export class PageSweeper {
  private readonly sweeper: Sweeper;
  private items = 0;
  private bytes = 0;

  constructor(sweeps: readonly Sweep[]) {
    this.sweeper = new Sweeper(sweeps);
  }

  get swept(): Swept {
    return this.sweeper.swept;
  }

  /** Whether the page should end. */
  get isFull(): boolean {
    const { erased, found } = this.sweeper;
    return (
      this.items >= MAX_PAGE.items ||
      this.bytes >= MAX_PAGE.bytes ||
      erased >= MAX_PAGE.erased ||
      found >= MAX_PAGE.found
    );
  }

  /** Returns whether the store must delete this serialized `agenthub.v1.TaskRecord`. */
  visit(record: Uint8Array): boolean {
    this.items++;
    this.bytes += record.length;
    const item = itemOf(record);
    return item !== undefined && this.sweeper.visit(item);
  }
}

/** A malformed record belongs to no task, and must not stop every erasure. */
function itemOf(record: Uint8Array): Item | undefined {
  try {
    return itemOfRecord(record);
  } catch (error) {
    if (!isDecodeError(error)) throw error;
    return undefined;
  }
}
