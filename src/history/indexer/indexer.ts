import { create } from '@bufbuild/protobuf';
import type { ScrubStatus } from '../../core/erasure/scrub.ts';
import type { Sweep, SweepPage } from '../../core/erasure/sweep.ts';
import { NOTHING_SWEPT } from '../../core/erasure/sweep.ts';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { SearchTasksRequest, SearchTasksResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { HistoryGapSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { CostPart, CostQuery } from '../cost-query.ts';
import type { Period } from '../period.ts';
import type { SqliteHistory } from '../sqlite/sqlite-history.ts';
import type { ErasureMark } from './erasure-mark.ts';
import { isClean, newIndexId } from './erasure-mark.ts';
import type { SummaryMessage } from './gap-tracker.ts';
import { GapTracker } from './gap-tracker.ts';
import { Progress } from './progress.ts';

/** A group of messages takes no further ones once it has this size. */
export const GROUP_BYTES = 2 * 2 ** 20;

/** The newest state of the stream of summaries. */
export interface StreamEnd {
  /** The sequence of the newest message; 0 if there is none. */
  readonly sequence: number;
  readonly mark: ErasureMark;
}

/** The stream of summaries, as the indexer reads it. */
export interface SummarySource {
  /** The state of the stream, after the brokers had time to send what they hold back. */
  end(): Promise<StreamEnd>;
  /**
   * Yields the messages stored since that Unix time in milliseconds, and then new ones, in groups that may be empty.
   * Ends when `signal` aborts, and throws if reading is interrupted.
   *
   * @param after the sequence of the last message that the caller has read
   */
  read(sinceMs: number, after: number, signal: AbortSignal): AsyncIterable<readonly SummaryMessage[]>;
}

/** Options of an {@link Indexer}. */
export interface IndexerOptions {
  readonly source: SummarySource;
  readonly database: Pick<
    SqliteHistory,
    'position' | 'append' | 'find' | 'search' | 'sumCost' | 'sweep' | 'scrub' | 'reset'
  >;
  readonly maxAgeMs: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** How long a query waits for the summaries that the stream already has, in milliseconds. */
const CATCH_UP_MS = 2000;
/**
 * Reading resumes by time, because sequences repeat if the stream is recreated. It starts this many milliseconds
 * early, because the clocks of NATS servers differ.
 */
const CLOCK_SKEW_MS = 5000;
/** How long messages are collected for one transaction if no query waits for them, in milliseconds. */
const COLLECT_MS = 200;
/** How often an indexer without queries checks whether it has missed an erasure, in milliseconds. */
const CHECK_MS = 10_000;
const RETRY = { initialMs: 100, maxMs: 2000 };

/**
 * Keeps a cluster's search index from the stream of summaries, and answers queries. An index that has missed an erasure
 * answers nothing, and is rebuilt.
 */
export class Indexer {
  /** Why the indexer does not follow the stream; `undefined` while it does. */
  problem: string | undefined = 'the indexer is starting';
  /** The id of the index; `undefined` until it has been checked. */
  id: string | undefined;
  private readonly options: IndexerOptions;
  private readonly progress: Progress;
  private readonly stopping = new AbortController();
  /** Ends the current reading of the stream. */
  private following = new AbortController();
  private readonly running: Promise<void>;
  /** The last sequence in the database, and the start of the period that later messages may cover. */
  private indexed = { sequence: 0, unreadSinceMs: 0 };
  /** How many queries wait for messages. */
  private waiting = 0;

  /** Starts reading where the database has stopped. An empty database is rebuilt from the whole stream. */
  constructor(options: IndexerOptions) {
    this.options = options;
    this.progress = new Progress(options.clock);
    this.running = this.run();
  }

  /** Returns the latest task with this mailbox and id. @throws HubError `unavailable` if that can't be known yet. */
  async get(mailbox: string, id: string): Promise<TaskRecord | undefined> {
    const isCurrent = await this.catchUp();
    const record = await this.options.database.find(mailbox, id);
    if (record !== undefined || isCurrent) return record;
    throw new HubError('unavailable', 'the indexer has not read the latest tasks yet; try again');
  }

  /** Returns one page of tasks. The period that the indexer has not read yet is among the gaps. */
  async search(namespace: string, request: SearchTasksRequest): Promise<SearchTasksResponse> {
    const { database, clock } = this.options;
    const isCurrent = await this.catchUp();
    const sinceMs = BigInt(this.indexed.unreadSinceMs);
    const untilMs = BigInt(Math.ceil(clock.now()));
    const response = await database.search(namespace, request);
    if (!isCurrent && request.sinceMs <= untilMs && (request.untilMs === 0n || request.untilMs > sinceMs))
      response.gaps.push(create(HistoryGapSchema, { sinceMs, untilMs }));
    return response;
  }

  /** Sums the newest part of a period. The time that the indexer has not read yet is among the gaps. */
  async sumCost(query: CostQuery): Promise<CostPart> {
    const isCurrent = await this.catchUp();
    const unread = { cause: 'lagging', sinceMs: this.indexed.unreadSinceMs, untilMs: query.untilMs } as const;
    const part = await this.options.database.sumCost(query);
    return isCurrent ? part : { ...part, gaps: [...part.gaps, unread] };
  }

  /** The number of messages that the stream has and the index lacks. @throws HubError if NATS does not respond. */
  async pending(): Promise<number> {
    const { sequence } = await this.options.source.end();
    return Math.max(0, sequence - this.indexed.sequence);
  }

  /** The id of the index, once it has missed no erasure. @throws HubError `unavailable`. */
  async identify(): Promise<string> {
    return await this.cleanId((await this.options.source.end()).mark);
  }

  /**
   * See `HistoryEraser.sweep`. Pages are empty until the index has read the sequence `through`, because NATS may have
   * delivered an earlier message before the erasure deleted it.
   */
  async sweep(sweeps: readonly Sweep[], cursor: string, through: number): Promise<SweepPage> {
    const before = this.indexed.sequence;
    if (await this.reach(through)) return await this.options.database.sweep(sweeps, cursor);
    if (this.indexed.sequence > before) return { ...NOTHING_SWEPT, next: cursor };
    throw new HubError('unavailable', this.problem ?? 'the indexer does not advance');
  }

  /** See `HistoryEraser.scrub`. */
  scrub(id: string): Promise<ScrubStatus> {
    return this.options.database.scrub(id);
  }

  /** Stops reading, after the current transaction. */
  async stop(): Promise<void> {
    this.stopping.abort();
    this.following.abort();
    this.progress.notify();
    await this.running;
  }

  /**
   * Waits briefly for the messages that the stream has now. Returns whether the database has them.
   *
   * @throws HubError `unavailable` if the index may have missed an erasure.
   */
  private async catchUp(): Promise<boolean> {
    const { sequence, mark } = await this.options.source.end();
    await this.cleanId(mark);
    return await this.reach(sequence);
  }

  private reach(sequence: number): Promise<boolean> {
    this.waiting++;
    this.progress.notify();
    return this.progress
      .until(() => this.indexed.sequence >= sequence, CATCH_UP_MS)
      .finally(() => this.waiting--);
  }

  /** Has an index that has missed an erasure replaced, and waits briefly for the new one. */
  private async cleanId(mark: ErasureMark): Promise<string> {
    const isReady = (): boolean => this.id !== undefined && isClean(this.id, mark);
    if (this.id !== undefined && !isReady()) this.following.abort();
    this.progress.notify();
    if (await this.progress.until(isReady, CATCH_UP_MS)) return this.id!;
    throw new HubError('unavailable', `the index is not ready: ${this.problem ?? 'it is being replaced'}`);
  }

  private async run(): Promise<void> {
    const { logger, random } = this.options;
    const { signal } = this.stopping;
    for (let failures = 1; !signal.aborted; failures++) {
      try {
        this.following = new AbortController();
        await this.follow(this.following.signal);
      } catch (error) {
        const problem = messageOf(error);
        if (this.problem === undefined) failures = 1;
        if (problem !== this.problem) logger.warn({ error: problem }, 'indexing has paused; trying again');
        this.problem = problem;
        await this.progress.until(() => signal.aborted, backoff(failures, RETRY, random.float()));
      }
    }
  }

  private async follow(signal: AbortSignal): Promise<void> {
    const { source, clock, logger } = this.options;
    const tracker = await this.openIndex();
    const sinceMs = Math.max(0, tracker.storedAtMs - CLOCK_SKEW_MS);
    let checkedAt = clock.elapsed();
    for await (const messages of source.read(sinceMs, tracker.sequence, signal)) {
      if (signal.aborted) return;
      if (clock.elapsed() - checkedAt > CHECK_MS) {
        if (!isClean(tracker.index, (await source.end()).mark)) return;
        checkedAt = clock.elapsed();
      }
      if (messages.length > 0) await this.index(tracker, messages);
      if (this.problem !== undefined) logger.info({ sequence: tracker.sequence }, 'indexing summaries');
      this.problem = undefined;
      const isBehind = messages.reduce((bytes, { batch }) => bytes + batch.length, 0) >= GROUP_BYTES;
      if (!isBehind) await this.progress.until(() => this.waiting > 0 || signal.aborted, COLLECT_MS);
    }
  }

  /** Deletes an index that has missed an erasure, and gives a new index its id. Returns the position. */
  private async openIndex(): Promise<GapTracker> {
    const { source, database, maxAgeMs, random, logger } = this.options;
    const { mark } = await source.end();
    let tracker = new GapTracker(await database.position(), maxAgeMs);
    if (!isClean(tracker.index, mark)) {
      if (tracker.sequence > 0)
        logger.warn({}, 'the index has missed an erasure, and is rebuilt from the stream');
      this.id = undefined;
      await database.reset();
      tracker = new GapTracker(undefined, maxAgeMs);
    }
    if (tracker.index === undefined) {
      tracker.index = newIndexId(mark, random);
      await this.index(tracker, []);
    }
    this.id = tracker.index;
    this.markIndexed(tracker);
    return tracker;
  }

  /** Stores the summaries, the gaps and the position in one transaction, so that no summary is stored twice. */
  private async index(tracker: GapTracker, messages: readonly SummaryMessage[]): Promise<void> {
    const batches: Uint8Array[] = [];
    const gaps: Period[] = [];
    let erasedUntilMs: number | undefined;
    for (const message of messages) {
      const advance = tracker.advance(message);
      if (advance.isNew && message.batch.length > 0) batches.push(message.batch);
      gaps.push(...advance.gaps);
      if (advance.isNew && message.isRestored)
        erasedUntilMs = Math.max(erasedUntilMs ?? 0, message.storedAtMs);
    }
    const beganMs = messages[0]?.envelope?.throughMs;
    await this.options.database.append({ batches, gaps, position: tracker.save(), beganMs, erasedUntilMs });
    this.markIndexed(tracker);
  }

  private markIndexed(tracker: GapTracker): void {
    const { sinceMs } = tracker.unreadUntil(Math.floor(this.options.clock.now()));
    this.indexed = { sequence: tracker.sequence, unreadSinceMs: sinceMs };
    this.progress.notify();
  }
}
