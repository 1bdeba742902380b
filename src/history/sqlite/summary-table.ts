import type { SummaryKey } from '../history.ts';
import type { PageSweeper } from '../page-sweeper.ts';
import type { CoverageTable } from './coverage-table.ts';
import type { Database } from './database.ts';
import type { SharedTable } from './eviction.ts';
import type { Query } from './query.ts';
import { hasFields } from './query.ts';
import { AT_ONE_TIME, KEY, MAX_SERIAL, SERIAL_BITS } from './schema.ts';
import type { SummaryRow } from './segment-eraser.ts';
import { eraseFromSegment } from './segment-eraser.ts';
import type { Segment } from './segment-writer.ts';
import { SegmentWriter } from './segment-writer.ts';
import { ShareTable } from './share-table.ts';
import { decodeStub } from './stub.ts';
import type { Summary } from './summary.ts';
import { readSummary } from './summary.ts';
import { SummaryFiles } from './summary-files.ts';
import type { Condition } from './terms.ts';
import { conditionsOf, namespaceTerm, termPrefixes } from './terms.ts';

/** A segment takes no newer summaries once it has reached one of these limits. */
const SEGMENT = { count: 32_768, bytes: 32 * 1024 * 1024, spanMs: 3_600_000 };
/** With low limits, a segment is at most this share of the history. */
const SEGMENT_SHARE = 1 / 32;

/** How many times, and how many summaries of one time, a scan reads at once. */
const TIMES_PER_READ = 512;
const SUMMARIES_PER_READ = 64;

const SELECT_SEGMENTS = 'SELECT since_ms AS sinceMs, newest_ms AS newestMs, count, bytes FROM segments';
/** No UTF-8 text contains the byte 0xff. Unlike LIKE, a range has no special characters. The prefix is given twice. */
const HAS_PREFIX = "term >= ? AND term < (? || x'ff')";
const SELECT_SUMMARIES = `SELECT key & ${MAX_SERIAL} AS serial, summary ${AT_ONE_TIME} ORDER BY key DESC LIMIT ${SUMMARIES_PER_READ}`;
const SELECT_BEFORE = `SELECT key >> ${SERIAL_BITS} AS endedMs, key & ${MAX_SERIAL} AS serial, summary FROM summaries WHERE key < ${KEY} ORDER BY key DESC LIMIT ${SUMMARIES_PER_READ}`;
const SELECT_AT_TIMES = `SELECT summary FROM json_each(?) CROSS JOIN summaries ON summaries.key BETWEEN (value << ${SERIAL_BITS}) AND ((value << ${SERIAL_BITS}) | ${MAX_SERIAL})`;

/** A step of a scan: a summary that passes all filters but the text, or only the key that the scan has reached. */
export interface ScanStep extends SummaryKey {
  readonly summary?: Summary | undefined;
}

/** The rows of some whole milliseconds, in any order. The scan has then passed all rows from `lowestMs`. */
export interface RowBatch {
  readonly rows: readonly Uint8Array[];
  readonly lowestMs: number;
}

interface Row {
  readonly serial: number;
  /** A summary, or its stub. */
  readonly summary: Uint8Array;
}

/**
 * The summaries in the order of their end, with an inverted index. Changes must run in a transaction.
 *
 * A posting says that some task with a term ended in a certain millisecond. The tasks of a busy broker share most of
 * their terms, so a task then costs two rows, where an SQL index for each filter would cost ten.
 *
 * Postings are sorted by segment first. A segment covers the time from its start to the start of the next one. So
 * inserts of random ids touch few pages however large the table is, and the oldest tasks are deleted as one range. In
 * return, a search for a rare term probes every segment.
 *
 * The row of a large summary is a stub, which points into the {@link SummaryFiles}.
 */
export class SummaryTable implements SharedTable {
  private readonly database: Database;
  private readonly coverage: CoverageTable;
  private readonly shares: ShareTable;
  private readonly files: SummaryFiles | undefined;
  private readonly segmentBytes: number;
  private readonly segmentSpanMs: number;

