import type { Agent, Flow } from '../../api/types.ts';

/** Tasks from one node of the graph to another. A node is a mailbox, or a requester that works on none. */
export interface Edge {
  readonly from: string;
  readonly to: string;
  readonly tasks: number;
}

/** The node for tasks without a requester. No agent can have this name. */
export const ANONYMOUS = '';

/**
 * The edges of the graph, with most tasks first. An agent that works on exactly one mailbox is drawn as that mailbox,
 * so that delegation forms a path, and the replicas of a capability form one node.
 */
export function edgesOf(flows: readonly Flow[], agents: readonly Agent[]): Edge[] {
  const targets = new Set(flows.map(({ mailbox }) => mailbox));
  const workers = agents.filter(({ mailbox, listener }) => !listener && targets.has(mailbox));
  const attachments = Map.groupBy(workers, ({ agent }) => agent);
  const nodeOf = (requester: string): string => {
    const mailboxes = [...new Set(attachments.get(requester)?.map(({ mailbox }) => mailbox))];
    return mailboxes.length === 1 ? mailboxes[0]! : requester;
  };
  const edges = flows.map(({ requester, mailbox, tasks }) => ({
    from: nodeOf(requester),
    to: mailbox,
    tasks,
  }));
  return [...Map.groupBy(edges, ({ from, to }) => JSON.stringify([from, to])).values()]
    .map((same) => ({ ...same[0]!, tasks: same.reduce((sum, { tasks }) => sum + tasks, 0) }))
    .sort((a, b) => b.tasks - a.tasks);
}
