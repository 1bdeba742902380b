import type { SweepPage } from '../../core/erasure/sweep.ts';
import type { Clock } from '../../std/clock.ts';
import { messageOf } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import { isDecodeError } from '../../wire/codec/decode.ts';
import type { CostGap, CostPart, CostQuery } from '../cost-query.ts';
import type { Period } from '../period.ts';
import { mergePeriods } from '../period.ts';
import type { RecordPage, RecordRange } from '../history.ts';
import { pageToken, parsePageToken } from '../history.ts';
import type { PageSweeper } from '../page-sweeper.ts';
import { sumPart } from './cost-scan.ts';
import { CoverageTable } from './coverage-table.ts';
import type { Database } from './database.ts';
import type { SharedTable } from './eviction.ts';
import { evictions } from './eviction.ts';
import { GapTable } from './gap-table.ts';
import type { Query } from './query.ts';
import type { Replacement, StoredRecord } from './record-table.ts';
import { RecordTable } from './record-table.ts';
import type { Page } from './search.ts';
import { collectPage } from './search.ts';
import type { Summary } from './summary.ts';
import { MAX_TIME_MS, readSummary, recordsOf } from './summary.ts';
import { SummaryTable } from './summary-table.ts';
import { PAGE_BYTES } from './unused-bytes.ts';

/** The share of the database that records may take. The index gets whatever they leave, and never evicts a record. */
const RECORD_SHARE = 3 / 4;
/** Bounds a transaction, and with it the write-ahead log, when many records are deleted at once. */
const RECORDS_PER_DELETE = 256;
/** A full table is reduced to this share of its limit, because finding the largest namespace reads a whole index. */
const TRIMMED_SHARE = 63 / 64;
/** The pages that a record may need in addition to its bytes, as a share of them. */
const RECORD_OVERHEAD = 1 / 64;

/** How long the parts and pages of a sum may take, in milliseconds. */
const QUERY_MARGIN_MS = 600_000;

/** Where the history is stored, and how much of it. */
export interface StoreSettings {
  /** An existing folder; `undefined` keeps the history in memory. */
  readonly dir: string | undefined;
  readonly maxAgeMs: number;
  /** Limits the database together with its write-ahead log and the files of large summaries. */
  readonly maxBytes: number;
  /** Whether records are flushed to disk (fsync) before they are acknowledged. */
  readonly flushRecords: boolean;
  /** Whether a corrupt file is replaced by an empty one, because it is only a copy. */
  readonly isCopy?: boolean;
}

/** One transaction on the search index. */
export interface IndexUpdate {
  /** Serialized `agenthub.v1.TaskRecords`. */
  readonly batches: readonly Uint8Array[];
  readonly gaps: readonly Period[];
  /** For a source that can be read again: how far the source has been read. */
  readonly position?: string | undefined;
  /**
   * For a source that is lost in a crash: tasks that ended since this time may still be missing. If this update is the
   * last one before the database is opened again, the time from then on becomes a gap.
   */
  readonly unwrittenSinceMs?: number | undefined;
  /** The source has had the summaries since this time. The earliest time of all updates is the start of the history. */
  readonly beganMs?: number | undefined;
  /** The source may lack summaries up to this time, because they were erased from it. */
  readonly erasedUntilMs?: number | undefined;
}

/** A page of a search, with the gaps in the searched time. */
export interface SearchResult extends Page {
  readonly gaps: readonly Period[];
}

/** The dependencies of a {@link Store}. */
export interface StoreOptions extends Omit<StoreSettings, 'dir'> {
  readonly clock: Clock;
  readonly logger: Pick<Logger, 'warn' | 'error'>;
}

/** The operations on an open history database. They block, so they belong in a worker thread. */
export class Store {
  private readonly database: Database;
  private readonly options: StoreOptions;
  private readonly records: RecordTable;
  private readonly summaries: SummaryTable;
  private readonly gaps: GapTable;
  private readonly coverage: CoverageTable;
  private readonly maxRecordPages: number;

  constructor(database: Database, options: StoreOptions) {
    this.database = database;
    this.options = options;
    this.records = new RecordTable(database);
    this.coverage = new CoverageTable(database);
    this.summaries = new SummaryTable(database, this.coverage, options);
    this.gaps = new GapTable(database);
    this.maxRecordPages = Math.floor(database.maxUsedPages * RECORD_SHARE);
    database.transaction(() => {
      this.records.setUp();
      this.summaries.setUp();
      this.coverage.setUp();
    });
  }

