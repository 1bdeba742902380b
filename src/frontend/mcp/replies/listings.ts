/** The text of the tools that list agents and tasks. */
import type { TaskQuery } from '../../../client/index.ts';
import { reasonOf, withoutResults } from '../../../client/queries/task-summary.ts';
import { shortDuration } from '../../../std/duration.ts';
import { toHubError } from '../../../std/errors.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { BrokerClient } from '../broker-client.ts';

/** Maximum number of listed agents. A model can't choose among more. */
const MAX_AGENTS = 1000;

/** Maximum number of listed tasks. */
export const MAX_TASKS = 100;

/** The mailboxes with their numbers of workers that are free, busy and set aside, one per line. */
export async function agentLines(broker: BrokerClient): Promise<string[]> {
  const { agents, nextPageToken } = await broker.call(Admin.method.listAgents, { pageSize: MAX_AGENTS });
  const workers = new Map<string, { free: number; busy: number; setAside: number }>();
  for (const { mailbox, listener, inFlight, setAside } of agents) {
    if (listener || mailbox.startsWith('reply:')) continue;
    const one = workers.get(mailbox) ?? { free: 0, busy: 0, setAside: 0 };
    if (setAside) one.setAside++;
    else if (inFlight > 0) one.busy++;
    else one.free++;
    workers.set(mailbox, one);
  }
  if (workers.size === 0) return ['No agents are connected. Tasks wait until their agent connects.'];
  const lines = [...workers].map(
    ([mailbox, { free, busy, setAside }]) =>
      `${mailbox} (${free} free, ${busy} busy${setAside > 0 ? `, ${setAside} set aside` : ''})`,
  );
  return [...lines.sort(), ...(nextPageToken === '' ? [] : ['and more'])];
}

/** The first tasks, one per line. */
export async function taskLines(
  broker: BrokerClient,
  now: number,
  agent?: string,
  states?: TaskQuery['states'],
): Promise<string[]> {
  const lines: string[] = [];
  const query = { mailbox: agent, states, pageSize: MAX_TASKS + 1 };
  for await (const task of withoutResults(broker.listTasks(query))) {
    if (lines.length === MAX_TASKS) return [...lines, 'and more'];
    const why = task.state === 'running' ? `${task.executor} works on it` : reasonOf(task);
    const fields = [task.state, `${shortDuration(now - task.acceptedAtMs)} old`, why].filter(Boolean);
    lines.push(`${task.id} for ${task.mailbox}: ${fields.join(', ')}`);
  }
  return lines;
}

/** The response if the policy denies `listAgents`. `ask_agent` does not need that permission. */
export function explainDenial(error: unknown): string[] {
  if (toHubError(error).code !== 'permission') throw error;
  return [
    'You are not allowed to list the agents, but ask_agent reaches them: ask the user for the name of one. \
An administrator can allow the list by a rule of the policy with admin: [listAgents].',
  ];
}
