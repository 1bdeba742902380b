import type { ScrubStatus } from '../core/erasure/scrub.ts';
import type { Sweep, SweepPage } from '../core/erasure/sweep.ts';
import { NOTHING_SWEPT } from '../core/erasure/sweep.ts';
import type { Done } from '../std/done.ts';
import type { HubError } from '../std/errors.ts';
import { invalid } from '../std/errors.ts';
import type { SearchTasksRequest, SearchTasksResponse } from '../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../wire/gen/agenthub/v1/stream_pb.ts';
import type { HistoryFilter } from '../wire/native/streams/storable-record.ts';
import type { CostPart, CostQuery } from './cost-query.ts';

export type { CostGap, CostQuery } from './cost-query.ts';
export { gapsWithin } from './cost-query.ts';

/**
 * The stores for ended tasks. Mailboxes are those that publishers named, qualified with their namespace. A store that
 * is `undefined` is turned off.
 */
export interface History extends HistoryFilter {
  readonly records: RecordStore | undefined;
  readonly index: SearchIndex | undefined;
  readonly eraser: HistoryEraser;
}

/** A history that stores nothing. */
export const NO_HISTORY: History = {
  records: undefined,
  index: undefined,
  eraser: {
    flush: () => Promise.resolve(),
    sweep: () => Promise.resolve(NOTHING_SWEPT),
    scrub: () => Promise.resolve({}),
  },
  storesPayloads: () => true,
  storesErrors: () => true,
};

/** The part of the history in an erasure. Calls reject with a HubError, and may then be repeated. */
export interface HistoryEraser {
  /** Resolves when the records and summaries that this broker has queued are in the stores. */
  flush(): Promise<void>;
  /** Sweeps one page of the records, and then of the summaries. The first page has the cursor ''. */
  sweep(sweeps: readonly Sweep[], cursor: string): Promise<SweepPage>;
  /** Removes the bytes of all that was deleted before the first call with this id. Later calls report on that work. */
  scrub(id: string): Promise<ScrubStatus>;
}

/**
 * Stores the whole records of retained tasks, as serialized `agenthub.v1.TaskRecord`s of up to 8 MiB. Callbacks are
 * called once, asynchronously.
 */
export interface RecordStore {
  /**
   * Stores a record in place of any other with that mailbox and id. Without an error, the record is durable, and
   * {@link get} returns it on every broker. After an error the caller tries again, so a store that is full must make
   * room or drop the record, and not fail.
   */
  put(mailbox: string, id: string, record: Uint8Array, done: (error: HubError | undefined) => void): void;
  /** Reads a record; `undefined` if there is none. The error is `unavailable`. */
  get(mailbox: string, id: string, done: Done<Uint8Array | undefined>): void;
  /**
   * Reads the first records of a range, oldest first: about `maxBytes`, and possibly none. The default range has all
   * records that are stored now. Rejects with `unavailable`.
   */
  scan(range: RecordRange | undefined, maxBytes: number): Promise<RecordPage>;
}

/** The records whose sequence numbers in the store are above `after`, and at most `until`. */
export interface RecordRange {
  readonly after: number;
  readonly until: number;
}

/** The result of {@link RecordStore.scan}. */
export interface RecordPage {
  readonly records: readonly Uint8Array[];
  /** `undefined` at the end of the range. */
  readonly rest: RecordRange | undefined;
}

/** How many bytes of a task's payload, and of its result's payload, the search index keeps. */
export const INDEXED_PAYLOAD_BYTES = 16 * 1024;

/** A page of a search takes no further summaries once it has this size, in bytes. */
export const MAX_PAGE_BYTES = 512 * 1024;

/** The index of all ended tasks. Best effort: the index never makes a task wait, and reports its gaps instead. */
export interface SearchIndex {
  /**
   * Whether the index takes a summary of about this size for the mailbox now. Call once for every ended task. When the
   * index is behind, it still takes a few summaries of each namespace.
   */
  admit(mailbox: string, bytes: number): boolean;
  /**
   * Adds `count` summaries, as a serialized `agenthub.v1.TaskRecords` that the index may keep. A batch that `hasCost` is
   * stored as soon as possible, so that a crash loses little of it.
   */
  add(batch: Uint8Array, count: number, hasCost?: boolean): void;
  /** Marks a gap: `count` tasks that ended in this period, in Unix milliseconds, were not added. */
  skip(count: number, sinceMs: number, untilMs: number): void;
  /** Returns the latest task with this mailbox and id, including those just added. Rejects with `unavailable`. */
  get(mailbox: string, id: string): Promise<TaskRecord | undefined>;
  /** Returns one page of the namespace's tasks. Rejects with `invalid` or `unavailable`. */
  search(namespace: string, request: SearchTasksRequest): Promise<SearchTasksResponse>;
  /** Sums the newest part of a period, including what was just added. Rejects with `unavailable`. */
  sumCost(query: CostQuery): Promise<CostPart>;
}

/** The place of a summary in the order of the index. */
export interface SummaryKey {
  readonly endedMs: number;
  /** Numbers the summaries of one millisecond in their order of arrival, from 0. */
  readonly serial: number;
}

/** The token of the page of {@link SearchIndex.search} that continues below this key. */
export function pageToken({ endedMs, serial }: SummaryKey): string {
  return `${endedMs}-${serial}`;
}

/** The inverse of {@link pageToken}. @throws HubError `invalid`. */
export function parsePageToken(token: string): SummaryKey {
  const match = /^(\d{1,13})-(\d{1,6})$/.exec(token);
  if (match === null) throw invalid('page_token', 'is not a token from an earlier page of this search');
  return { endedMs: Number(match[1]), serial: Number(match[2]) };
}
