import type { TaskState, TreeTask } from '../../client/index.ts';

/** A larger tree is shortened to this many tasks, with at most this many children each. */
const MAX_TASKS = 50;
const MAX_CHILDREN = 10;

/** The tasks with a lower rank are kept first. Other states have rank 1. */
const RANKS: Partial<Record<TaskState, number>> = {
  failed: 0,
  expired: 0,
  running: 0,
  suspended: 0,
  succeeded: 2,
};

/** One line of a printed tree: a task, or the sub-tasks of a task that are left out, with their descendants. */
export type TreeRow = { readonly prefix: string } & (
  | { readonly task: TreeTask }
  | { readonly omitted: readonly TreeTask[] }
);

interface Branch {
  readonly task: TreeTask;
  readonly parent: Branch | undefined;
  readonly children: Branch[];
  /** The lowest rank of the task and its descendants. */
  rank: number;
}

/**
 * Lays out tasks that are in depth-first order. Unless `showAll` is set, a large tree is shortened, keeping the paths to
 * failed and running tasks first.
 */
export function treeRows(tasks: readonly TreeTask[], showAll: boolean): TreeRow[] {
  const branches = branchesOf(tasks);
  const shown = showAll || tasks.length <= MAX_TASKS ? new Set(branches) : select(branches);
  const rows: TreeRow[] = [];
  const add = ({ task, children }: Branch, prefix: string, indent: string): void => {
    rows.push({ prefix, task });
    const omitted = children.filter((child) => !shown.has(child)).flatMap(tasksOf);
    const listed = children.filter((child) => shown.has(child));
    for (const child of listed) {
      const isLast = omitted.length === 0 && child === listed.at(-1);
      add(child, indent + (isLast ? '└─ ' : '├─ '), indent + (isLast ? '   ' : '│  '));
    }
    if (omitted.length > 0) rows.push({ prefix: `${indent}└─ `, omitted });
  };
  if (branches[0]) add(branches[0], '', '');
  return rows;
}

function branchesOf(tasks: readonly TreeTask[]): Branch[] {
  const ancestors: Branch[] = [];
  const branches = tasks.map((task) => {
    const branch: Branch = {
      task,
      parent: ancestors[task.depth - 1],
      children: [],
      rank: RANKS[task.state] ?? 1,
    };
    branch.parent?.children.push(branch);
    ancestors[task.depth] = branch;
    return branch;
  });
  for (const { parent, rank } of branches.toReversed()) if (parent) parent.rank = Math.min(parent.rank, rank);
  return branches;
}

function select(branches: readonly Branch[]): Set<Branch> {
  const shown = new Set<Branch>();
  const listed = new Map<Branch | undefined, number>();
  // In this order, a parent comes before its children.
  for (const branch of branches.toSorted((a, b) => a.rank - b.rank || a.task.depth - b.task.depth)) {
    const { parent } = branch;
    const siblings = listed.get(parent) ?? 0;
    if ((parent && !shown.has(parent)) || siblings === MAX_CHILDREN) continue;
    listed.set(parent, siblings + 1);
    if (shown.add(branch).size === MAX_TASKS) break;
  }
  return shown;
}

function tasksOf({ task, children }: Branch): TreeTask[] {
  return [task, ...children.flatMap(tasksOf)];
}
