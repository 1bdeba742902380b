import { create } from '@bufbuild/protobuf';
import type { ScrubStatus } from '../../core/erasure/scrub.ts';
import type { Sweep, SweepPage } from '../../core/erasure/sweep.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { whenSettled } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import { decode } from '../../wire/codec/decode.ts';
import type { SearchTasksRequest, SearchTasksResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { SearchTasksResponseSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { TaskRecordSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { CostPart, CostQuery } from '../cost-query.ts';
import type { RecordPage, RecordRange, RecordStore } from '../history.ts';
import { pageToken } from '../history.ts';
import { paced, Scrubs } from '../scrubs.ts';
import type { StoredRecord } from './record-table.ts';
import { lookupQuery, searchQuery } from './request.ts';
import { SharedBuffers } from './shared-buffers.ts';
import type { IndexUpdate, StoreSettings } from './store.ts';
import { StoreThread } from './thread.ts';

/** A group commit takes no further records once it has this size. */
const GROUP_BYTES = 8 * 1024 * 1024;
/** The least time between the starts of two group commits, in milliseconds. A commit costs as much as ten records. */
const PACE_MS = 20;
/** No pause follows a group of this many records. A shard has few writes in flight, so the pause would limit its rate. */
const LARGE_GROUP = 128;

/** The options of {@link SqliteHistory.open}. */
export interface SqliteHistoryOptions extends StoreSettings {
  readonly clock: Clock;
  readonly logger: Logger;
}

interface PendingPut extends StoredRecord {
  done: (error: HubError | undefined) => void;
}

/** Task records and the search index in one SQLite database, which a worker thread reads and writes. */
export class SqliteHistory implements RecordStore {
  private readonly thread: StoreThread;
  private readonly clock: Clock;
  private readonly buffers = new SharedBuffers();
  private readonly puts: PendingPut[] = [];
  private readonly scrubs = new Scrubs("the scrub of the history's files", async () => {
    await paced(this.clock, () => this.thread.call('scrub'));
    return [];
  });
  private committing: Promise<void> | undefined;

  /**
   * Opens the database. After a failure that may end by itself, such as a full disk, each call tries again.
   *
   * @throws HubError `precondition` if a later release wrote the file, or `corrupt` if the file is damaged and no copy.
   */
  static async open({ clock, logger, ...settings }: SqliteHistoryOptions): Promise<SqliteHistory> {
    const thread = new StoreThread(settings, logger);
    try {
      // A database in memory needs no check, so its thread starts with the first use.
      if (settings.dir !== undefined) await thread.call('open');
    } catch (cause) {
      const error = toHubError(cause);
      if (error.code === 'precondition' || error.code === 'corrupt') {
        await thread.close();
        throw error;
      }
      logger.warn({ error: error.message }, "the history can't be opened yet");
    }
    return new SqliteHistory(thread, clock);
  }

  private constructor(thread: StoreThread, clock: Clock) {
    this.thread = thread;
    this.clock = clock;
  }

  put(mailbox: string, id: string, record: Uint8Array, done: (error: HubError | undefined) => void): void {
    this.puts.push({ mailbox, id, record, done });
    this.committing ??= this.commitRecords();
  }

  get(mailbox: string, id: string, done: Done<Uint8Array | undefined>): void {
    whenSettled(this.thread.call('getRecord', mailbox, id), done);
  }

  scan(range: RecordRange | undefined, maxBytes: number): Promise<RecordPage> {
    return this.thread.call('scanRecords', range, maxBytes);
  }

  /**
   * Adds to the search index, in one transaction. Malformed summaries are logged and left out. Resolves with the CPU
   * time that the thread needed, in milliseconds.
   *
   * @throws HubError `unavailable`; then nothing was stored.
   */
  append(update: IndexUpdate): Promise<{ readonly cpuMs: number }> {
    return this.buffers.lend(update.batches, (batches) => this.thread.call('append', { ...update, batches }));
  }

  /** The position of the last {@link append}, or `undefined` if the database is new. */
  position(): Promise<string | undefined> {
    return this.thread.call('position');
  }

  /** The summary of the latest task with this mailbox and id. */
  async find(mailbox: string, id: string): Promise<TaskRecord | undefined> {
    const summary = await this.thread.call('find', lookupQuery(mailbox, id));
    return summary && decodeSummary(summary);
  }

  /**
   * One page of the namespace's summaries, newest first.
   *
   * @throws HubError `invalid` or `unavailable`.
   */
  async search(namespace: string, request: SearchTasksRequest): Promise<SearchTasksResponse> {
    const { summaries, next, gaps, partlySearched } = await this.thread.call(
      'search',
      searchQuery(namespace, request),
    );
    return create(SearchTasksResponseSchema, {
      records: summaries.map(decodeSummary),
      nextPageToken: next === undefined ? '' : pageToken(next),
      partlySearched,
      gaps: gaps.map(({ sinceMs, untilMs }) => ({ sinceMs: BigInt(sinceMs), untilMs: BigInt(untilMs) })),
    });
  }

  /** See `SearchIndex.sumCost`. */
  sumCost(query: CostQuery): Promise<CostPart> {
    return this.thread.call('sumCost', query);
  }

  /** Resolves when the records that wait now have been stored, or have failed. */
  async flush(): Promise<void> {
    // The thread has the other records already, and serves its calls in order.
    const last = this.puts.at(-1);
    if (last === undefined) return;
    const { done } = last;
    await new Promise<void>((resolve) => {
      last.done = (error) => {
        resolve();
        done(error);
      };
    });
  }

  /** See `HistoryEraser.sweep`. */
  sweep(sweeps: readonly Sweep[], cursor: string): Promise<SweepPage> {
    return this.thread.call('sweep', sweeps, cursor);
  }

  /** See `HistoryEraser.scrub`. */
  scrub(id: string): Promise<ScrubStatus> {
    return this.scrubs.status(id);
  }

  /** Deletes the database with all of its files, and starts empty. */
  reset(): Promise<void> {
    return this.thread.call('reset');
  }

  /** Finishes pending writes, and closes the database. Later calls fail with `unavailable`. */
  async close(): Promise<void> {
    await this.committing;
    await this.thread.close();
  }

  /** The records that arrive during one commit and the pause after it form the next. Meanwhile their shards serve them. */
  private async commitRecords(): Promise<void> {
    const { clock, puts } = this;
    while (puts.length > 0) {
      const nextAt = clock.elapsed() + PACE_MS;
      const group = this.nextGroup();
      const isBehind = puts.length > 0 || group.length >= LARGE_GROUP;
      const error = await this.putRecords(group).then(() => undefined, toHubError);
      for (const { done } of group) done(error);
      if (!isBehind && clock.elapsed() < nextAt) await sleep(clock, nextAt - clock.elapsed());
    }
    this.committing = undefined;
  }

  private putRecords(group: readonly StoredRecord[]): Promise<void> {
    return this.buffers.lend(
      group.map(({ record }) => record),
      (copies) =>
        this.thread.call(
          'putRecords',
          group.map(({ mailbox, id }, at) => ({ mailbox, id, record: copies[at]! })),
        ),
    );
  }

  private nextGroup(): PendingPut[] {
    let count = 0;
    for (let bytes = 0; count < this.puts.length && bytes < GROUP_BYTES; count++)
      bytes += this.puts[count]!.record.length;
    return this.puts.splice(0, count);
  }
}

/** A summary without its cost entry, which is not part of the API. */
function decodeSummary(summary: Uint8Array): TaskRecord {
  const { $unknown: _entry, ...record } = decode(TaskRecordSchema, summary);
  return record;
}