  /** Turns the time that the last writer left unwritten into a gap. Call once after opening. */
  recover(): void {
    const sql = 'SELECT unwritten_since_ms AS sinceMs FROM state';
    const { sinceMs } = this.database.get<{ sinceMs: number | null }>(sql)!;
    if (sinceMs === null) return;
    const gaps = [{ sinceMs, untilMs: Math.max(sinceMs, this.now()) }];
    this.append({ batches: [], gaps, position: this.position() });
  }

  /** Stores records in one transaction. A record that can never fit is dropped. */
  putRecords(records: readonly StoredRecord[]): void {
    const { logger, flushRecords } = this.options;
    const maxBytes = this.maxRecordPages * TRIMMED_SHARE * PAGE_BYTES * (1 - RECORD_OVERHEAD);
    const admit = (stored: StoredRecord): Replacement => {
      const { mailbox, id, record } = stored;
      if (record.length <= maxBytes) return stored;
      logger.warn(
        { mailbox, task: id, bytes: record.length },
        'a task record is too large for history.maxBytes, and was dropped',
      );
      return { mailbox, id };
    };
    this.database.transaction(() => this.records.put(records.map(admit), this.now()), {
      flush: flushRecords,
    });
  }

  /** The serialized record with this key. */
  getRecord(mailbox: string, id: string): Uint8Array | undefined {
    return this.records.get(mailbox, id, this.retainedSinceMs());
  }

  /** See `RecordStore.scan`. */
  scanRecords(range: RecordRange | undefined, maxBytes: number): RecordPage {
    return this.records.scan(range, maxBytes, this.retainedSinceMs());
  }

  /** Applies an update to the index. */
  append({ batches, gaps, position, unwrittenSinceMs, beganMs, erasedUntilMs }: IndexUpdate): void {
    const { database } = this;
    const summaries = this.readSummaries(batches);
    const unwritten = unwrittenSinceMs === undefined ? null : Math.floor(unwrittenSinceMs);
    const apply = (): void => {
      this.summaries.insert(summaries);
      for (const gap of gaps) this.gaps.add(gap);
      if (beganMs !== undefined) this.coverage.began(beganMs);
      if (erasedUntilMs !== undefined) this.coverage.erasedUnread(erasedUntilMs);
      database.run('UPDATE state SET position = ?, unwritten_since_ms = ?', position ?? null, unwritten);
    };
    // A power failure may lose summaries, but not the first update of a writer, which makes the loss a gap.
    database.transaction(apply, { flush: this.options.flushRecords && batches.length === 0 });
  }

  /** The position of the last update. */
  position(): string | undefined {
    return (
      this.database.get<{ position: string | null }>('SELECT position FROM state')!.position ?? undefined
    );
  }

  /** The newest match of a query that has few candidates, and no text. */
  find(query: Query): Uint8Array | undefined {
    for (const { summary } of this.summaries.scan(this.withinRetention(query)))
      if (summary !== undefined) return summary.bytes;
    return undefined;
  }

  /** One page of the matches of a query. Other operations may run meanwhile. */
  async search(requested: Query): Promise<SearchResult> {
    const query = this.withinRetention(requested);
    const gaps = mergePeriods(this.gaps.overlapping({ sinceMs: query.sinceMs, untilMs: query.untilMs - 1 }));
    return { ...(await collectPage(this.summaries.scan(query), query, this.options.clock)), gaps };
  }

  /** Sums the newest part of a period. Other operations may run meanwhile. */
  async sumCost(requested: CostQuery): Promise<CostPart> {
    const { namespace, mailbox, requester, untilMs } = requested;
    const beginningMs = this.beginningOf(namespace);
    // A period that ends before the history is one gap, and not an empty period.
    const sinceMs = requested.sinceMs ?? (beginningMs < untilMs ? beginningMs : 0);
    const filters = { namespace, mailbox, requester, headers: [], outcomes: [] };
    const query = this.withinRetention({ ...filters, sinceMs, untilMs, limit: Infinity });
    const part = await sumPart(this.summaries.batches(query), requested, this.options.clock);
    // After the scan, because tasks may be deleted while it runs.
    const lost = this.gaps.overlapping({ sinceMs, untilMs: untilMs - 1 });
    const gaps: CostGap[] = [
      ...part.gaps,
      ...this.coverage.gapsOf(namespace, query.sinceMs > sinceMs ? query.sinceMs : 0),
      ...lost.map((gap) => ({ ...gap, cause: 'lost' as const })),
    ];
    return { ...part, sinceMs, gaps };
  }

