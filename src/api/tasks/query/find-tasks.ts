import { create } from '@bufbuild/protobuf';
import { withoutPartition } from '../../../core/placement/rules.ts';
import type { TaskName } from '../../../core/task-name.ts';
import { HubError } from '../../../std/errors.ts';
import type {
  ListTasksRequest,
  SearchTasksRequest,
  TaskState,
  TaskView,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { ListTasksRequestSchema, SearchTasksRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { END_STATES, UNFINISHED_STATES } from '../../../wire/native/tasks/task-state.ts';
import { formatCursor, parseCursor, wasListed, withListed } from './cursor.ts';
import type { TaskLists } from './task-lists.ts';

/** The tasks of a mailbox, of a requester, or of both. '' means any. */
export interface TaskScope {
  readonly mailbox: string;
  readonly requester: string;
}

/** Which tasks to find. The other fields must stay the same while `pageSize` and `pageToken` change. */
export interface TaskQuery {
  /** A task must be in one of these scopes. At most five. */
  readonly scopes: readonly TaskScope[];
  /** Unfinished states and end states, at least one in all. */
  readonly states: readonly TaskState[];
  /** '' means any. */
  readonly contextId: string;
  /** Omits the tasks that ended before this time, in Unix milliseconds. */
  readonly endedSinceMs?: number;
  readonly pageSize: number;
  readonly pageToken: string;
}

/** An unfinished task with its view, or an ended task with its record. The mailbox has no partition suffix. */
export type FoundTask = TaskName & { readonly requester: string } & (
    | { readonly view: TaskView }
    | { readonly record: TaskRecord }
  );

/** One page of one list: the unfinished or the ended tasks of a scope. It may be empty although there are more tasks. */
export interface TaskPage {
  readonly tasks: readonly FoundTask[];
  readonly scope: TaskScope;
  /**
   * The token of the next page, or '' if there are no more tasks. Later pages omit the `returned` tasks, which are those
   * of this page that the client gets. A task that the caller has dropped may appear again once it has ended.
   */
  nextPageToken(returned: readonly TaskName[]): string;
  /** Like `nextPageToken([])`, but skips the rest of this list. Both are equal on the last page of a list. */
  readonly nextListToken: string;
}

/** What {@link findTasks} reads, as one caller. */
export type TaskSources = Pick<TaskLists, 'list' | 'searchEnded'>;

interface ListPage {
  readonly tasks: readonly FoundTask[];
  readonly nextPageToken: string;
}

/**
 * Returns one page of a query: the unfinished tasks of each scope, and then the ended tasks of each scope, newest first.
 * In that order, a task that ends between two pages is found in the history instead of being lost.
 */
export async function findTasks(sources: TaskSources, query: TaskQuery): Promise<TaskPage> {
  const lists = [UNFINISHED_STATES, END_STATES].flatMap((group) => {
    const states = group.filter((state) => query.states.includes(state));
    const isEnded = group === END_STATES;
    return states.length === 0 ? [] : query.scopes.map((scope) => ({ scope, states, isEnded }));
  });
  const cursor = parseCursor(query.pageToken, lists.length);
  const { scope, states, isEnded } = lists[cursor.list]!;
  const { contextId, pageSize, endedSinceMs = 0 } = query;
  const request = { ...scope, states, contextId, pageSize, pageToken: cursor.token };
  const page = isEnded
    ? await endedPage(
        sources,
        create(SearchTasksRequestSchema, { ...request, sinceMs: BigInt(endedSinceMs) }),
      )
    : await unfinishedPage(sources, create(ListTasksRequestSchema, request));

  const earlierScopes = query.scopes.slice(0, query.scopes.indexOf(scope));
  const tasks = page.tasks.filter(
    (task) => !earlierScopes.some((earlier) => isIn(earlier, task)) && !(isEnded && wasListed(cursor, task)),
  );
  const keepsDigests = lists.at(-1)!.isEnded;
  const tokenOf = (list: number, token: string, returned: readonly TaskName[]): string => {
    const listed = keepsDigests ? withListed(cursor, isEnded ? [] : returned) : [];
    return list < lists.length ? formatCursor({ list, token, listed }) : '';
  };
  const nextList = page.nextPageToken === '' ? cursor.list + 1 : cursor.list;
  return {
    tasks,
    scope,
    nextPageToken: (returned) => tokenOf(nextList, page.nextPageToken, returned),
    nextListToken: tokenOf(cursor.list + 1, '', []),
  };
}

async function unfinishedPage(sources: TaskSources, request: ListTasksRequest): Promise<ListPage> {
  const { tasks: views, nextPageToken } = await sources.list(request);
  const tasks = views.map((view) => {
    const { mailbox, id, requester } = view;
    return { mailbox: withoutPartition(mailbox), id, requester, view };
  });
  return { tasks, nextPageToken };
}

async function endedPage(sources: TaskSources, request: SearchTasksRequest): Promise<ListPage> {
  // The index is faster without a condition that every task meets.
  if (request.states.length === END_STATES.length) request.states = [];
  const { records, nextPageToken } = await sources.searchEnded(request).catch((error: unknown) => {
    // Without a history, there are no ended tasks.
    if (error instanceof HubError && error.code === 'precondition') return { records: [], nextPageToken: '' };
    throw error;
  });
  const tasks = records.map((record) => {
    const { to, taskId, requester } = record.result!;
    return { mailbox: to, id: taskId, requester, record };
  });
  return { tasks, nextPageToken };
}

function isIn({ mailbox, requester }: TaskScope, task: FoundTask): boolean {
  return (mailbox === '' || mailbox === task.mailbox) && (requester === '' || requester === task.requester);
}
