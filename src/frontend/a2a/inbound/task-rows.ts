import { TaskState } from '@a2a-js/sdk';
import { create } from '@bufbuild/protobuf';
import type { Client } from '../../../api/client.ts';
import { toHubError } from '../../../std/errors.ts';
import type { TaskView } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  ListTasksRequestSchema,
  SearchTasksRequestSchema,
  TaskState as NativeState,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { A2A_MEDIA_TYPE } from '../../../wire/a2a/media-type.ts';
import { isTerminal } from '../../../wire/a2a/messages.ts';
import { outcomeOf } from '../../../wire/a2a/task-fold.ts';
import { UNFINISHED_STATES } from '../../../wire/native/task-state.ts';

/** A2A wants a total and an order that no index has, so a list covers this many unfinished and ended tasks each. */
const MAX_ROWS = 1000;
const UNSUCCESSFUL = [
  TaskState.TASK_STATE_FAILED,
  TaskState.TASK_STATE_REJECTED,
  TaskState.TASK_STATE_CANCELED,
];

/** What is known of a task without reading its events. */
export interface TaskRow {
  readonly id: string;
  /** When its state last changed, in Unix milliseconds. */
  readonly atMs: number;
  /** The states in which it may be. */
  readonly states: readonly TaskState[];
}

/** Which tasks to list. */
export interface RowFilter {
  readonly mailbox: string;
  readonly contextId: string;
  /** Only avoids needless queries. */
  readonly status: TaskState;
  readonly sinceMs: number;
}

/** The caller's unfinished tasks and latest ended tasks in a mailbox, in no order. */
export async function taskRows(client: Client, filter: RowFilter): Promise<TaskRow[]> {
  const { status, sinceMs } = filter;
  const isAny = status === TaskState.TASK_STATE_UNSPECIFIED;
  // In this order, a task that ends meanwhile is found twice, instead of never.
  const unfinished = isAny || !isTerminal(status) ? await unfinishedRows(client, filter) : [];
  const ended = isAny || isTerminal(status) ? await endedRows(client, filter) : [];
  const rows = [...unfinished, ...ended]
    .filter(({ atMs }) => atMs >= sinceMs)
    .sort((a, b) => a.atMs - b.atMs);
  return [...new Map(rows.map((row) => [row.id, row])).values()];
}

async function unfinishedRows(client: Client, { mailbox, contextId }: RowFilter): Promise<TaskRow[]> {
  const filter = { mailbox, contextId, requester: client.defaultRequester, states: [...UNFINISHED_STATES] };
  return collect(async (page) => {
    const { tasks, nextPageToken } = await client.listTasks(
      create(ListTasksRequestSchema, { ...filter, ...page }),
    );
    return { rows: tasks.filter(({ repeat }) => !repeat).map(rowOfView), nextPageToken };
  });
}

async function endedRows(client: Client, { mailbox, contextId, sinceMs }: RowFilter): Promise<TaskRow[]> {
  const filter = { mailbox, contextId, requester: client.defaultRequester, sinceMs: BigInt(sinceMs) };
  return collect(async (page) => {
    const { records, nextPageToken } = await client.searchTasks(
      create(SearchTasksRequestSchema, { ...filter, ...page }),
    );
    return { rows: records.map(rowOfRecord), nextPageToken };
  }).catch((error: unknown) => {
    // The history is off.
    if (toHubError(error).code === 'precondition') return [];
    throw error;
  });
}

async function collect(
  read: (page: {
    pageSize: number;
    pageToken: string;
  }) => Promise<{ rows: TaskRow[]; nextPageToken: string }>,
): Promise<TaskRow[]> {
  const rows: TaskRow[] = [];
  let pageToken = '';
  do {
    const page = await read({ pageSize: MAX_ROWS - rows.length, pageToken });
    rows.push(...page.rows);
    pageToken = page.nextPageToken;
  } while (pageToken !== '' && rows.length < MAX_ROWS);
  return rows;
}

function rowOfView({ id, state, attempts, acceptedAtMs, heldSinceMs, question }: TaskView): TaskRow {
  const atMs = Number(question?.atMs ?? (heldSinceMs || acceptedAtMs));
  if (state === NativeState.SUSPENDED)
    return { id, atMs, states: [TaskState.TASK_STATE_INPUT_REQUIRED, TaskState.TASK_STATE_AUTH_REQUIRED] };
  if (state === NativeState.RUNNING || attempts > 0)
    return { id, atMs, states: [TaskState.TASK_STATE_WORKING] };
  // A task that has got its input waits like a new one.
  return { id, atMs, states: [TaskState.TASK_STATE_SUBMITTED, TaskState.TASK_STATE_WORKING] };
}

function rowOfRecord({ task, result }: TaskRecord): TaskRow {
  const row = { id: result?.taskId ?? '', atMs: Number(result?.finishedAtMs ?? 0) };
  const { state } = outcomeOf(result);
  if (task?.contentType !== A2A_MEDIA_TYPE) return { ...row, states: [state] };
  if (result?.outcome === Outcome.SUCCEEDED) return { ...row, states: [state, ...UNSUCCESSFUL] };
  return { ...row, states: result?.outcome === Outcome.FAILED ? UNSUCCESSFUL : [state] };
}