  /** See `HistoryEraser.sweep`. A cursor is the sequence of a record, or the page token of a summary. */
  sweep(page: PageSweeper, cursor: string): SweepPage {
    const sweep = (): string | undefined => {
      let before = { endedMs: MAX_TIME_MS, serial: 0 };
      if (cursor.includes('-')) before = parsePageToken(cursor);
      else {
        const sequence = this.records.sweep(page, Number(cursor) || Number.MAX_SAFE_INTEGER);
        if (sequence !== undefined) return String(sequence);
      }
      const key = this.summaries.sweep(page, before);
      return key && pageToken(key);
    };
    const next = this.database.transaction(sweep, { flush: true });
    return { ...page.swept, next };
  }

  /** Does a step in removing the bytes of deleted data from the files, and returns whether they are gone. */
  scrub(): boolean {
    if (!this.database.wipe()) return false;
    this.database.transaction(() => this.summaries.tidyFiles());
    return true;
  }

  /** Deletes records and summaries until the database is within its limits of age and size. */
  trim(): void {
    const { database, records, summaries } = this;
    const sinceMs = this.retainedSinceMs();
    while (records.hasExpired(sinceMs)) {
      database.transaction(() => {
        for (let count = 0; count < RECORDS_PER_DELETE && records.hasExpired(sinceMs); count++)
          records.deleteOldest();
      });
    }
    while ((summaries.oldestSegmentEndMs ?? Infinity) < sinceMs) {
      database.transaction(() => {
        summaries.deleteOldestSegment();
        this.gaps.deleteBefore(sinceMs);
        this.coverage.deleteBefore(sinceMs);
      });
    }
    this.evict(records, () => records.pages / this.maxRecordPages, RECORDS_PER_DELETE);
    this.evict(summaries, () => (database.usedPages + summaries.filePages) / database.maxUsedPages, 1);
    database.shrink(summaries.filePages);
  }

  /** Makes room in a table, if its `fill` exceeds 1. */
  private evict(table: SharedTable, fill: () => number, stepsPerTransaction: number): void {
    if (fill() <= 1) return;
    const steps = evictions(table);
    const deleteSome = (): boolean => {
      for (let count = 0; count < stepsPerTransaction; count++)
        if (fill() <= TRIMMED_SHARE || steps.next().done) return false;
      return true;
    };
    while (this.database.transaction(deleteSome));
    this.database.transaction(() => this.gaps.deleteBefore(this.retainedSinceMs()));
  }

  private readSummaries(batches: readonly Uint8Array[]): Summary[] {
    const summaries: Summary[] = [];
    for (const batch of batches) {
      this.skipIfMalformed(() => {
        for (const record of recordsOf(batch))
          this.skipIfMalformed(() => summaries.push(readSummary(record)));
      });
    }
    return summaries;
  }

  private skipIfMalformed(read: () => void): void {
    try {
      read();
    } catch (error) {
      if (!isDecodeError(error)) throw error;
      this.options.logger.error({ error: messageOf(error) }, 'malformed summaries were dropped');
    }
  }

  /** Expired rows are deleted with a delay, but are hidden at once. */
  private withinRetention(query: Query): Query {
    return { ...query, sinceMs: Math.max(query.sinceMs, this.retainedSinceMs()) };
  }

  /** The time from which the limits have deleted nothing of a namespace, and will not during a query. */
  private beginningOf(namespace: string): number {
    const starts = this.coverage
      .gapsOf(namespace)
      .filter(({ cause }) => cause !== 'erased')
      .map(({ untilMs }) => untilMs + 1);
    const marginMs = Math.min(QUERY_MARGIN_MS, Math.floor(this.options.maxAgeMs / 100));
    return Math.max(this.retainedSinceMs() + marginMs, ...starts);
  }

  private retainedSinceMs(): number {
    return this.now() - this.options.maxAgeMs;
  }

  private now(): number {
    return Math.floor(this.options.clock.now());
  }
}
