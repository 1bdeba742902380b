import { crc32 } from 'node:zlib';
import type { Database } from './database.ts';
import { AT_ONE_TIME, KEY, MAX_SERIAL } from './schema.ts';
import type { ShareTable } from './share-table.ts';
import { encodeStub, POSITION_BYTES } from './stub.ts';
import type { Summary } from './summary.ts';
import type { SummaryFile, SummaryFiles } from './summary-files.ts';
import { addSharedTerms, idTerm } from './terms.ts';

/** A summary with at least this many bytes of payloads is stored in a file. */
const MIN_FILED_BYTES = 1024;
/** The approximate size of a posting, without its term. */
export const POSTING_BYTES = 20;

const INSERT_SUMMARY = `INSERT INTO summaries VALUES (${KEY}, ?)`;
const INSERT_POSTINGS = 'INSERT OR IGNORE INTO postings SELECT ?, ?, value FROM json_each(?)';
const SELECT_LAST_SERIAL = `SELECT key & ${MAX_SERIAL} AS serial ${AT_ONE_TIME} ORDER BY key DESC LIMIT 1`;
/** A row may have a large summary whole, so a copy is either the summary, or begins like its row. */
const SELECT_COPY = `SELECT 1 ${AT_ONE_TIME} AND (summary = ? OR substr(summary, 1, ?) = ?)`;

/** A row of the table `segments`. */
export interface Segment {
  readonly sinceMs: number;
  newestMs: number;
  count: number;
  bytes: number;
}

/** Where a {@link SegmentWriter} writes. A database in memory has no files. */
export interface SegmentTables {
  readonly database: Database;
  readonly shares: ShareTable;
  readonly files: SummaryFiles | undefined;
}

/** What a writer has added for one namespace. */
interface Addition {
  bytes: number;
  /** The summaries for the file, and where the next one will begin. */
  filed?: { readonly file: SummaryFile; readonly summaries: Uint8Array[]; end: number };
}

/** Adds summaries to one segment within one transaction, and updates the segment's totals in memory. */
export class SegmentWriter {
  private readonly tables: SegmentTables;
  private readonly segment: Segment;
  private readonly additions = new Map<string, Addition>();
  /** The times of each term other than an id. Inserting them in the order of the index reads each page once. */
  private readonly shared = new Map<string, number[]>();

  constructor(tables: SegmentTables, segment: Segment) {
    this.tables = tables;
    this.segment = segment;
  }

  /** Adds the summaries of the tasks that ended in one millisecond. Exact copies are ignored. */
  add(endedMs: number, summaries: readonly Summary[]): void {
    const { segment } = this;
    const firstSerial = endedMs > segment.newestMs ? 0 : this.nextSerial(endedMs);
    const added: Summary[] = [];
    for (const summary of summaries)
      if (this.insert(summary, firstSerial + added.length)) added.push(summary);
    for (const [namespace, group] of Map.groupBy(added, (summary) => summary.namespace)) {
      const terms = new Set<string>();
      for (const summary of group) addSharedTerms(summary, terms);
      for (const term of terms) {
        if (this.shared.get(term)?.push(endedMs) === undefined) this.shared.set(term, [endedMs]);
        this.charge(namespace, POSTING_BYTES + term.length);
      }
    }
    segment.count += added.length;
    segment.newestMs = Math.max(segment.newestMs, endedMs);
  }

  /** Writes the remaining postings, the files and the shares. The caller saves the segment. */
  finish(): void {
    const { database, shares, files } = this.tables;
    for (const term of [...this.shared.keys()].sort())
      database.run(INSERT_POSTINGS, this.segment.sinceMs, term, JSON.stringify(this.shared.get(term)));
    for (const [namespace, { bytes, filed }] of this.additions) {
      if (filed && filed.summaries.length > 0) files!.append(filed.file, filed.summaries);
      if (bytes > 0) shares.add(this.segment.sinceMs, namespace, bytes);
    }
  }

  /** Inserts the row of a summary and the posting of its id. Returns false for a copy. */
  private insert(summary: Summary, serial: number): boolean {
    const { namespace, endedMs, bytes } = summary;
    const { length } = bytes;
    const filed = this.filedFor(summary);
    const place = filed && { crc: crc32(bytes), length, file: filed.file.id, offset: filed.end };
    const row = place ? encodeStub(summary, place) : bytes;
    const id = idTerm(summary);
    if (!this.addPosting(id, endedMs) && this.hasCopy(summary, row)) return false;
    this.tables.database.run(INSERT_SUMMARY, endedMs, serial, row);
    this.charge(namespace, row.length + POSTING_BYTES + id.length + (filed ? length : 0));
    if (filed) {
      filed.summaries.push(bytes);
      filed.end += length;
    }
    return true;
  }

  /** The file part of the namespace's addition, if the summary belongs into a file. */
  private filedFor({ namespace, payloadBytes }: Summary): Addition['filed'] {
    const { files } = this.tables;
    if (files === undefined || payloadBytes < MIN_FILED_BYTES) return undefined;
    const addition = this.additionOf(namespace);
    if (addition.filed) return addition.filed;
    const file = files.fileOf(this.segment.sinceMs, namespace);
    return (addition.filed = { file, summaries: [], end: file.bytes });
  }

  private hasCopy({ endedMs, bytes }: Summary, row: Uint8Array): boolean {
    const start = row === bytes ? null : row.subarray(0, -POSITION_BYTES);
    const values = [endedMs, 0, endedMs, MAX_SERIAL, bytes, start?.length ?? 0, start];
    return this.tables.database.get(SELECT_COPY, ...values) !== undefined;
  }

  private nextSerial(endedMs: number): number {
    const { database } = this.tables;
    const last = database.get<{ serial: number }>(SELECT_LAST_SERIAL, endedMs, 0, endedMs, MAX_SERIAL);
    return (last?.serial ?? -1) + 1;
  }

  /** Returns whether the posting is new. */
  private addPosting(term: string, endedMs: number): boolean {
    const sql = 'INSERT OR IGNORE INTO postings VALUES (?, ?, ?)';
    return this.tables.database.run(sql, this.segment.sinceMs, term, endedMs) > 0;
  }

  private charge(namespace: string, bytes: number): void {
    this.additionOf(namespace).bytes += bytes;
    this.segment.bytes += bytes;
  }

  private additionOf(namespace: string): Addition {
    let addition = this.additions.get(namespace);
    if (addition === undefined) this.additions.set(namespace, (addition = { bytes: 0 }));
    return addition;
  }
}
