import { TaskState } from '@a2a-js/sdk';
import type { Client } from '../../../api/client.ts';
import type { TaskView } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState as NativeState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { A2A_MEDIA_TYPE } from '../../../wire/a2a/media-type.ts';
import { isTerminal } from '../../../wire/a2a/messages.ts';
import { outcomeOf } from '../../../wire/a2a/task-fold.ts';
import { END_STATES, UNFINISHED_STATES } from '../../../wire/native/tasks/task-state.ts';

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
  const { mailbox, contextId, status, sinceMs } = filter;
  const scopes = [{ mailbox, requester: client.defaultRequester }];
  const query = { scopes, contextId, states: nativeStatesOf(status), endedSinceMs: sinceMs };
  const rows: TaskRow[] = [];
  let room = MAX_ROWS;
  let pageToken = '';
  do {
    const page = await client.findTasks({ ...query, pageSize: room, pageToken });
    const found = page.tasks.flatMap((task) => {
      if ('record' in task) return rowOfRecord(task.record);
      return task.view.repeat ? [] : rowOfView(task.view);
    });
    rows.push(...found);
    room -= found.length;
    pageToken = room > 0 ? page.nextPageToken([]) : page.nextListToken;
    if (pageToken === page.nextListToken) room = MAX_ROWS;
  } while (pageToken !== '');
  // A task that has ended meanwhile is found twice, and an id may have been reused. The latest row counts.
  const oldestFirst = rows.filter(({ atMs }) => atMs >= sinceMs).sort((a, b) => a.atMs - b.atMs);
  return [...new Map(oldestFirst.map((row) => [row.id, row])).values()];
}

function nativeStatesOf(status: TaskState): readonly NativeState[] {
  if (status === TaskState.TASK_STATE_UNSPECIFIED) return [...UNFINISHED_STATES, ...END_STATES];
  return isTerminal(status) ? END_STATES : UNFINISHED_STATES;
}

function rowOfView(view: TaskView): TaskRow {
  const { id, state, attempts, acceptedAtMs, heldSinceMs, question, hasSubtaskQuestions } = view;
  const atMs = Number(question?.atMs ?? (heldSinceMs || acceptedAtMs));
  if (state === NativeState.SUSPENDED || hasSubtaskQuestions)
    return { id, atMs, states: [TaskState.TASK_STATE_INPUT_REQUIRED, TaskState.TASK_STATE_AUTH_REQUIRED] };
  // Only the events say whether the status shows the question of a task that is not suspended.
  if (question)
    return {
      id,
      atMs,
      states: [
        TaskState.TASK_STATE_WORKING,
        TaskState.TASK_STATE_INPUT_REQUIRED,
        TaskState.TASK_STATE_AUTH_REQUIRED,
      ],
    };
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