  constructor(
    database: Database,
    coverage: CoverageTable,
    limits: { readonly maxBytes: number; readonly maxAgeMs: number },
  ) {
    this.database = database;
    this.coverage = coverage;
    this.shares = new ShareTable(database);
    if (database.path !== undefined) this.files = new SummaryFiles(database, `${database.path}-summaries`);
    this.segmentBytes = Math.min(SEGMENT.bytes, limits.maxBytes * SEGMENT_SHARE);
    this.segmentSpanMs = Math.min(SEGMENT.spanMs, limits.maxAgeMs * SEGMENT_SHARE);
  }

  /** Brings the shares of the namespaces and the files up to date. */
  setUp(): void {
    this.shares.setUp();
    this.files?.setUp();
  }

  /** See {@link SummaryFiles.tidy}. */
  tidyFiles(): void {
    this.files?.tidy();
  }

  /** The space that the files of large summaries take, in database pages. */
  get filePages(): number {
    return this.files?.pages ?? 0;
  }

  /** When the last task of the oldest segment ended; `undefined` if the table is empty. */
  get oldestSegmentEndMs(): number | undefined {
    return this.oldestSegment()?.newestMs;
  }

  /** Adds summaries, which may be in any order, and older than those in the table. Exact copies are ignored. */
  insert(summaries: readonly Summary[]): void {
    const byTime = [...Map.groupBy(summaries, ({ endedMs }) => endedMs)].sort(([a], [b]) => a - b);
    const { database, shares, files } = this;
    for (let next = 0; next < byTime.length;) {
      const segment = this.segmentFor(byTime[next]![0]);
      const endMs = this.startAfter(segment);
      const writer = new SegmentWriter({ database, shares, files }, segment);
      const fits = ([endedMs]: (typeof byTime)[number]): boolean =>
        endedMs < endMs && this.takes(segment, endedMs);
      while (next < byTime.length && fits(byTime[next]!)) writer.add(...byTime[next++]!);
      writer.finish();
      this.save(segment);
    }
  }

  /** Sweeps the summaries below a key, newest first. Returns where the next page begins, if there is one. */
  sweep(page: PageSweeper, before: SummaryKey): SummaryKey | undefined {
    const erased: SummaryRow[] = [];
    let next: SummaryKey | undefined = before;
    while (next !== undefined && !page.isFull) {
      const rows: SummaryRow[] = this.database.all<SummaryRow>(SELECT_BEFORE, next.endedMs, next.serial);
      // A stub has everything that a sweep looks at.
      erased.push(...rows.filter(({ summary }) => page.visit(summary)));
      next = rows[SUMMARIES_PER_READ - 1];
    }
    for (const { endedMs, summary } of erased) this.coverage.erased(endedMs, readSummary(summary).namespace);
    const { database, shares, files } = this;
    for (const [sinceMs, rows] of Map.groupBy(erased, ({ endedMs }) => this.segmentAt(endedMs)!.sinceMs)) {
      const segment = this.segmentAt(sinceMs)!;
      eraseFromSegment({ database, shares, files }, segment, rows);
      if (segment.count > 0) this.save(segment);
      else this.deleteSegment(segment);
    }
    return next;
  }

  /** Deletes the summaries and postings of the oldest segment, which must exist. */
  deleteOldestSegment(): void {
    this.deleteSegment(this.oldestSegment()!);
  }

  usage(): Map<string, number> {
    return this.shares.usage();
  }

  /** Deletes the namespace's summaries in the oldest segment that has any. */
  deleteOldestOf(namespace: string): number {
    const share = this.shares.takeOldest(namespace);
    const segment = this.segmentAt(share.segment)!;
    this.coverage.deleted(segment.newestMs, namespace);
    if (share.bytes === segment.bytes) this.deleteSegment(segment);
    else {
      segment.count -= this.deleteFrom(segment, namespace);
      segment.bytes -= share.bytes;
      this.save(this.mergedWithPrevious(segment));
    }
    return share.bytes;
  }

