import type { Period } from '../period.ts';
import { MERGE_DISTANCE_MS, mergePeriods } from '../period.ts';
import type { Database } from './database.ts';

const OVERLAPPING = 'FROM gaps WHERE until_ms >= ? AND since_ms <= ?';

/** The periods in which the index lacks tasks. No two of them are close. Changes must run in a transaction. */
export class GapTable {
  private readonly database: Database;

  constructor(database: Database) {
    this.database = database;
  }

  /** Adds a gap, merged with its neighbours. */
  add(gap: Period): void {
    const sinceMs = gap.sinceMs - MERGE_DISTANCE_MS;
    const untilMs = gap.untilMs + MERGE_DISTANCE_MS;
    const merged = mergePeriods([gap, ...this.overlapping({ sinceMs, untilMs })], 1)[0]!;
    this.database.run(`DELETE ${OVERLAPPING}`, merged.sinceMs, merged.untilMs);
    this.database.run('INSERT INTO gaps VALUES (?, ?)', merged.sinceMs, merged.untilMs);
  }

  /** The gaps that overlap the period, oldest first. */
  overlapping({ sinceMs, untilMs }: Period): Period[] {
    const sql = `SELECT since_ms AS sinceMs, until_ms AS untilMs ${OVERLAPPING} ORDER BY since_ms`;
    return this.database.all<Period>(sql, sinceMs, untilMs);
  }

  /** Deletes the gaps that ended before this time. */
  deleteBefore(ms: number): void {
    this.database.run('DELETE FROM gaps WHERE since_ms < ? AND until_ms < ?', ms, ms);
  }
}
