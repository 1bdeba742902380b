import { create } from '@bufbuild/protobuf';
import type { Client } from '../../api/client.ts';
import { sourceMailbox } from '../../core/mailbox-name.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import type { ErrorCode } from '../../std/errors.ts';
import { HubError } from '../../std/errors.ts';
import type { GetTaskResponse, TaskView } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  GetTaskRequestSchema,
  ReadEventsRequestSchema,
  SearchTasksRequestSchema,
  TaskState as NativeState,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskSchema as NativeTaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Task } from '../../wire/gen/compat/a2a_pb.ts';
import { isTaskId, MAX_RUNS, runId } from './names.ts';
import { messageOf } from './stored-message.ts';
import { appendRun, foldTask } from './task-fold.ts';

/** The index finds ids by their prefix, so a search may have to skip many longer ids. */
const MAX_SEARCH_PAGES = 20;

/** The native states of a task that has not ended. */
export const UNFINISHED: readonly NativeState[] = [
  NativeState.QUEUED,
  NativeState.DELAYED,
  NativeState.RUNNING,
  NativeState.SUSPENDED,
];

/** A task of this service, and the native tasks that it consists of. */
export interface FoundTask {
  readonly task: Task;
  readonly mailbox: string;
  readonly runs: readonly TaskView[];
}

/** Finds a task by its id alone. Rejects with `not_found` if there is none that the caller may see. */
export async function findTask(client: Client, id: string): Promise<FoundTask> {
  for await (const mailbox of isTaskId(id) ? mailboxesFor(client, id) : []) {
    const found = await readTask(client, mailbox, id);
    if (found) return found;
  }
  throw new HubError('not_found', 'task not found');
}

/** Reads a task with all its runs; `undefined` if there is none that the caller may see. */
export async function readTask(client: Client, mailbox: string, id: string): Promise<FoundTask | undefined> {
  const first = await readRun(client, mailbox, id);
  if (!first) return undefined;
  const runs = [first.view];
  while (runs.length < MAX_RUNS) {
    const nextId = runId(id, runs.length + 1);
    // The shard answers without the history, and most tasks have one run.
    const next = (await viewRun(client, mailbox, nextId)) && (await readRun(client, mailbox, nextId));
    if (!next) break;
    runs.push(next.view);
    appendRun(first.task, next.task);
  }
  return { task: first.task, mailbox, runs };
}

/** Reads one native task. Output that the caller may not read is left out. */
export async function readRun(
  client: Client,
  mailbox: string,
  id: string,
): Promise<{ readonly task: Task; readonly view: TaskView } | undefined> {
  const { task: view, record } =
    (await lookUp(client, mailbox, id, { includeTask: true, includeHistory: true })) ?? {};
  if (!view) return undefined;
  const request = create(ReadEventsRequestSchema, { mailbox, taskId: id });
  const pages = await unless(['not_found', 'permission'], client.storedEvents(request));
  const events = pages?.flatMap((page) => page.events) ?? [];
  const stored = view.task ?? record?.task ?? create(NativeTaskSchema, { type: view.type });
  return { task: foldTask(messageOf({ ...stored, id }), view, events), view };
}

/** The state of one native task; `undefined` if there is none that the caller may see. */
export async function viewRun(
  client: Client,
  mailbox: string,
  id: string,
  includeHistory = false,
): Promise<TaskView | undefined> {
  return (await lookUp(client, mailbox, id, { includeHistory }))?.task;
}

/** The mailbox that the publisher of a task has named. */
export function mailboxOf({ mailbox }: TaskView): string {
  return withoutPartition(sourceMailbox(mailbox));
}

/** Resolves with `undefined` instead of rejecting with one of these errors. */
export async function unless<T>(codes: readonly ErrorCode[], call: Promise<T>): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof HubError && codes.includes(error.code)) return undefined;
    throw error;
  }
}

async function lookUp(
  client: Client,
  mailbox: string,
  taskId: string,
  include: { readonly includeTask?: boolean; readonly includeHistory?: boolean },
): Promise<GetTaskResponse | undefined> {
  if (!isTaskId(taskId)) return undefined;
  const request = create(GetTaskRequestSchema, { mailbox, taskId, ...include });
  return unless(['not_found', 'permission'], client.getTask(request));
}

/** The mailboxes that may have the task, from the cheapest source to the most expensive one. */
async function* mailboxesFor(client: Client, id: string): AsyncGenerator<string> {
  yield* await client.notices.recall(id);
  const unfinished = await viewRun(client, '', id);
  if (unfinished) yield mailboxOf(unfinished);
  const self = client.defaultRequester;
  for (const scope of self === '' ? [{}] : [{ requester: self }, { mailbox: self }]) {
    const request = { ...scope, idPrefix: id, pageSize: 1000, pageToken: '' };
    for (let pages = 0; pages < MAX_SEARCH_PAGES; pages++) {
      const search = client.searchTasks(create(SearchTasksRequestSchema, request));
      const page = await unless(['permission', 'precondition', 'unavailable'], search);
      for (const { result } of page?.records ?? []) if (result?.taskId === id) yield result.to;
      request.pageToken = page?.nextPageToken ?? '';
      if (request.pageToken === '') break;
    }
  }
}