  /**
   * Yields the candidates for a query in descending order of their keys. A step reads at most one segment's postings.
   * The table may change between two steps.
   */
  *scan(query: Query): Generator<ScanStep> {
    const top = highestKey(query.untilMs, query.before);
    for (const { times, segmentMs } of this.candidateTimes(query, top.endedMs)) {
      for (const endedMs of times) {
        for (const row of this.rowsAt(endedMs, endedMs === top.endedMs ? top.serial : MAX_SERIAL))
          yield { endedMs, serial: row.serial, summary: this.candidateIn(row, query) };
      }
      if (segmentMs !== undefined) yield { endedMs: segmentMs, serial: 0 };
    }
  }

  /** Like {@link scan}, but yields unfiltered rows and stubs, many at a time. */
  *batches(query: Query): Generator<RowBatch> {
    for (const { times, segmentMs } of this.candidateTimes(query, query.untilMs - 1)) {
      const rows = this.database.all<Pick<Row, 'summary'>>(SELECT_AT_TIMES, JSON.stringify(times));
      yield { rows: rows.map(({ summary }) => summary), lowestMs: segmentMs ?? times.at(-1)! };
    }
  }

  /** Yields the times that have candidates, in descending order. The last times of a segment come with its start. */
  private *candidateTimes(
    query: Query,
    topMs: number,
  ): Generator<{ times: number[]; segmentMs: number | undefined }> {
    const { sinceMs } = query;
    const conditions = conditionsOf(query);
    const selectTimes = this.database.prepare(
      `${conditions.map(selectPostings).join(' INTERSECT ')} ORDER BY 1 DESC LIMIT ${TIMES_PER_READ}`,
    );
    const terms = conditions.flatMap((it) => ('prefix' in it ? [it.prefix, it.prefix] : it.anyOf));
    // The segment is looked up for each read, because segments may be merged meanwhile.
    for (let highestMs = topMs; ;) {
      const found = this.segmentAt(highestMs);
      if (found === undefined || found.newestMs < sinceMs) return;
      const segment = found.sinceMs;
      const rows = selectTimes.all({ segment, sinceMs, highestMs }, ...terms) as { endedMs: number }[];
      const times = rows.map(({ endedMs }) => endedMs);
      const segmentMs = times.length < TIMES_PER_READ ? segment : undefined;
      yield { times, segmentMs };
      highestMs = (segmentMs ?? times.at(-1)!) - 1;
    }
  }

  private *rowsAt(endedMs: number, highestSerial: number): Generator<Row> {
    for (let highest = highestSerial; highest >= 0;) {
      const rows = this.database.all<Row>(SELECT_SUMMARIES, endedMs, 0, endedMs, highest);
      yield* rows;
      if (rows.length < SUMMARIES_PER_READ) return;
      highest = rows.at(-1)!.serial - 1;
    }
  }

  /** The summary of a row, if it has the fields that the query asks for. */
  private candidateIn(row: Row, query: Query): Summary | undefined {
    const summary = readSummary(row.summary);
    if (!hasFields(summary, query)) return undefined;
    if (!summary.isStub) return summary;
    const { rest, place } = decodeStub(summary.bytes);
    return readSummary(this.files?.read(place) ?? rest);
  }

  private save({ sinceMs, newestMs, count, bytes }: Segment): void {
    this.database.run('REPLACE INTO segments VALUES (?, ?, ?, ?)', sinceMs, newestMs, count, bytes);
  }

  private deleteSegment({ sinceMs, newestMs }: Segment): void {
    const { database } = this;
    database.run(
      `DELETE FROM summaries WHERE key BETWEEN ${KEY} AND ${KEY}`,
      sinceMs,
      0,
      newestMs,
      MAX_SERIAL,
    );
    database.run('DELETE FROM postings WHERE segment = ?', sinceMs);
    database.run('DELETE FROM segments WHERE since_ms = ?', sinceMs);
    this.shares.deleteSegment(sinceMs);
    this.files?.deleteSegment(sinceMs);
  }

