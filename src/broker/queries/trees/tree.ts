import { create } from '@bufbuild/protobuf';
import { taskKey } from '../../../core/task-name.ts';
import type { TreeTask } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { TreeTaskSchema, WaitCause } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TreeLedger, TreeNode } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { endedState } from '../../../wire/native/tasks/task-state.ts';

/** The part of a task in a tree that changes while the task is unfinished. */
export type TaskStatus = Pick<TreeTask, 'state' | 'waitsFor' | 'startedAtMs' | 'finishedAtMs'>;

type Cost = Pick<TreeNode, 'cost' | 'costReported'>;

/** A node of a ledger, and its distance from the task whose tree is built. */
export interface Descendant {
  readonly node: TreeNode;
  readonly depth: number;
}

/** Lists `top` and its descendants, which must be in depth-first order, and adds up the cost of each subtree. */
export function buildTree(
  top: Omit<TreeTask, '$typeName' | 'depth' | 'totalCost'>,
  descendants: readonly Descendant[],
  statusOf: (node: TreeNode) => TaskStatus,
): TreeTask[] {
  const tasks = [
    create(TreeTaskSchema, top),
    ...descendants.map(({ node, depth }) => {
      const { mailbox, id, type, detached, acceptedAtMs, cost, costReported, hasKey, key } = node;
      const fields = { depth, mailbox, id, type, detached, acceptedAtMs, cost, costReported, hasKey, key };
      return create(TreeTaskSchema, { ...fields, ...statusOf(node) });
    }),
  ];
  // Backwards, all children of a task come directly before it, among the tasks that are one level deeper.
  const sums: bigint[] = [];
  for (const task of tasks.toReversed()) {
    task.totalCost = task.cost + (sums[task.depth + 1] ?? 0n);
    sums[task.depth + 1] = 0n;
    sums[task.depth] = (sums[task.depth] ?? 0n) + task.totalCost;
  }
  return tasks;
}

/**
 * One node for each task, at the place of its first one. A task that has continued after a replay has several, of which the
 * latest has its state. The cost is that of all.
 */
export function latestNodes(nodes: readonly TreeNode[]): TreeNode[] {
  // A large ledger of an ended root has nodes without names.
  const runs = [...Map.groupBy(nodes, (node) => (node.id === '' ? node : taskKey(node))).values()];
  const numbers = new Map(runs.flatMap((all) => all.map(({ number }) => [number, all.at(-1)!.number])));
  return runs.map((all) => {
    const latest = all.at(-1)!;
    return { ...latest, ...costOf(all), parent: numbers.get(latest.parent) ?? latest.parent };
  });
}

/** The sum of several costs. It counts as reported unless an estimate has added to it. */
export function costOf(parts: readonly Cost[]): Cost {
  return {
    cost: parts.reduce((sum, { cost }) => sum + cost, 0n),
    costReported:
      parts.some(({ costReported }) => costReported) &&
      parts.every(({ cost, costReported }) => costReported || cost === 0n),
  };
}

/** The descendants of the node with this number, depth first. Siblings are in order of creation. */
export function descendantsOf(nodes: readonly TreeNode[], number: number): Descendant[] {
  const children = Map.groupBy(nodes, ({ parent }) => parent);
  const found: Descendant[] = [];
  const stack: Descendant[] = [];
  const pushChildren = (parent: number, depth: number): void => {
    // With ids that publishers choose, two tasks may have been each other's parent in different runs.
    for (const node of children.get(parent)?.toReversed() ?? [])
      if (node.number !== number) stack.push({ node, depth });
  };
  pushChildren(number, 1);
  for (let next = stack.pop(); next; next = stack.pop()) {
    found.push(next);
    pushChildren(next.node.number, next.depth + 1);
  }
  return found;
}

/**
 * The children that a task may be waiting for. The ledger does not say which ones the handler has requested. A detached
 * child is usually only published, so it counts only if no attached one is unfinished.
 */
export function awaitedChildren(nodes: readonly TreeNode[], number: number): TreeNode[] {
  const open = nodes.filter((node) => node.parent === number && isOpen(node));
  const attached = open.filter(({ detached }) => !detached);
  return attached.length > 0 ? attached : open;
}

/** Whether the ledger lacks the end of the task. The task may still have ended, if its root has ended before it. */
export function isOpen({ outcome }: TreeNode): boolean {
  return outcome === Outcome.UNSPECIFIED;
}

/** Whether the task has left a dead letter that a replay may have detached, once its root has ended. */
export function mayBeReplayed({ outcome, detached }: TreeNode): boolean {
  return !detached && outcome !== Outcome.SUCCEEDED && outcome !== Outcome.CANCELLED;
}

/**
 * Shows the descendants that a replay has detached like any other detached task: with the cost of their own tree, which has
 * their sub-tasks. `ledgers` has the ledgers of those descendants.
 */
export function withDetached(
  descendants: readonly Descendant[],
  ledgers: ReadonlyMap<TreeNode, TreeLedger>,
): Descendant[] {
  const listed: Descendant[] = [];
  let detached: { node: TreeNode; depth: number } | undefined;
  for (const { node, depth } of descendants) {
    if (detached && depth > detached.depth) {
      Object.assign(detached.node, costOf([detached.node, node]));
      continue;
    }
    const ledger = ledgers.get(node);
    detached = ledger && {
      depth,
      node: { ...node, ...costOf([node, laterCost(ledger)]), detached: true, outcome: Outcome.UNSPECIFIED },
    };
    listed.push(detached ?? { node, depth });
  }
  return listed;
}

/** What the tree of a task has cost since a replay has detached it. */
function laterCost({ reportedCost, nodes, earlierCost }: TreeLedger): Cost {
  const { cost, costReported } = costOf([
    { cost: reportedCost ?? 0n, costReported: reportedCost !== undefined },
    ...nodes,
  ]);
  return { cost: cost > earlierCost ? cost - earlierCost : 0n, costReported };
}

/** The status of a task whose end is in the ledger. */
export function recordedStatus({ outcome, startedAtMs, finishedAtMs }: TreeNode): TaskStatus {
  return { state: endedState(outcome), waitsFor: WaitCause.UNSPECIFIED, startedAtMs, finishedAtMs };
}
