import { create } from '@bufbuild/protobuf';
import type { TreeTask } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { TreeTaskSchema, WaitCause } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TreeNode } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { endedState } from '../../../wire/native/tasks/task-state.ts';

/** The part of a task in a tree that changes while the task is unfinished. */
export type TaskStatus = Pick<TreeTask, 'state' | 'waitsFor' | 'startedAtMs' | 'finishedAtMs'>;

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
      const { mailbox, id, type, detached, acceptedAtMs, cost, costReported, hasKey } = node;
      const fields = { depth, mailbox, id, type, detached, acceptedAtMs, cost, costReported, hasKey };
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

/** The descendants of the node with this number, depth first. Siblings are in order of creation. */
export function descendantsOf(nodes: readonly TreeNode[], number: number): Descendant[] {
  const children = Map.groupBy(nodes, ({ parent }) => parent);
  const found: Descendant[] = [];
  const stack: Descendant[] = [];
  const pushChildren = (parent: number, depth: number): void => {
    for (const node of children.get(parent)?.toReversed() ?? []) stack.push({ node, depth });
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

/** The status of a task whose end is in the ledger. */
export function recordedStatus({ outcome, startedAtMs, finishedAtMs }: TreeNode): TaskStatus {
  return { state: endedState(outcome), waitsFor: WaitCause.UNSPECIFIED, startedAtMs, finishedAtMs };
}
