import { create, toBinary } from '@bufbuild/protobuf';
import type { Client } from '../../../api/client.ts';
import type { TaskPage, TaskQuery } from '../../../api/tasks/query/find-tasks.ts';
import type { TaskName } from '../../../core/task-name.ts';
import { invalid } from '../../../std/errors.ts';
import { TaskState as NativeState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Task } from '../../../wire/gen/compat/a2a_pb.ts';
import { TaskSchema, TaskState } from '../../../wire/gen/compat/a2a_pb.ts';
import type { ListTasksRequest, ListTasksResponse } from '../../../wire/gen/compat/agenthub_pb.ts';
import { ListTasksResponseSchema } from '../../../wire/gen/compat/agenthub_pb.ts';
import { UNFINISHED_STATES } from '../../../wire/native/tasks/task-state.ts';
import { stateFilterOf } from '../filters.ts';
import { checkAddress, holdsMessages, isCapability, taskIdOf } from '../names.ts';
import { joinRuns, runsOf } from './task-reader.ts';

const MAX_PAGE_SIZE = 100;
/** The size limit of a page with more than one task. gRPC clients accept 4 MiB by default. */
const PAGE_BYTES = 3 * 1024 * 1024;
/** A page ends after this many native pages, or native tasks, even if it is short. */
const MAX_READS = 500;
const MAX_EXAMINED = 2000;

const ENDED: Readonly<Record<number, readonly NativeState[]>> = {
  [TaskState.COMPLETED]: [NativeState.SUCCEEDED],
  [TaskState.FAILED]: [NativeState.FAILED, NativeState.EXPIRED],
  [TaskState.REJECTED]: [NativeState.FAILED],
  [TaskState.CANCELLED]: [NativeState.CANCELLED],
};

/** Returns one page of `ListTasks`. */
export async function listTasks(client: Client, request: ListTasksRequest): Promise<ListTasksResponse> {
  check(request);
  const query = queryOf(request);
  const size = Math.min(request.pageSize || MAX_PAGE_SIZE, MAX_PAGE_SIZE);
  const tasks: Task[] = [];
  let { pageToken } = request;
  let [room, batch, examined] = [PAGE_BYTES, size, 0];
  for (let reads = 0; reads < MAX_READS && examined < MAX_EXAMINED && tasks.length < size; reads++) {
    batch = Math.min(batch, size - tasks.length);
    const page = await client.findTasks({ ...query, pageSize: batch, pageToken });
    examined += page.tasks.length;
    const found = await matching(client, page, request, tasks.length + batch === 1 ? Infinity : room);
    if (!found && batch === 1) break;
    if (!found) {
      // A token can't point into a page, so read a smaller page.
      batch = Math.ceil(batch / 2);
      continue;
    }
    tasks.push(...found.tasks);
    room -= found.bytes;
    pageToken = page.nextPageToken(found.names);
    if (pageToken === '') break;
  }
  return create(ListTasksResponseSchema, { tasks, nextPageToken: pageToken });
}

/** An unfinished native task may have any state of this service, because its worker chooses the state. */
function queryOf({
  agentId,
  contextId,
  states,
}: ListTasksRequest): Omit<TaskQuery, 'pageSize' | 'pageToken'> {
  const scopes = [{ mailbox: agentId, requester: '' }];
  if (agentId !== '' && !isCapability(agentId)) scopes.push({ mailbox: '', requester: agentId });
  const ended =
    states.length > 0 ? states.flatMap((state) => ENDED[state] ?? []) : Object.values(ENDED).flat();
  return { scopes, contextId, states: [...UNFINISHED_STATES, ...ended] };
}

/** The tasks that match the request, and their native names; `undefined` if they have more than `maxBytes`. */
async function matching(
  client: Client,
  page: TaskPage,
  { states }: ListTasksRequest,
  maxBytes: number,
): Promise<{ tasks: Task[]; names: TaskName[]; bytes: number } | undefined> {
  const tasks: Task[] = [];
  const names: TaskName[] = [];
  let bytes = 0;
  for (const candidate of page.tasks) {
    const task = await taskBeginningWith(client, candidate, page.scope.requester);
    if (!task?.status || (states.length > 0 && !states.includes(task.status.state))) continue;
    tasks.push(task);
    names.push(candidate);
    bytes += toBinary(TaskSchema, task).length;
    if (bytes > maxBytes) return undefined;
  }
  return { tasks, names, bytes };
}

/** A task is listed in the place of the first of its runs that the caller gets. */
async function taskBeginningWith(
  client: Client,
  { mailbox, id }: TaskName,
  requester: string,
): Promise<Task | undefined> {
  if (holdsMessages(mailbox)) return undefined;
  const runs = await runsOf(client, mailbox, taskIdOf(id), requester || client.defaultRequester);
  return runs[0]?.id === id ? (await joinRuns(client, mailbox, runs))?.task : undefined;
}

function check({ agentId, states, pageSize }: ListTasksRequest): void {
  if (agentId !== '') checkAddress(agentId, 'agent_id');
  if (pageSize < 0) throw invalid('page_size', 'must not be negative');
  stateFilterOf(states);
}
