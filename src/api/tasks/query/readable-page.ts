import { create, toBinary } from '@bufbuild/protobuf';
import { MAX_PAGE_BYTES, pageToken, parsePageToken } from '../../../history/history.ts';
import type { Clock } from '../../../std/clock.ts';
import type { SearchTasksRequest, SearchTasksResponse } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { SearchTasksResponseSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { TaskRecordSchema } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { pageSize } from '../../../broker/queries/page.ts';

/** The size of the pages that are read from the index. */
const INDEX_PAGE_SIZE = 1000;
/** After this many milliseconds, a page ends as soon as it has a position to continue from. */
const PAGE_MS = 1000;
/** A page without tasks ends at a multiple of this time, in milliseconds, so that its token names no task. */
const BOUNDARY_MS = 60_000;
const TOKEN = /^(\d{1,13})\.(\d{1,7})$/;

/** The dependencies of {@link readablePage}. */
export interface ReadablePageOptions {
  readonly search: (request: SearchTasksRequest) => Promise<SearchTasksResponse>;
  readonly mayRead: (record: TaskRecord) => boolean;
  readonly clock: Clock;
}

/** Continues with the tasks that ended at or before `endedMs`, without the first `skip` readable ones of that time. */
interface Position {
  readonly endedMs: number;
  readonly skip: number;
}

/**
 * One page of a search that also matches tasks that the caller may not read. The length and the token of a page of the
 * index would show that such tasks exist, and when they ended. So this page is filled from several pages of the index,
 * and its token names only the tasks that the caller got.
 */
export async function readablePage(
  request: SearchTasksRequest,
  { search, mayRead, clock }: ReadablePageOptions,
): Promise<SearchTasksResponse> {
  const deadline = clock.elapsed() + PAGE_MS;
  const size = pageSize(request.pageSize);
  const start = positionOf(request.pageToken);
  const query = { ...request, pageSize: INDEX_PAGE_SIZE };
  if (start) query.pageToken = pageToken({ endedMs: start.endedMs + 1, serial: 0 });
  const page = create(SearchTasksResponseSchema, { partlySearched: 0 });
  const endAt = ({ endedMs, skip }: Position): SearchTasksResponse => ({
    ...page,
    nextPageToken: `${endedMs}.${skip}`,
  });
  let position = start ?? { endedMs: Math.floor(clock.now()), skip: 0 };
  let skipped = 0;
  let bytes = 0;
  for (;;) {
    const { records, nextPageToken, gaps } = await search(query);
    page.gaps = gaps;
    for (const record of records.filter(mayRead)) {
      const endedMs = Number(record.result!.finishedAtMs);
      if (endedMs === start?.endedMs && skipped++ < start.skip) continue;
      if (page.records.length === size || bytes >= MAX_PAGE_BYTES) return endAt(position);
      page.records.push(record);
      bytes += toBinary(TaskRecordSchema, record).length;
      position = { endedMs, skip: endedMs === position.endedMs ? position.skip + 1 : 1 };
    }
    if (nextPageToken === '') return page;
    query.pageToken = nextPageToken;
    if (clock.elapsed() < deadline) continue;
    if (page.records.length > 0) return endAt(position);
    const boundaryMs = Math.ceil(parsePageToken(nextPageToken).endedMs / BOUNDARY_MS) * BOUNDARY_MS;
    if (boundaryMs < position.endedMs) return endAt({ endedMs: boundaryMs, skip: 0 });
  }
}

/** `undefined` for any other token, which the index checks. */
function positionOf(token: string): Position | undefined {
  const match = TOKEN.exec(token);
  return match ? { endedMs: Number(match[1]), skip: Number(match[2]) } : undefined;
}
