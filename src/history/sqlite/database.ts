import { closeSync, existsSync, openSync, rmSync, statSync, writeFileSync } from 'node:fs';
import type { SQLInputValue, StatementSync } from 'node:sqlite';
import { DatabaseSync } from 'node:sqlite';
import { HubError } from '../../std/errors.ts';
import { renameFileSync } from '../../std/files.ts';
import { FileWipe } from './file-wipe.ts';
import { SCHEMA, SCHEMA_VERSION } from './schema.ts';
import { PAGE_BYTES } from './unused-bytes.ts';

/** Holds the newest segment of the index, where inserts are scattered. */
const CACHE_KIB = 4096;
/** The write-ahead log is checkpointed at this size, or earlier in a small database. */
const MAX_CHECKPOINT_BYTES = 16 * 1024 * 1024;
/** Of the size limit, the write-ahead log may take this share, and unused pages the same share. */
const RESERVE = 1 / 16;

const SQLITE_CORRUPT = 11;
const SQLITE_NOTADB = 26;

/** A connection to a SQLite database with the current schema and a size limit. No other process can open the file. */
export class Database {
  /** How many pages the tables may use. The caller deletes rows beyond that, and then calls {@link shrink}. */
  readonly maxUsedPages: number;
  /** `undefined` for a database in memory. */
  readonly path: string | undefined;
  private readonly connection: DatabaseSync;
  private readonly maxBytes: number;
  private readonly statements = new Map<string, StatementSync>();
  /** The file, once a wipe has opened it. Closing any descriptor of a file would release the process's lock on it. */
  private descriptor: number | undefined;
  private currentWipe: FileWipe | undefined;

  /**
   * @param path `undefined` for a database in memory
   * @throws HubError `precondition` if the file has a later schema.
   */
  constructor(path: string | undefined, maxBytes: number) {
    this.path = path;
    this.maxBytes = maxBytes;
    this.maxUsedPages = Math.floor((maxBytes * (1 - 2 * RESERVE)) / PAGE_BYTES);
    // Owner-only, because the file contains payloads. SQLite gives its write-ahead log the same mode.
    if (path !== undefined && !existsSync(path)) writeFileSync(path, '', { mode: 0o600 });
    this.connection = new DatabaseSync(path ?? ':memory:');
    try {
      this.setUp();
    } catch (error) {
      this.connection.close();
      throw error;
    }
  }

  /** The number of pages that hold data. */
  get usedPages(): number {
    return this.pragma('page_count') - this.pragma('freelist_count');
  }

  /** Runs a statement, and returns the number of changed rows. Statements are cached, so `sql` must not contain values. */
  run(sql: string, ...values: SQLInputValue[]): number {
    // The result includes the last row id, which may not fit into a number.
    return Number(this.cached(sql, { readBigInts: true }).run(...values).changes);
  }

  /** The first row of a query. */
  get<Row>(sql: string, ...values: SQLInputValue[]): Row | undefined {
    return this.cached(sql).get(...values) as Row | undefined;
  }

  /** All rows of a query. */
  all<Row>(sql: string, ...values: SQLInputValue[]): Row[] {
    return this.cached(sql).all(...values) as Row[];
  }

  /** Prepares a statement without caching it. */
  prepare(sql: string): StatementSync {
    return this.connection.prepare(sql);
  }

  /** Runs `change` in a transaction. With `flush`, the commit survives a power failure; otherwise only a crash. */
  transaction<T>(change: () => T, { flush = false } = {}): T {
    const { connection } = this;
    connection.exec(`PRAGMA synchronous = ${flush ? 'FULL' : 'NORMAL'}; BEGIN IMMEDIATE`);
    try {
      const result = change();
      connection.exec('COMMIT');
      return result;
    } finally {
      // After some errors, SQLite has rolled back by itself.
      if (connection.isTransaction) connection.exec('ROLLBACK');
    }
  }

  /**
   * Returns space to the file system, if unused pages or the write-ahead log exceed their share of the size limit.
   *
   * @param otherPages what other files take of the size limit
   */
  shrink(otherPages: number): void {
    const isOversized = (this.pragma('page_count') + otherPages) * PAGE_BYTES > this.maxBytes * (1 - RESERVE);
    if (isOversized) this.connection.exec('PRAGMA incremental_vacuum');
    if (isOversized || this.walBytes() > this.maxBytes * RESERVE) this.checkpoint();
  }

