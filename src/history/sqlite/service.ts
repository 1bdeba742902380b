import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Sweep, SweepPage } from '../../core/erasure/sweep.ts';
import type { Timer } from '../../std/clock.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import type { CostPart, CostQuery } from '../cost-query.ts';
import type { RecordPage, RecordRange } from '../history.ts';
import { Database, isCorruption, quarantine, quarantinePath } from './database.ts';
import type { Query } from './query.ts';
import type { StoredRecord } from './record-table.ts';
import { HISTORY_FILE } from './schema.ts';
import type { IndexUpdate, SearchResult, StoreOptions, StoreSettings } from './store.ts';
import { Store } from './store.ts';

/** How often expired tasks are deleted while nothing is written, in milliseconds. */
const TRIM_INTERVAL_MS = 60_000;

/** A running broker reports damage as `unavailable`, so that its records wait in the log. */
type CorruptionCode = 'corrupt' | 'unavailable';

/**
 * The calls that the worker thread serves. Keeps a {@link Store} open and within its limits. A call fails with
 * `unavailable`, or with `precondition` if the file has a later schema.
 */
export class StoreService {
  private readonly options: StoreSettings & StoreOptions;
  private readonly path: string | undefined;
  private current: { readonly database: Database; readonly store: Store } | undefined;
  /** Searches run one at a time, so that a write waits for at most one slice of one search. */
  private searches: Promise<unknown> = Promise.resolve();
  /** The last search of each namespace that has any. A namespace has one search at a time in {@link searches}. */
  private readonly lastSearches = new Map<string, Promise<unknown>>();
  private timer: Timer | undefined;

  constructor(options: StoreSettings & StoreOptions) {
    this.options = options;
    this.path = options.dir === undefined ? undefined : join(options.dir, HISTORY_FILE);
  }

  /** Opens the database, which any other call also does. Fails with `corrupt` if the file is damaged. */
  open(): void {
    this.withStore(() => {}, 'corrupt');
    this.trim();
  }

  putRecords(records: readonly StoredRecord[]): void {
    this.withStore((store) => store.putRecords(records));
    this.trim();
  }

  getRecord(mailbox: string, id: string): Uint8Array | undefined {
    return this.withStore((store) => store.getRecord(mailbox, id));
  }

  scanRecords(range: RecordRange | undefined, maxBytes: number): RecordPage {
    return this.withStore((store) => store.scanRecords(range, maxBytes));
  }

  append(update: IndexUpdate): { readonly cpuMs: number } {
    const before = process.threadCpuUsage();
    this.withStore((store) => store.append(update));
    this.trim();
    const { user, system } = process.threadCpuUsage(before);
    return { cpuMs: (user + system) / 1000 };
  }

  position(): string | undefined {
    return this.withStore((store) => store.position());
  }

  find(query: Query): Uint8Array | undefined {
    return this.withStore((store) => store.find(query));
  }

  search(query: Query): Promise<SearchResult> {
    return this.inTurn(query.namespace, (store) => store.search(query));
  }

  sumCost(query: CostQuery): Promise<CostPart> {
    return this.inTurn(query.namespace, (store) => store.sumCost(query));
  }

  async sweep(sweeps: readonly Sweep[], cursor: string): Promise<SweepPage> {
    // This module loads generated code, which would delay every start of the thread.
    const { PageSweeper } = await import('../page-sweeper.ts');
    return this.withStore((store) => store.sweep(new PageSweeper(sweeps), cursor));
  }

  /** Does a step of a scrub, and returns whether the scrub is complete. */
  scrub(): boolean {
    return this.withStore((store) => {
      this.deleteQuarantined();
      return store.scrub();
    });
  }

  /** Deletes all files, and starts empty. */
  reset(): void {
    this.disconnect();
    this.deleteQuarantined();
    // Opening deletes the files of summaries.
    if (this.path !== undefined)
      for (const path of [`${this.path}-wal`, this.path]) rmSync(path, { force: true });
    this.open();
  }

