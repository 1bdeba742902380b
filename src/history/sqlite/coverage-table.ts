import { crc32 } from 'node:zlib';
import type { CostGap } from '../cost-query.ts';
import type { Database } from './database.ts';
import { COVERAGE } from './schema.ts';
import { MAX_TIME_MS } from './summary.ts';

/** The scope of a row that applies to every namespace. */
const ALL = -1;
/** The times of erased tasks are rounded to this many milliseconds, which bounds the table, and identifies no task. */
const ERASED_MS = 60_000;

const SELECT = `SELECT cause, since_ms AS sinceMs, until_ms AS untilMs FROM coverage WHERE scope IN (${ALL}, ?)`;
const UPSERT = 'INSERT INTO coverage VALUES (?, ?, ?, ?) ON CONFLICT DO UPDATE SET until_ms =';

/**
 * The periods of which the index has only a part, although it has missed nothing: before it began, and where tasks were
 * deleted. A search does not report them, but a sum must. A row has only the hash of its namespace, because it outlasts
 * the erasure of that namespace. Changes must run in a transaction.
 */
export class CoverageTable {
  private readonly database: Database;

  constructor(database: Database) {
    this.database = database;
  }

  setUp(): void {
    this.database.run(COVERAGE);
  }

  /** Notes that the index has been written since this time, or longer. */
  began(ms: number): void {
    this.database.run(
      `${UPSERT} min(until_ms, excluded.until_ms)`,
      ALL,
      'not_started',
      0,
      Math.floor(ms) - 1,
    );
  }

  /** Notes that the limits have deleted tasks up to this time: those of one namespace, or of all. */
  deleted(untilMs: number, namespace?: string): void {
    this.extend(namespace === undefined ? ALL : crc32(namespace), 'deleted', 0, untilMs);
  }

  /** Notes that a summary of this time was erased. */
  erased(endedMs: number, namespace: string): void {
    const sinceMs = endedMs - (endedMs % ERASED_MS);
    this.extend(crc32(namespace), 'erased', sinceMs, sinceMs + ERASED_MS - 1);
  }

  /** Notes that any summaries up to this time may have been erased before the index could read them. */
  erasedUnread(untilMs: number): void {
    this.extend(ALL, 'erased', 0, Math.ceil(untilMs));
  }

  /** All gaps of a namespace. Tasks before `retainedSinceMs` count as deleted. */
  gapsOf(namespace: string, retainedSinceMs = 0): CostGap[] {
    const gaps = this.database.all<CostGap>(SELECT, crc32(namespace));
    const before = gaps.find(({ cause }) => cause === 'not_started');
    if (before === undefined) return [{ cause: 'not_started', sinceMs: 0, untilMs: MAX_TIME_MS }];
    const expired: CostGap = { cause: 'deleted', sinceMs: 0, untilMs: retainedSinceMs - 1 };
    return [...gaps, expired].map((gap) =>
      gap.cause === 'deleted' ? { ...gap, sinceMs: before.untilMs + 1 } : gap,
    );
  }

  /** Deletes the rows that ended before this time. */
  deleteBefore(ms: number): void {
    this.deleted(Math.max(0, ms - 1));
    this.database.run(`DELETE FROM coverage WHERE scope <> ${ALL} AND until_ms < ?`, ms);
  }

  private extend(scope: number, cause: CostGap['cause'], sinceMs: number, untilMs: number): void {
    this.database.run(`${UPSERT} max(until_ms, excluded.until_ms)`, scope, cause, sinceMs, untilMs);
  }
}