  /** Does a step of a {@link FileWipe}, and returns whether the wipe is complete. After that or an error, a new one begins. */
  wipe(): boolean {
    const { connection, path } = this;
    if (path === undefined) return true;
    let continues = false;
    try {
      this.descriptor ??= openSync(path, 'r+');
      this.currentWipe ??= new FileWipe(this.descriptor, `${path}-wal`);
      this.checkpoint();
      // SQLite would write the unused bytes of cached pages again.
      connection.exec('PRAGMA shrink_memory');
      continues = !this.currentWipe.step();
      return !continues;
    } finally {
      if (!continues) this.currentWipe = undefined;
      // A wipe must see every checkpoint.
      connection.exec(`PRAGMA wal_autocheckpoint = ${continues ? 0 : this.checkpointPages}`);
    }
  }

  /** Moves the write-ahead log into the file, and unlocks the file. */
  close(): void {
    this.connection.close();
    if (this.descriptor !== undefined) closeSync(this.descriptor);
  }

  private get checkpointPages(): number {
    return Math.ceil(Math.min(MAX_CHECKPOINT_BYTES, (this.maxBytes * RESERVE) / 2) / PAGE_BYTES);
  }

  /** Moves the write-ahead log into the file, and empties the log. */
  private checkpoint(): void {
    this.currentWipe?.noteChanges();
    if (this.get<{ busy: number }>('PRAGMA wal_checkpoint(TRUNCATE)')!.busy)
      throw new Error('its write-ahead log is in use');
  }

  private setUp(): void {
    const { connection } = this;
    connection.exec('PRAGMA locking_mode = EXCLUSIVE');
    // On macOS, a plain fsync leaves the data in the drive's cache. The setting also applies to checkpoints.
    connection.exec('PRAGMA fullfsync = ON');
    const version = this.pragma('user_version');
    if (version > SCHEMA_VERSION) {
      throw new HubError(
        'precondition',
        `${this.path} has schema version ${version}, but this release supports only version ${SCHEMA_VERSION}; run a later release, move the file away, or set history.enabled to false`,
      );
    }
    if (version === 0) connection.exec(`PRAGMA page_size = ${PAGE_BYTES}; PRAGMA auto_vacuum = INCREMENTAL`);
    connection.exec(`
      PRAGMA journal_mode = WAL;
      PRAGMA wal_autocheckpoint = ${this.checkpointPages};
      PRAGMA cache_size = -${CACHE_KIB};
      PRAGMA temp_store = MEMORY;
    `);
    if (version === 0) this.transaction(() => connection.exec(SCHEMA));
  }

  private cached(sql: string, { readBigInts = false } = {}): StatementSync {
    let statement = this.statements.get(sql);
    if (statement === undefined) {
      statement = this.prepare(sql);
      statement.setReadBigInts(readBigInts);
      this.statements.set(sql, statement);
    }
    return statement;
  }

  private pragma(name: string): number {
    return this.get<Record<string, number>>(`PRAGMA ${name}`)![name]!;
  }

  private walBytes(): number {
    if (this.path === undefined) return 0;
    return statSync(`${this.path}-wal`, { throwIfNoEntry: false })?.size ?? 0;
  }
}

/** Whether SQLite has reported that the file is damaged, or is no database. */
export function isCorruption(error: unknown): boolean {
  const { errcode = 0 } = error as { readonly errcode?: number };
  // The low byte of an extended result code is the primary code.
  return [SQLITE_CORRUPT, SQLITE_NOTADB].includes(errcode & 0xff);
}

/** Where {@link quarantine} keeps a corrupt database. */
export function quarantinePath(path: string): string {
  return `${path}.corrupt`;
}

/** Renames a closed, corrupt database, in place of an earlier one. Returns the new path. */
export function quarantine(path: string): string {
  const target = quarantinePath(path);
  rmSync(`${path}-wal`, { force: true });
  renameFileSync(path, target);
  return target;
}