  /** Deletes the summaries and postings of one namespace, and returns the number of summaries. */
  private deleteFrom({ sinceMs }: Segment, namespace: string): number {
    const { database } = this;
    const times = 'SELECT ended_ms AS endedMs FROM postings WHERE segment = ? AND term = ?';
    let count = 0;
    for (const { endedMs } of database.all<{ endedMs: number }>(times, sinceMs, namespaceTerm(namespace))) {
      for (const { serial, summary } of this.rowsAt(endedMs, MAX_SERIAL)) {
        if (readSummary(summary).namespace === namespace)
          count += database.run(`DELETE FROM summaries WHERE key = ${KEY}`, endedMs, serial);
      }
    }
    for (const prefix of termPrefixes(namespace))
      database.run(`DELETE FROM postings WHERE segment = ? AND ${HAS_PREFIX}`, sinceMs, prefix, prefix);
    this.files?.deleteShare(sinceMs, namespace);
    return count;
  }

  /** Without merging, a flood of one namespace would leave thousands of tiny segments, which each lookup probes. */
  private mergedWithPrevious(segment: Segment): Segment {
    const previous = this.segmentAt(segment.sinceMs - 1);
    if (previous === undefined) return segment;
    const merged = {
      sinceMs: previous.sinceMs,
      newestMs: segment.newestMs,
      count: previous.count + segment.count,
      bytes: previous.bytes + segment.bytes,
    };
    if (!this.canExtend(merged, merged.newestMs)) return segment;
    this.database.run('UPDATE postings SET segment = ? WHERE segment = ?', merged.sinceMs, segment.sinceMs);
    this.database.run('DELETE FROM segments WHERE since_ms = ?', segment.sinceMs);
    this.shares.move(segment.sinceMs, merged.sinceMs);
    this.files?.move(segment.sinceMs, merged.sinceMs);
    return merged;
  }

  private segmentFor(endedMs: number): Segment {
    const segment = this.segmentAt(endedMs);
    if (segment !== undefined && this.takes(segment, endedMs)) return segment;
    return { sinceMs: endedMs, newestMs: endedMs, count: 0, bytes: 0 };
  }

  /** Segments never overlap, so a late summary joins the segment of its time, even a full one. */
  private takes(segment: Segment, endedMs: number): boolean {
    return endedMs <= segment.newestMs || this.canExtend(segment, endedMs);
  }

  /** When the next segment begins. */
  private startAfter({ sinceMs }: Segment): number {
    const sql = 'SELECT min(since_ms) AS startMs FROM segments WHERE since_ms > ?';
    return this.database.get<{ startMs: number | null }>(sql, sinceMs)!.startMs ?? Infinity;
  }

  /** The latest segment that begins at or before this time. */
  private segmentAt(ms: number): Segment | undefined {
    return this.database.get<Segment>(
      `${SELECT_SEGMENTS} WHERE since_ms <= ? ORDER BY since_ms DESC LIMIT 1`,
      ms,
    );
  }

  private canExtend({ sinceMs, count, bytes }: Segment, endedMs: number): boolean {
    return count < SEGMENT.count && bytes < this.segmentBytes && endedMs - sinceMs < this.segmentSpanMs;
  }

  private oldestSegment(): Segment | undefined {
    return this.database.get<Segment>(`${SELECT_SEGMENTS} ORDER BY since_ms LIMIT 1`);
  }
}

/** The highest key that is below both limits. */
function highestKey(untilMs: number, before: SummaryKey | undefined): SummaryKey {
  const { endedMs, serial } =
    before !== undefined && before.endedMs < untilMs ? before : { endedMs: untilMs, serial: 0 };
  return serial > 0 ? { endedMs, serial: serial - 1 } : { endedMs: endedMs - 1, serial: MAX_SERIAL };
}

/** The anonymous parameters are the condition's terms; a prefix is given twice. */
function selectPostings(condition: Condition): string {
  const term = 'prefix' in condition ? HAS_PREFIX : `term IN (${condition.anyOf.map(() => '?').join(', ')})`;
  return `SELECT DISTINCT ended_ms AS endedMs FROM postings WHERE segment = :segment AND ended_ms BETWEEN :sinceMs AND :highestMs AND ${term}`;
}
