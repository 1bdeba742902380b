import type { ListTasksRequest, ListTasksResponse, Task } from '@a2a-js/sdk';
import { TaskState } from '@a2a-js/sdk';
import { TaskNotFoundError } from '@a2a-js/sdk/errors';
import type { Client } from '../../../api/client.ts';
import type { TaskFold } from '../../../wire/a2a/task-fold.ts';
import { checkHistoryLength, malformed } from './checks.ts';
import type { TaskRow } from './task-rows.ts';
import { taskRows } from './task-rows.ts';
import type { TaskReaderOptions } from './task-reader.ts';
import { TaskReader } from './task-reader.ts';

const DEFAULT_PAGE_SIZE = 50;
const MAX_PAGE_SIZE = 100;
/** A page ends early when the payloads and events of its tasks have this many bytes. */
const PAGE_BYTES = 8 * 2 ** 20;
const PAGE_TOKEN = /^(\d{1,16})\.([\w-]+)$/;

type Position = Pick<TaskRow, 'id' | 'atMs'>;
type ListOptions = TaskReaderOptions & { readonly client: Client };

/** One page of the caller's tasks in a mailbox, the latest change of state first. */
export async function listTasks(request: ListTasksRequest, options: ListOptions): Promise<ListTasksResponse> {
  const { contextId, status, pageSize = DEFAULT_PAGE_SIZE, historyLength, includeArtifacts } = request;
  checkRequest(request);
  const after = positionIn(request.pageToken);
  const sinceMs = timeIn(request.statusTimestampAfter);
  const all = await taskRows(options.client, { mailbox: options.mailbox, contextId, status, sinceMs });
  const rows = (await withState(all, status, options)).sort(latestFirst);
  const rest = after ? rows.filter((row) => latestFirst(after, row) < 0) : rows;
  const reader = new TaskReader(options);
  const tasks: Task[] = [];
  let read = 0;
  while (read < Math.min(rest.length, pageSize) && reader.heldBytes < PAGE_BYTES) {
    const task = (await loadIfPresent(reader, rest[read++]!))?.snapshot(historyLength);
    if (task) tasks.push(includeArtifacts ? task : { ...task, artifacts: [] });
  }
  const nextPageToken = read < rest.length ? tokenOf(rest[read - 1]!) : '';
  return { tasks, nextPageToken, pageSize, totalSize: rows.length };
}

function checkRequest({ status, pageSize = DEFAULT_PAGE_SIZE, historyLength }: ListTasksRequest): void {
  if (!(pageSize >= 1 && pageSize <= MAX_PAGE_SIZE))
    throw malformed('pageSize', `must be from 1 to ${MAX_PAGE_SIZE}`);
  if (status === TaskState.UNRECOGNIZED) throw malformed('status', 'is not a task state');
  checkHistoryLength(historyLength, 'historyLength');
}

/** Filters by state. A task is loaded only if its worker may have chosen the state. */
async function withState(rows: TaskRow[], state: TaskState, options: ListOptions): Promise<TaskRow[]> {
  if (state === TaskState.TASK_STATE_UNSPECIFIED) return rows;
  const matching: TaskRow[] = [];
  for (const row of rows) {
    if (!row.states.includes(state) || options.signal.aborted) continue;
    if (row.states.length === 1 || (await loadIfPresent(new TaskReader(options), row))?.state === state)
      matching.push(row);
  }
  return matching;
}

async function loadIfPresent(reader: TaskReader, { id }: TaskRow): Promise<TaskFold | undefined> {
  try {
    return await reader.load(id);
  } catch (error) {
    if (error instanceof TaskNotFoundError) return undefined;
    throw error;
  }
}

function latestFirst(a: Position, b: Position): number {
  return b.atMs - a.atMs || Number(a.id > b.id) - Number(a.id < b.id);
}

function tokenOf({ atMs, id }: Position): string {
  return `${atMs}.${Buffer.from(id).toString('base64url')}`;
}

function positionIn(token: string): Position | undefined {
  if (token === '') return undefined;
  const [, atMs, id] = PAGE_TOKEN.exec(token) ?? [];
  if (id === undefined) throw malformed('pageToken', 'must be the nextPageToken of an earlier response');
  return { atMs: Number(atMs), id: Buffer.from(id, 'base64url').toString() };
}

function timeIn(timestamp: string | undefined): number {
  if (!timestamp) return 0;
  const ms = /^\d{4}-\d\d-\d\dT/.test(timestamp) ? Date.parse(timestamp) : NaN;
  if (Number.isNaN(ms))
    throw malformed('statusTimestampAfter', 'must be a time such as 2026-01-31T12:00:00Z');
  return Math.max(ms, 0);
}
