import type { Clock, Timer } from '../std/clock.ts';
import type { HubError } from '../std/errors.ts';
import { toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import type { SearchTasksRequest, SearchTasksResponse } from '../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../wire/gen/agenthub/v1/stream_pb.ts';
import type { CostPart, CostQuery } from './cost-query.ts';
import type { SearchIndex } from './history.ts';
import { Overdraft } from './overdraft.ts';
import type { Period } from './period.ts';
import { mergePeriods } from './period.ts';
import type { SqliteHistory } from './sqlite/sqlite-history.ts';

/** The buffer is full at either of these limits. */
const MAX_BUFFERED = { count: 32_768, bytes: 16 * 1024 * 1024 };
/** Limits one transaction, because writes of task records wait for it. */
const MAX_TRANSACTION = { count: 4096, bytes: 2 * 1024 * 1024 };
/** How long summaries are collected for one transaction if no query waits for them, in milliseconds. */
const COLLECT_MS = { durable: 1000, volatile: 60_000 };
const RETRY_MS = 1000;
/** How long after a task's end its summary may arrive, in milliseconds. The end is committed to the log first. */
const COMMIT_LAG_MS = 5000;

/** The dependencies of a {@link BufferedIndex}. */
export interface BufferedIndexOptions {
  readonly database: Pick<SqliteHistory, 'append' | 'find' | 'search' | 'sumCost'>;
  /** A volatile database ends with the process, so summaries need not reach it until a query or a full buffer. */
  readonly lifetime: keyof typeof COLLECT_MS;
  /** The share of one core that inserting may take, in (0, 1]. */
  readonly cpuShare: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Batch {
  readonly bytes: Uint8Array;
  readonly count: number;
  readonly addedAtMs: number;
  readonly hasCost?: boolean;
}

/**
 * The search index of a single broker. Buffers summaries, and writes them in large transactions, with pauses that limit
 * the CPU time. If tasks end faster than that, or writes fail, the buffer fills up and the broker skips summaries.
 */
export class BufferedIndex implements SearchIndex {
  private readonly options: BufferedIndexOptions;
  /** Oldest first. A batch stays here until it is written. */
  private readonly batches: Batch[] = [];
  private readonly buffered = { count: 0, bytes: 0 };
  private readonly overdraft = new Overdraft(MAX_BUFFERED.bytes);
  private gaps: Period[] = [];
  /** The queries that wait, each for an empty batch that marks its place in the buffer. */
  private readonly waiters = new Map<Batch, PromiseWithResolvers<void>>();
  private writing: Promise<void> | undefined;
  private next: { readonly timer: Timer; readonly urgent: boolean } | undefined;
  /** The `clock.elapsed()` before which no write may start. */
  private pausedUntil = 0;
  /** Set while writes fail. */
  private failure: HubError | undefined;
  /** When the index was created, until the database has that time. */
  private beganMs: number | undefined;
  /** How many of the batches have cost. */
  private costBatches = 0;
  private closed = false;

  constructor(options: BufferedIndexOptions) {
    this.options = options;
    this.beganMs = options.clock.now();
  }

  admit(mailbox: string, bytes: number): boolean {
    return !reaches(this.buffered, MAX_BUFFERED) || this.overdraft.admit(mailbox, bytes);
  }

  add(bytes: Uint8Array, count: number, hasCost = false): void {
    this.batches.push({ bytes, count, addedAtMs: this.options.clock.now(), hasCost });
    if (hasCost) this.costBatches++;
    this.buffered.count += count;
    this.buffered.bytes += bytes.length;
    this.schedule();
  }

  skip(_count: number, sinceMs: number, untilMs: number): void {
    this.gaps = mergePeriods([...this.gaps, { sinceMs, untilMs }]);
    this.schedule();
  }

  async get(mailbox: string, id: string): Promise<TaskRecord | undefined> {
    await this.flush();
    return await this.options.database.find(mailbox, id);
  }

  async search(namespace: string, request: SearchTasksRequest): Promise<SearchTasksResponse> {
    // Later pages are older than anything in the buffer.
    if (request.pageToken === '') await this.flush();
    return await this.options.database.search(namespace, request);
  }

  async sumCost(query: CostQuery): Promise<CostPart> {
    await (this.beganMs === undefined || this.closed ? this.flush() : this.nextWrite());
    return await this.options.database.sumCost(query);
  }

  /** Records that the index is in use, so that a crash leaves a gap. Call before the first task can end. */
  async start(): Promise<void> {
    if (this.options.lifetime === 'durable') await this.write();
  }

  /** Resolves when everything that was added so far is in the database. */
  flush(): Promise<void> {
    return this.closed || !this.hasUnwritten ? Promise.resolve() : this.nextWrite();
  }

  /** Writes the rest of the buffer, and records that no summary was lost. */
  async close(): Promise<void> {
    this.closed = true;
    this.next?.timer.cancel();
    await this.writing;
    if (this.options.lifetime === 'durable') {
      do await this.write();
      while (this.batches.length > 0 && this.failure === undefined);
    }
    for (const { resolve } of this.waiters.values()) resolve();
  }

  private get hasUnwritten(): boolean {
    return this.batches.length > 0 || this.gaps.length > 0;
  }

  private nextWrite(): Promise<void> {
    if (this.failure !== undefined && this.hasUnwritten) return Promise.reject(this.failure);
    const written = Promise.withResolvers<void>();
    const marker = { bytes: new Uint8Array(), count: 0, addedAtMs: this.options.clock.now() };
    this.batches.push(marker);
    this.waiters.set(marker, written);
    this.schedule();
    return written.promise;
  }

  private schedule(): void {
    if (this.closed || this.writing !== undefined || !this.hasUnwritten) return;
    const { clock, lifetime } = this.options;
    const risksCost = this.costBatches > 0 && lifetime === 'durable';
    const urgent = this.waiters.size > 0 || risksCost || reaches(this.buffered, MAX_TRANSACTION);
    if (this.next !== undefined && (this.next.urgent || !urgent)) return;
    this.next?.timer.cancel();
    const timer = clock.after(
      Math.max(urgent ? 0 : COLLECT_MS[lifetime], this.pausedUntil - clock.elapsed()),
      () => {
        this.next = undefined;
        this.writing = this.write().then(() => {
          this.writing = undefined;
          this.schedule();
        });
      },
    );
    this.next = { timer, urgent };
  }

  /** Writes one transaction. Never rejects. */
  private async write(): Promise<void> {
    const { database, clock, cpuShare, logger } = this.options;
    const { gaps } = this;
    const { batches, size } = nextTransaction(this.batches);
    const unwritten = this.batches[batches.length];
    const isLast = this.closed && unwritten === undefined;
    const startedAt = clock.elapsed();
    try {
      const { cpuMs } = await database.append({
        batches: batches.filter(({ count }) => count > 0).map(({ bytes }) => bytes),
        gaps,
        beganMs: this.beganMs,
        unwrittenSinceMs: isLast ? undefined : (unwritten?.addedAtMs ?? clock.now()) - COMMIT_LAG_MS,
      });
      this.pausedUntil = startedAt + cpuMs / cpuShare;
    } catch (error) {
      return this.failed(toHubError(error));
    }
    if (this.failure !== undefined) logger.info({}, 'the search index can be written again');
    this.failure = this.beganMs = undefined;
    this.batches.splice(0, batches.length);
    this.buffered.count -= size.count;
    this.buffered.bytes -= size.bytes;
    if (!reaches(this.buffered, MAX_BUFFERED)) this.overdraft.reset();
    if (this.gaps === gaps) this.gaps = [];
    for (const batch of batches) {
      if (batch.hasCost) this.costBatches--;
      this.waiters.get(batch)?.resolve();
      this.waiters.delete(batch);
    }
  }

  private failed(error: HubError): void {
    const { clock, logger } = this.options;
    if (this.failure === undefined)
      logger.warn({ error: error.message }, "the search index can't be written; trying again");
    this.failure = error;
    this.pausedUntil = clock.elapsed() + RETRY_MS;
    for (const { reject } of this.waiters.values()) reject(error);
    this.waiters.clear();
  }
}

interface Size {
  readonly count: number;
  readonly bytes: number;
}

function reaches(size: Size, limit: Size): boolean {
  return size.count >= limit.count || size.bytes >= limit.bytes;
}

function nextTransaction(buffered: readonly Batch[]): { readonly batches: Batch[]; readonly size: Size } {
  const batches: Batch[] = [];
  const size = { count: 0, bytes: 0 };
  for (const batch of buffered) {
    if (batch.count > 0 && reaches(size, MAX_TRANSACTION)) break;
    batches.push(batch);
    size.count += batch.count;
    size.bytes += batch.bytes.length;
  }
  return { batches, size };
}
