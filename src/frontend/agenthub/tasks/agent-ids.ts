/** Keeps apart the tasks of requesters that share a task id. See the agent ids in names.ts. */
import type { Client } from '../../../api/client.ts';
import type { Message, Task } from '../../../wire/gen/compat/a2a_pb.ts';
import { runId } from '../names.ts';
import { contextOfRun, viewRun, viewRuns } from './task-reader.ts';
import type { Update } from '../mapping/updates.ts';

/** What an update or a reply says about its task. */
export interface Addressed {
  readonly from: string;
  readonly to: string;
  readonly taskId: string;
  readonly contextId: string;
}

/**
 * The agent id of the task that an update is for. That is the id in the update, unless the update has a shared plain id,
 * and its recipient or its context belongs to a requester other than the first one.
 */
export async function agentIdOf(client: Client, { from, to, taskId, contextId }: Addressed): Promise<string> {
  if ((to === '' && contextId === '') || !(await viewRun(client, from, runId(taskId, 2)))) return taskId;
  const runs = (await viewRuns(client, from, taskId)).filter(({ acceptedAtMs }) => acceptedAtMs > 0n);
  const requesters = [...new Set(runs.map(({ requester }) => requester))];
  if (requesters.length < 2) return taskId;
  const runsOf = (name: string): string[] =>
    runs.filter(({ requester }) => requester === name).map(({ id }) => id);
  const idOf = (name: string): string => (name === requesters[0] ? taskId : runsOf(name)[0]!);
  if (to !== '' && requesters.includes(to)) return idOf(to);
  for (const name of contextId === '' ? [] : requesters)
    for (const id of runsOf(name))
      if ((await contextOfRun(client, from, id)) === contextId) return idOf(name);
  return taskId;
}

/** A task with another id, also in its messages. */
export function taskWithId(task: Task, id: string): Task {
  if (task.id === id) return task;
  const history = task.history.map((message) => messageWithId(message, id));
  return { ...task, id, history, status: statusWithId(task.status, id) };
}

/** An update for another task id. */
export function updateWithId<U extends Update>(update: U, taskId: string): U {
  if (update.value.taskId === taskId) return update;
  const status = update.case === 'statusUpdate' && { status: statusWithId(update.value.status, taskId) };
  return { ...update, value: { ...update.value, ...status, taskId } };
}

function statusWithId(status: Task['status'], id: string): Task['status'] {
  return status?.update ? { ...status, update: messageWithId(status.update, id) } : status;
}

function messageWithId(message: Message, taskId: string): Message {
  return { ...message, taskId };
}