  async close(): Promise<void> {
    await Promise.all(this.lastSearches.values());
    await this.searches;
    this.timer?.cancel();
    this.disconnect();
  }

  /** The namespaces take turns, so that the searches of one can't hold up those of the others. */
  private inTurn<T>(namespace: string, search: (store: Store) => Promise<T>): Promise<T> {
    const { lastSearches } = this;
    const enqueue = (): Promise<T> => this.enqueue(search);
    const result = lastSearches.get(namespace)?.then(enqueue) ?? enqueue();
    const ended = Promise.allSettled([result]).then(() => {
      if (lastSearches.get(namespace) === ended) lastSearches.delete(namespace);
    });
    lastSearches.set(namespace, ended);
    return result;
  }

  private enqueue<T>(search: (store: Store) => Promise<T>): Promise<T> {
    const result = this.searches.then(async () => {
      const searching = this.withStore(search);
      try {
        return await searching;
      } catch (error) {
        if (this.mustReplace(error)) this.replaceFile(error);
        throw this.failureOf(error, 'unavailable');
      }
    });
    const nextTurn = (): Promise<void> => new Promise((resolve) => this.options.clock.soon(resolve));
    this.searches = result.then(nextTurn, nextTurn);
    return result;
  }

  /** Runs `operation`, and again on a new file if the file was a corrupt copy. */
  private withStore<T>(operation: (store: Store) => T, ifCorrupt: CorruptionCode = 'unavailable'): T {
    try {
      try {
        return operation(this.connect());
      } catch (error) {
        if (!this.mustReplace(error)) throw error;
        this.replaceFile(error);
        return operation(this.connect());
      }
    } catch (error) {
      throw this.failureOf(error, ifCorrupt);
    }
  }

  private mustReplace(error: unknown): boolean {
    return this.options.isCopy === true && isCorruption(error);
  }

  private failureOf(cause: unknown, ifCorrupt: CorruptionCode): HubError {
    if (cause instanceof HubError && cause.code === 'precondition') return cause;
    if (!isCorruption(cause) || this.options.isCopy)
      return new HubError('unavailable', `the history is unavailable: ${messageOf(cause)}`, { cause });
    const cure = `with the broker stopped, restore ${HISTORY_FILE}* from a snapshot, or move these files away to begin an empty history`;
    return new HubError(ifCorrupt, `${this.path} is damaged (${messageOf(cause)}); ${cure}`, { cause });
  }

  /** A write has been committed when this runs, so a failure must not fail the write. */
  private trim(): void {
    const { clock, logger } = this.options;
    try {
      this.withStore((store) => store.trim());
    } catch (error) {
      logger.warn({ error: messageOf(error) }, "the oldest tasks can't be deleted from the history");
    }
    this.timer?.cancel();
    this.timer = clock.after(TRIM_INTERVAL_MS, () => this.trim());
  }

  private connect(): Store {
    if (this.current !== undefined) return this.current.store;
    const database = new Database(this.path, this.options.maxBytes);
    try {
      const store = new Store(database, this.options);
      store.recover();
      this.current = { database, store };
      return store;
    } catch (error) {
      database.close();
      throw error;
    }
  }

  private disconnect(): void {
    const database = this.current?.database;
    this.current = undefined;
    database?.close();
  }

  /** A corrupt file can't be searched for the tasks of an erasure. */
  private deleteQuarantined(): void {
    const file = this.path && quarantinePath(this.path);
    if (file === undefined || !existsSync(file)) return;
    rmSync(file);
    this.options.logger.warn({ file }, 'an erasure has deleted the corrupt history');
  }

  private replaceFile(cause: unknown): void {
    const { clock, logger, maxAgeMs } = this.options;
    this.disconnect();
    const file = this.path && quarantine(this.path);
    logger.error(
      { error: messageOf(cause), file },
      'the history was corrupt, and starts empty; the damaged file was renamed',
    );
    const untilMs = clock.now();
    this.connect().append({ batches: [], gaps: [{ sinceMs: Math.max(0, untilMs - maxAgeMs), untilMs }] });
  }
}
