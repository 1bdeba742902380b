import type { Database } from './database.ts';
import { SERIAL_BITS, SHARES } from './schema.ts';

const STALE_SEGMENTS = `
  SELECT since_ms AS segment FROM segments
  WHERE bytes IS NOT (SELECT sum(bytes) FROM shares WHERE segment = since_ms)`;

/** Reads the namespaces from their terms. A millisecond in which tasks of several namespaces ended counts for each. */
const ESTIMATE = `
  INSERT INTO shares
  SELECT segment, substr(term, 2, length(term) - 2), sum(length(summary))
  FROM postings JOIN summaries ON key >= (ended_ms << ${SERIAL_BITS}) AND key < ((ended_ms + 1) << ${SERIAL_BITS})
  WHERE segment = ? AND term >= 'n' AND term < 'o'
  GROUP BY term`;

/** The part of a segment that belongs to one namespace. */
export interface Share {
  readonly segment: number;
  readonly bytes: number;
}

/**
 * How many bytes of each segment of the index belong to each namespace. The shares of a segment add up to its size.
 * Changes must run in a transaction.
 */
export class ShareTable {
  private readonly database: Database;

  constructor(database: Database) {
    this.database = database;
  }

  /** Creates the table if necessary, and estimates the shares of the segments that have none. */
  setUp(): void {
    const { database } = this;
    database.run(SHARES);
    database.run('DELETE FROM shares WHERE segment NOT IN (SELECT since_ms FROM segments)');
    for (const { segment } of database.all<{ segment: number }>(STALE_SEGMENTS)) {
      this.deleteSegment(segment);
      database.run(ESTIMATE, segment);
      const total = 'SELECT coalesce(sum(bytes), 0) FROM shares WHERE segment = since_ms';
      database.run(`UPDATE segments SET bytes = (${total}) WHERE since_ms = ?`, segment);
    }
  }

  /** The bytes of each namespace in all segments. */
  usage(): Map<string, number> {
    const sql = 'SELECT namespace, sum(bytes) AS bytes FROM shares GROUP BY namespace';
    const rows = this.database.all<{ namespace: string; bytes: number }>(sql);
    return new Map(rows.map(({ namespace, bytes }) => [namespace, bytes]));
  }

  add(segment: number, namespace: string, bytes: number): void {
    const sql =
      'INSERT INTO shares VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET bytes = bytes + excluded.bytes';
    this.database.run(sql, segment, namespace, bytes);
  }

  /** Reduces a share, and returns by how much. The share may be an estimate, and stays above 0. */
  reduce(segment: number, namespace: string, bytes: number): number {
    const sql = 'SELECT bytes FROM shares WHERE segment = ? AND namespace = ?';
    const reduction = Math.min(bytes, (this.database.get<Share>(sql, segment, namespace)?.bytes ?? 0) - 1);
    this.add(segment, namespace, -reduction);
    return reduction;
  }

  /** Deletes a share, and returns its bytes. */
  take(segment: number, namespace: string): number {
    const sql = 'DELETE FROM shares WHERE segment = ? AND namespace = ? RETURNING bytes';
    return this.database.get<Share>(sql, segment, namespace)?.bytes ?? 0;
  }

  /** Deletes and returns the oldest share of a namespace, which must have one. */
  takeOldest(namespace: string): Share {
    const sql = 'SELECT segment, bytes FROM shares WHERE namespace = ? ORDER BY segment LIMIT 1';
    const share = this.database.get<Share>(sql, namespace)!;
    this.take(share.segment, namespace);
    return share;
  }

  /** Adds the shares of the segment `from` to those of the segment `to`, and deletes them. */
  move(from: number, to: number): void {
    const sql = 'SELECT namespace, bytes FROM shares WHERE segment = ?';
    for (const { namespace, bytes } of this.database.all<{ namespace: string; bytes: number }>(sql, from))
      this.add(to, namespace, bytes);
    this.deleteSegment(from);
  }

  deleteSegment(segment: number): void {
    this.database.run('DELETE FROM shares WHERE segment = ?', segment);
  }
}
