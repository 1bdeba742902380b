import { create } from '@bufbuild/protobuf';
import type { Client } from '../../../api/client.ts';
import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import { checkUnambiguous, USE_UNIQUE_IDS } from '../../../core/task-name.ts';
import { HubError, toHubError, unless } from '../../../std/errors.ts';
import type { GetTaskResponse, TaskView } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  GetTaskRequestSchema,
  ReadEventsRequestSchema,
  SearchTasksRequestSchema,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { PayloadRefSchema, TaskSchema as NativeTaskSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { Task } from '../../../wire/gen/compat/a2a_pb.ts';
import { isTaskId, MAX_RUNS, runId, taskIdOf } from '../names.ts';
import { messageOf } from '../mapping/stored-message.ts';
import { appendRun, foldTask } from '../mapping/task-fold.ts';

/** The index finds ids by their prefix, so a search may have to skip many longer ids. */
const MAX_SEARCH_PAGES = 20;

/** A task of this service, and the native tasks that it consists of. */
export interface FoundTask {
  readonly task: Task;
  readonly mailbox: string;
  readonly runs: readonly TaskView[];
}

/** Finds a task by its id alone. Rejects with `not_found` if there is none that the caller may see, and with `invalid` if there are several. */
export async function findTask(client: Client, id: string): Promise<FoundTask> {
  const self = client.defaultRequester;
  for await (const mailboxes of isTaskId(id) ? mailboxesFor(client, id) : []) {
    const all: FoundTask[] = [];
    for (const mailbox of new Set(mailboxes)) {
      const found = await joinRuns(client, mailbox, await runsOf(client, mailbox, id, self));
      if (found) all.push(found);
    }
    const own = all.filter(({ runs }) => self !== '' && runs[0]!.requester === self);
    const candidates = own.length > 0 ? own : all;
    checkUnambiguous(
      id,
      candidates.map(({ mailbox }) => mailbox),
      USE_UNIQUE_IDS,
    );
    if (candidates[0]) return candidates[0];
  }
  throw new HubError('not_found', 'task not found');
}

/** The runs that make up a task: those of `requester` if there are any, and otherwise all that the caller may see. */
export async function runsOf(
  client: Client,
  mailbox: string,
  id: string,
  requester: string,
): Promise<TaskView[]> {
  const visible = await viewRuns(client, mailbox, id);
  const own = visible.filter((view) => requester !== '' && view.requester === requester);
  return own.length > 0 ? own : visible;
}

/** Reads runs as one task; `undefined` if none of them is left. */
export async function joinRuns(
  client: Client,
  mailbox: string,
  views: readonly TaskView[],
): Promise<FoundTask | undefined> {
  let task: Task | undefined;
  const runs: TaskView[] = [];
  for (const view of views) {
    const run = await readRun(client, mailbox, view.id);
    if (!run) continue;
    if (task) appendRun(task, run.task);
    task ??= run.task;
    runs.push(run.view);
  }
  return task && { task, mailbox, runs };
}

/** The numbered runs of a task that the caller may see, oldest first. */
export async function viewRuns(client: Client, mailbox: string, id: string): Promise<TaskView[]> {
  const views: TaskView[] = [];
  for (let run = 1; run <= MAX_RUNS; run++) {
    const nativeId = runId(id, run);
    // The shard answers without the history, and most tasks have one run.
    const view = await viewOrRefusal(client, mailbox, nativeId, run === 1);
    if (view === undefined || (view === 'refused' && !(await isHidden(client, mailbox, nativeId)))) break;
    if (view === 'refused') continue;
    // Of an ended task, the shard may know only the outcome.
    const isWhole = run === 1 || view.acceptedAtMs > 0n;
    views.push(isWhole ? view : ((await viewRun(client, mailbox, nativeId, true)) ?? view));
  }
  return views;
}

/** The context id of one native task; empty if it has none, or if that is not known. */
export async function contextOfRun(client: Client, mailbox: string, id: string): Promise<string> {
  const found = await lookUp(client, mailbox, id, { includeTask: true, includeHistory: true });
  return (found?.task?.task ?? found?.record?.task)?.contextId ?? '';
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
  const pages = client.storedEvents(create(ReadEventsRequestSchema, { mailbox, taskId: id }));
  const lists = await unless(
    ['not_found', 'permission'],
    Array.fromAsync(pages, (page) => page.events),
  );
  const events = lists?.flat() ?? [];
  const stored = view.task ?? record?.task ?? create(NativeTaskSchema, { type: view.type });
  // This service can't mark a payload as truncated, so it gets the same notice as an uploaded one.
  const size = view.task ? 0 : (record?.payloadBytes ?? 0);
  const isTruncated = stored.payload.length > 0 && stored.payload.length < size;
  const payloadRef = isTruncated ? create(PayloadRefSchema, { size: BigInt(size) }) : stored.payloadRef;
  return { task: foldTask(messageOf({ ...stored, id, payloadRef }), view, events), view };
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
function mailboxOf({ mailbox }: TaskView): string {
  return withoutPartition(sourceMailbox(mailbox));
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

/** A caller that may not read the mailbox is refused for any task but its own, whether or not the task exists. */
async function viewOrRefusal(
  client: Client,
  mailbox: string,
  taskId: string,
  includeHistory: boolean,
): Promise<TaskView | 'refused' | undefined> {
  if (!isTaskId(taskId)) return undefined;
  try {
    return (await client.getTask(create(GetTaskRequestSchema, { mailbox, taskId, includeHistory }))).task;
  } catch (error) {
    const { code } = toHubError(error);
    if (code === 'permission') return 'refused';
    if (code === 'not_found') return undefined;
    throw error;
  }
}

/** Whether a task that the caller may not see exists. A reader of events learns that if it may publish to the mailbox. */
async function isHidden(client: Client, mailbox: string, taskId: string): Promise<boolean> {
  const pages = client.storedEvents(create(ReadEventsRequestSchema, { mailbox, taskId }));
  try {
    await pages.next();
    await pages.return(undefined);
    return true;
  } catch (error) {
    return toHubError(error).code === 'permission';
  }
}

/** The mailboxes that may have the task, from the cheapest source to the most expensive one. */
async function* mailboxesFor(client: Client, id: string): AsyncGenerator<string[]> {
  yield await client.notices.recall(id);
  const unfinished = await viewRun(client, '', id);
  if (unfinished) yield [mailboxOf(unfinished)];
  const self = client.defaultRequester;
  for (const scope of self === '' ? [{}] : [{ requester: self }, { mailbox: self }]) {
    const request = { ...scope, idPrefix: id, pageSize: 1000, pageToken: '' };
    for (let pages = 0; pages < MAX_SEARCH_PAGES; pages++) {
      const search = client.searchTasks(create(SearchTasksRequestSchema, request));
      const page = await unless(['permission', 'precondition', 'unavailable'], search);
      yield (page?.records ?? []).flatMap(({ result }) =>
        result && taskIdOf(result.taskId) === id ? [result.to] : [],
      );
      request.pageToken = page?.nextPageToken ?? '';
      if (request.pageToken === '') break;
    }
  }
}
