import type { MessageInitShape } from '@bufbuild/protobuf';
import { invalid } from '../../std/errors.ts';
import type { SearchTasksRequestSchema, SearchTasksResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { checkHeaders, checkOptionNames, count, name, optionNames, time } from '../base/checks.ts';
import type { Downloader } from '../tasks/messages.ts';
import type { TaskOutcome } from '../tasks/messages.ts';
import { stateNumber, TaskRecord } from './task-query.ts';

/** Which ended tasks to find. A task must match all filters that are set. */
export interface SearchFilters {
  /** The mailbox that the publisher named. */
  readonly mailbox?: string | undefined;
  readonly type?: string | undefined;
  /** The task has one of these outcomes. */
  readonly states?: readonly Exclude<TaskOutcome, 'unknown'>[] | undefined;
  /** The task ended at or after this time: a Date or Unix milliseconds. */
  readonly since?: Date | number | undefined;
  /** The task ended before this time: a Date or Unix milliseconds. */
  readonly until?: Date | number | undefined;
  readonly requester?: string | undefined;
  readonly executor?: string | undefined;
  /** The conversation. */
  readonly contextId?: string | undefined;
  /** The task has all of these headers, with these values. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  readonly idPrefix?: string | undefined;
  /** Occurs in the error, or in the first 16 KiB of the task's payload or result. JSON escapes are decoded. */
  readonly text?: string | undefined;
  /** Match `text` in upper and lower case. */
  readonly ignoreCase?: boolean | undefined;
  /** Tasks per page, at most 1000. Default: 100. */
  readonly pageSize?: number | undefined;
}

/** A period in which the search index lacks tasks, in Unix milliseconds. */
export interface HistoryGap {
  readonly sinceMs: number;
  readonly untilMs: number;
}

type SearchRequest = Omit<MessageInitShape<typeof SearchTasksRequestSchema>, '$typeName' | '$unknown'>;

const FILTER_NAMES = optionNames<SearchFilters>({
  mailbox: true,
  type: true,
  states: true,
  since: true,
  until: true,
  requester: true,
  executor: true,
  contextId: true,
  headers: true,
  idPrefix: true,
  text: true,
  ignoreCase: true,
  pageSize: true,
});

/** The ended tasks that match a search, newest first. A `for await` loop loads each page when it needs the page. */
export class TaskSearch implements AsyncIterable<TaskRecord> {
  private readonly request: SearchRequest;
  private readonly fetchPage: (request: SearchRequest) => Promise<SearchTasksResponse>;
  private readonly downloader: Downloader;
  /** Several pages may report the same gap, and a gap that is still open grows. */
  private readonly gapsByStart = new Map<number, HistoryGap>();
  private partlySearchedTasks = 0;

  /** @throws HubError `invalid`, naming the filter. */
  constructor(
    filters: SearchFilters,
    fetchPage: (request: SearchRequest) => Promise<SearchTasksResponse>,
    downloader: Downloader,
  ) {
    this.request = requestOf(filters);
    this.fetchPage = fetchPage;
    this.downloader = downloader;
  }

  /** The periods in which matching tasks may be missing, according to the pages that were loaded so far. */
  get gaps(): readonly HistoryGap[] {
    return [...this.gapsByStart.values()];
  }

  /**
   * How many tasks the pages so far left out although they may contain `text`, because their payload or result is longer
   * than 16 KiB, uploaded, or not stored.
   */
  get partlySearched(): number {
    return this.partlySearchedTasks;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<TaskRecord, undefined, undefined> {
    let pageToken = '';
    this.partlySearchedTasks = 0;
    do {
      const page = await this.fetchPage({ ...this.request, pageToken });
      this.partlySearchedTasks += page.partlySearched ?? 0;
      for (const gap of page.gaps) {
        const sinceMs = Number(gap.sinceMs);
        this.gapsByStart.set(sinceMs, { sinceMs, untilMs: Number(gap.untilMs) });
      }
      for (const record of page.records) yield new TaskRecord(record, this.downloader);
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
  }
}

function requestOf(filters: SearchFilters): SearchRequest {
  checkOptionNames(filters, FILTER_NAMES);
  const { states = [], since = 0, until, headers, ignoreCase = false } = filters;
  if (typeof ignoreCase !== 'boolean') throw invalid('ignoreCase', 'must be true or false');
  checkHeaders(headers, 'headers');
  return {
    mailbox: name(filters.mailbox ?? '', 'mailbox'),
    type: name(filters.type ?? '', 'type'),
    states: [...states].map(stateNumber),
    sinceMs: BigInt(time(Number(since), 'since')),
    // 0 would mean no limit.
    untilMs: until === undefined ? 0n : BigInt(Math.max(1, time(Number(until), 'until'))),
    requester: name(filters.requester ?? '', 'requester'),
    executor: name(filters.executor ?? '', 'executor'),
    contextId: name(filters.contextId ?? '', 'contextId'),
    headers: { ...headers },
    idPrefix: name(filters.idPrefix ?? '', 'idPrefix'),
    text: name(filters.text ?? '', 'text'),
    ignoreCase,
    pageSize: count(filters.pageSize, 'pageSize'),
  };
}
