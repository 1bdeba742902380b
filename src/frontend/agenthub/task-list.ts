import { create, toBinary } from '@bufbuild/protobuf';
import type { Client } from '../../api/client.ts';
import { invalid } from '../../std/errors.ts';
import {
  ListTasksRequestSchema as NativeListSchema,
  SearchTasksRequestSchema,
  TaskState as NativeState,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Task } from '../../wire/gen/compat/a2a_pb.ts';
import { TaskSchema, TaskState } from '../../wire/gen/compat/a2a_pb.ts';
import type { ListTasksRequest, ListTasksResponse } from '../../wire/gen/compat/agenthub_pb.ts';
import { ListTasksResponseSchema } from '../../wire/gen/compat/agenthub_pb.ts';
import { UNFINISHED_STATES } from '../../wire/native/task-state.ts';
import { stateFilterOf } from './filters.ts';
import { checkAddress, holdsMessages, isCapability, taskIdOf } from './names.ts';
import { joinRuns, mailboxOf, runsOf, unless } from './task-reader.ts';
import { isTerminal } from './updates.ts';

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

/** A native task that may belong in the list. */
interface Candidate {
  readonly mailbox: string;
  readonly id: string;
  /** The requester whose tasks are listed, if any. */
  readonly requester: string;
}

/** Reads one page of a native list. */
type Source = (pageSize: number, pageToken: string) => Promise<{ candidates: Candidate[]; next: string }>;

/** Returns one page of `ListTasks`. A page token is the number of a native list, and that list's token. */
export async function listTasks(client: Client, request: ListTasksRequest): Promise<ListTasksResponse> {
  check(request);
  const sources = sourcesFor(client, request);
  const size = Math.min(request.pageSize || MAX_PAGE_SIZE, MAX_PAGE_SIZE);
  let { source, token } = parseToken(request.pageToken, sources.length);
  const tasks: Task[] = [];
  let [room, batch, examined] = [PAGE_BYTES, size, 0];
  for (let reads = 0; reads < MAX_READS && examined < MAX_EXAMINED; reads++) {
    if (source === sources.length || tasks.length === size) break;
    batch = Math.min(batch, size - tasks.length);
    const { candidates, next } = await sources[source]!(batch, token);
    examined += candidates.length;
    const found = await matching(client, candidates, request, tasks.length + batch === 1 ? Infinity : room);
    if (!found && batch === 1) break;
    if (!found) {
      // A native token can't point into its page, so read a smaller page.
      batch = Math.ceil(batch / 2);
      continue;
    }
    tasks.push(...found.tasks);
    room -= found.bytes;
    token = next;
    if (next === '') source++;
  }
  const nextPageToken = source < sources.length ? `${source}:${token}` : '';
  return create(ListTasksResponseSchema, { tasks, nextPageToken });
}

/** The tasks that match the request; `undefined` if they have more than `maxBytes`. */
async function matching(
  client: Client,
  candidates: readonly Candidate[],
  { states }: ListTasksRequest,
  maxBytes: number,
): Promise<{ tasks: Task[]; bytes: number } | undefined> {
  const tasks: Task[] = [];
  let bytes = 0;
  for (const candidate of candidates) {
    const task = await taskBeginningWith(client, candidate);
    if (!task?.status || (states.length > 0 && !states.includes(task.status.state))) continue;
    tasks.push(task);
    bytes += toBinary(TaskSchema, task).length;
    if (bytes > maxBytes) return undefined;
  }
  return { tasks, bytes };
}

/** A task is listed in the place of the first of its runs that the caller gets. */
async function taskBeginningWith(
  client: Client,
  { mailbox, id, requester }: Candidate,
): Promise<Task | undefined> {
  if (holdsMessages(mailbox)) return undefined;
  const runs = await runsOf(client, mailbox, taskIdOf(id), requester || client.defaultRequester);
  return runs[0]?.id === id ? (await joinRuns(client, mailbox, runs))?.task : undefined;
}

function sourcesFor(client: Client, { agentId, contextId, states }: ListTasksRequest): Source[] {
  const scopes = [{ mailbox: agentId, requester: '' }];
  if (agentId !== '' && !isCapability(agentId)) scopes.push({ mailbox: '', requester: agentId });
  /** What an agent has sent to itself is in both of its lists. */
  const isNew = ({ requester }: { requester: string }, { mailbox }: Candidate): boolean =>
    requester === '' || mailbox !== agentId;
  const unfinished = scopes.map((scope): Source => async (pageSize, pageToken) => {
    const filter = { ...scope, states: [...UNFINISHED_STATES], contextId };
    const page = await client.listTasks(create(NativeListSchema, { ...filter, pageSize, pageToken }));
    const candidates = page.tasks.map((view) => ({
      mailbox: mailboxOf(view),
      id: view.id,
      requester: scope.requester,
    }));
    return { candidates: candidates.filter((one) => isNew(scope, one)), next: page.nextPageToken };
  });
  if (states.length > 0 && !states.some(isTerminal)) return unfinished;
  const outcomes =
    states.length > 0 ? states.flatMap((state) => ENDED[state] ?? []) : Object.values(ENDED).flat();
  const ended = scopes.map((scope): Source => async (pageSize, pageToken) => {
    const filter = { ...scope, contextId, states: [...new Set(outcomes)] };
    const search = client.searchTasks(create(SearchTasksRequestSchema, { ...filter, pageSize, pageToken }));
    // Without a history, there are no ended tasks.
    const page = await unless(['precondition'], search);
    const candidates = (page?.records ?? []).flatMap(({ result }) =>
      result ? [{ mailbox: result.to, id: result.taskId, requester: scope.requester }] : [],
    );
    return { candidates: candidates.filter((one) => isNew(scope, one)), next: page?.nextPageToken ?? '' };
  });
  return [...unfinished, ...ended];
}

function check({ agentId, states, pageSize }: ListTasksRequest): void {
  if (agentId !== '') checkAddress(agentId, 'agent_id');
  if (pageSize < 0) throw invalid('page_size', 'must not be negative');
  stateFilterOf(states);
}

function parseToken(pageToken: string, sources: number): { source: number; token: string } {
  if (pageToken === '') return { source: 0, token: '' };
  const [, source, token = ''] = /^(\d):(.*)$/.exec(pageToken) ?? [];
  if (!(Number(source) < sources)) throw invalid('page_token', 'is not from a request with these filters');
  return { source: Number(source), token };
}
