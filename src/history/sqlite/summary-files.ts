import {
  closeSync,
  constants,
  existsSync,
  fdatasyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  rmSync,
  statSync,
  truncateSync,
  writeSync,
  writevSync,
} from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { Database } from './database.ts';
import { SUMMARY_FILES } from './schema.ts';
import type { Place } from './stub.ts';
import { PAGE_BYTES } from './unused-bytes.ts';

/** A file is flushed whenever it has grown by this much. Flushing much more at once would delay the writes of the log. */
const FLUSH_BYTES = 4 * 1024 * 1024;

/** A file, and how many of its bytes the database refers to. */
export interface SummaryFile {
  readonly id: number;
  readonly bytes: number;
}

/**
 * The files beside the database that hold large summaries. SQLite would cut each into pages, and write every page
 * twice. Changes must run in a transaction.
 *
 * A file belongs to one namespace and one segment, so it is deleted as a whole. It contains each summary once and
 * unchanged. The database has the length of each file, so the bytes of a failed transaction are overwritten.
 *
 * A commit does not wait for the disk. So after a power failure a file may lack summaries, which their checksums reveal.
 */
export class SummaryFiles {
  private readonly database: Database;
  private readonly folder: string;

  constructor(database: Database, folder: string) {
    this.database = database;
    this.folder = folder;
  }

  /** Creates the tables if necessary, and calls {@link tidy}. */
  setUp(): void {
    for (const statement of SUMMARY_FILES) this.database.run(statement);
    this.tidy();
  }

  /** Removes the bytes that no summary refers to, as after a crash or a failed transaction. */
  tidy(): void {
    const { database, folder } = this;
    this.deleteWhere('segment NOT IN (SELECT since_ms FROM segments)');
    const files = database.all<SummaryFile>('SELECT id, bytes FROM summary_files');
    const lengths = new Map(files.map(({ id, bytes }) => [this.pathOf(id), bytes]));
    for (const name of existsSync(folder) ? readdirSync(folder) : []) {
      const path = join(folder, name);
      const length = lengths.get(path);
      if (length === undefined) rmSync(path, { recursive: true });
      else if (statSync(path).size > length) truncateSync(path, length);
    }
  }

  /** The space that the files take, in database pages. */
  get pages(): number {
    return this.database.get<{ pages: number }>('SELECT pages FROM summary_file_pages')!.pages;
  }

  /** The file for further summaries of a namespace in a segment. */
  fileOf(segment: number, namespace: string): SummaryFile {
    const { database } = this;
    const select = 'SELECT id, bytes FROM summary_files WHERE segment = ? AND namespace = ?';
    const insert = 'INSERT INTO summary_files VALUES (NULL, ?, ?, 0) RETURNING id, bytes';
    return (
      database.get<SummaryFile>(select, segment, namespace) ??
      database.get<SummaryFile>(insert, segment, namespace)!
    );
  }

  /** Writes summaries at the end of a file. */
  append({ id, bytes }: SummaryFile, summaries: readonly Uint8Array[]): void {
    const end = summaries.reduce((sum, { length }) => sum + length, bytes);
    // Owner-only, because the files contain payloads.
    mkdirSync(this.folder, { recursive: true, mode: 0o700 });
    const descriptor = openSync(this.pathOf(id), constants.O_WRONLY | constants.O_CREAT, 0o600);
    try {
      if (bytes + writevSync(descriptor, summaries, bytes) < end) throw new Error('the disk is full');
      if (Math.floor(end / FLUSH_BYTES) > Math.floor(bytes / FLUSH_BYTES)) fdatasyncSync(descriptor);
    } finally {
      closeSync(descriptor);
    }
    this.database.run('UPDATE summary_files SET bytes = ? WHERE id = ?', end, id);
    this.addPages(pagesOf(end) - pagesOf(bytes));
  }

  /** Reads a summary; `undefined` if it is missing or damaged. */
  read({ file, offset, length, crc }: Place): Buffer | undefined {
    const path = this.pathOf(file);
    if (!existsSync(path)) return undefined;
    const summary = Buffer.allocUnsafeSlow(length);
    const descriptor = openSync(path, 'r');
    try {
      const isIntact = readSync(descriptor, summary, 0, length, offset) === length && crc32(summary) === crc;
      return isIntact ? summary : undefined;
    } finally {
      closeSync(descriptor);
    }
  }

  /** Overwrites summaries with zeros, durably: after the commit, nothing tells where they were. */
  erase(places: readonly Place[]): void {
    for (const [file, inFile] of Map.groupBy(places, (place) => place.file)) {
      if (!existsSync(this.pathOf(file))) continue;
      const descriptor = openSync(this.pathOf(file), 'r+');
      try {
        for (const { offset, length } of inFile)
          if (writeSync(descriptor, Buffer.alloc(length), 0, length, offset) < length)
            throw new Error('the disk is full');
        fdatasyncSync(descriptor);
      } finally {
        closeSync(descriptor);
      }
    }
  }

  /** Gives the files of the segment `from` to the segment `to`. */
  move(from: number, to: number): void {
    this.database.run('UPDATE summary_files SET segment = ? WHERE segment = ?', to, from);
  }

  deleteSegment(segment: number): void {
    this.deleteWhere('segment = ?', segment);
  }

  /** Deletes the files of one namespace in a segment. */
  deleteShare(segment: number, namespace: string): void {
    this.deleteWhere('segment = ? AND namespace = ?', segment, namespace);
  }

  /** The files go before the commit, which may need their space. */
  private deleteWhere(condition: string, ...values: (number | string)[]): void {
    const sql = `DELETE FROM summary_files WHERE ${condition} RETURNING id, bytes`;
    for (const { id, bytes } of this.database.all<SummaryFile>(sql, ...values)) {
      rmSync(this.pathOf(id), { force: true });
      this.addPages(-pagesOf(bytes));
    }
  }

  private addPages(pages: number): void {
    this.database.run('UPDATE summary_file_pages SET pages = pages + ?', pages);
  }

  private pathOf(id: number): string {
    return join(this.folder, String(id));
  }
}

function pagesOf(bytes: number): number {
  return Math.ceil(bytes / PAGE_BYTES);
}
