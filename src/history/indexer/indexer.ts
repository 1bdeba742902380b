import { create } from '@bufbuild/protobuf';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { SearchTasksRequest, SearchTasksResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { HistoryGapSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Period } from '../period.ts';
import type { SqliteHistory } from '../sqlite/sqlite-history.ts';
import type { SummaryMessage } from './gap-tracker.ts';
import { GapTracker } from './gap-tracker.ts';
import { Progress } from './progress.ts';

/** A group of messages takes no further ones once it has this size. */
export const GROUP_BYTES = 2 * 2 ** 20;

/** The stream of summaries, as the indexer reads it. */
export interface SummarySource {
  /** The sequence of the newest message, after the brokers had time to send what they hold back; 0 if there is none. */
  lastSequence(): Promise<number>;
  /**
   * Yields the messages stored since that Unix time in milliseconds, and then new ones, in groups that may be empty.
   * Ends when `signal` aborts, and throws if reading is interrupted.
   */
  read(sinceMs: number, signal: AbortSignal): AsyncIterable<readonly SummaryMessage[]>;
}

/** Options of an {@link Indexer}. */
export interface IndexerOptions {
  readonly source: SummarySource;
  readonly database: Pick<SqliteHistory, 'position' | 'append' | 'find' | 'search'>;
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
const RETRY = { initialMs: 100, maxMs: 2000 };

/** Keeps a cluster's search index from the stream of summaries, and answers queries. */
export class Indexer {
  /** Why the indexer does not follow the stream; `undefined` while it does. */
  problem: string | undefined = 'the indexer is starting';
  private readonly options: IndexerOptions;
  private readonly progress: Progress;
  private readonly stopping = new AbortController();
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

  /** Stops reading, after the current transaction. */
  async stop(): Promise<void> {
    this.stopping.abort();
    this.progress.notify();
    await this.running;
  }

  /** Waits briefly for the messages that the stream has now. Returns whether the database has them. */
  private async catchUp(): Promise<boolean> {
    const last = await this.options.source.lastSequence().catch(() => undefined);
    if (last === undefined) return false;
    this.waiting++;
    this.progress.notify();
    return this.progress
      .until(() => this.indexed.sequence >= last, CATCH_UP_MS)
      .finally(() => this.waiting--);
  }

  private async run(): Promise<void> {
    const { logger, random } = this.options;
    const { signal } = this.stopping;
    for (let failures = 1; !signal.aborted; failures++) {
      try {
        await this.follow(signal);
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
    const { source, database, maxAgeMs, logger } = this.options;
    const tracker = new GapTracker(await database.position(), maxAgeMs);
    this.markIndexed(tracker);
    for await (const messages of source.read(Math.max(0, tracker.storedAtMs - CLOCK_SKEW_MS), signal)) {
      if (messages.length > 0) await this.index(tracker, messages);
      if (this.problem !== undefined) logger.info({ sequence: tracker.sequence }, 'indexing summaries');
      this.problem = undefined;
      const isBehind = messages.reduce((bytes, { batch }) => bytes + batch.length, 0) >= GROUP_BYTES;
      if (!isBehind) await this.progress.until(() => this.waiting > 0 || signal.aborted, COLLECT_MS);
    }
  }

  /** Stores the summaries, the gaps and the position in one transaction, so that no summary is stored twice. */
  private async index(tracker: GapTracker, messages: readonly SummaryMessage[]): Promise<void> {
    const batches: Uint8Array[] = [];
    const gaps: Period[] = [];
    for (const message of messages) {
      const verdict = tracker.advance(message);
      if (verdict.isNew && message.batch.length > 0) batches.push(message.batch);
      gaps.push(...verdict.gaps);
    }
    await this.options.database.append({ batches, gaps, position: tracker.save() });
    this.markIndexed(tracker);
  }

  private markIndexed(tracker: GapTracker): void {
    const { sinceMs } = tracker.unreadUntil(Math.floor(this.options.clock.now()));
    this.indexed = { sequence: tracker.sequence, unreadSinceMs: sinceMs };
    this.progress.notify();
  }
}
