import { closeSync, existsSync, fdatasyncSync, fstatSync, openSync, readSync, writeSync } from 'node:fs';
import { PAGE_BYTES, UnusedBytes } from './unused-bytes.ts';

/** How far a step advances in the file. */
const STEP_PAGES = 1024;
/** The write-ahead log has a header, and then frames. A frame has a header that begins with the number of its page. */
const WAL_HEADER_BYTES = 32;
const FRAME_BYTES = 24 + PAGE_BYTES;
const ZEROS = Buffer.alloc(PAGE_BYTES);

/**
 * One pass over an open database that overwrites its unused bytes with zeros.
 *
 * SQLite's own means don't suffice. `secure_delete` and `incremental_vacuum` miss the stale copies of rows that rebalancing
 * leaves in pages in use. `VACUUM` and `VACUUM INTO` need the file's size once more, so they fail on a full disk, and they
 * block the database throughout. `secure_delete` also slows every eviction, and misses what was deleted before it was on.
 *
 * The database is written between the steps, and SQLite moves the content of pages together with their unused bytes. So
 * a step also wipes the pages that have changed. Only unused bytes change, so a crash at any point is harmless.
 */
export class FileWipe {
  private readonly descriptor: number;
  private readonly walPath: string;
  private readonly changed = new Set<number>();
  /** The pages above this one have been wiped, or are in {@link changed}. */
  private next = Infinity;

  /** @param descriptor the database, opened for reading and writing */
  constructor(descriptor: number, walPath: string) {
    this.descriptor = descriptor;
    this.walPath = walPath;
  }

  /** Call before each checkpoint. */
  noteChanges(): void {
    if (!existsSync(this.walPath)) return;
    const wal = openSync(this.walPath, 'r');
    try {
      const page = Buffer.alloc(4);
      for (let at = WAL_HEADER_BYTES; readSync(wal, page, 0, page.length, at) > 0; at += FRAME_BYTES)
        this.changed.add(page.readUInt32BE(0));
    } finally {
      closeSync(wal);
    }
  }

  /** Wipes some pages, and returns whether the pass is complete. The write-ahead log must be empty. */
  step(): boolean {
    const { descriptor, changed } = this;
    const pages = Math.floor(fstatSync(descriptor).size / PAGE_BYTES);
    const unused = new UnusedBytes((page) => this.read(page));
    const top = Math.min(this.next, pages);
    for (const page of changed) if (page > top && page <= pages) this.wipe(page, unused);
    changed.clear();
    this.next = Math.max(0, top - STEP_PAGES);
    for (let page = this.next + 1; page <= top; page++) this.wipe(page, unused);
    fdatasyncSync(descriptor);
    return this.next === 0;
  }

  private wipe(page: number, unused: UnusedBytes): void {
    const bytes = this.read(page);
    const dirty = unused
      .in(page, bytes)
      .filter(([start, end]) => start < end && bytes.compare(ZEROS, start, end, start, end) !== 0);
    if (dirty.length === 0) return;
    for (const [start, end] of dirty) bytes.fill(0, start, end);
    if (writeSync(this.descriptor, bytes, 0, PAGE_BYTES, (page - 1) * PAGE_BYTES) < PAGE_BYTES)
      throw new Error('the disk is full');
  }

  private read(page: number): Buffer {
    const bytes = Buffer.allocUnsafe(PAGE_BYTES);
    if (readSync(this.descriptor, bytes, 0, PAGE_BYTES, (page - 1) * PAGE_BYTES) < PAGE_BYTES)
      throw new Error(`its database ends before page ${page}`);
    return bytes;
  }
}
