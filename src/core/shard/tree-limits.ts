import { HubError, limitReached } from '../../std/errors.ts';
import type { RunningCost } from '../cost/account.ts';
import type { Budget, Shortfall } from './tree-budget.ts';
import { childShortfall, stepShortfall } from './tree-budget.ts';
import type { TreeNode } from './tree-ledger.ts';
import { nodeBytes } from './tree-ledger.ts';

/** The cancellation of all nodes shares a log record with the root's result, which may take 6 MiB of 8. */
const MAX_LEDGER_BYTES = 1.75 * 1024 * 1024;

/** The limits on sub-tasks. Errors name the configuration key of the limit that was reached. */
export interface TreeLimits {
  readonly treeDepth: number;
  readonly treeTasks: number;
  readonly childrenPerTask: number;
}

/** The root of a tree, as far as it limits new sub-tasks. */
export interface TreeRoot extends Budget {
  /** How many bytes a log record and `limits.streamBytes` leave for the ledger. */
  readonly roomBytes: number;
}

/**
 * Why a tree can't get a new node that has `depth` ancestors, or `undefined` if it can. The error has the field
 * `task.parent` if a later attempt of the parent would be refused, too.
 */
export function treeRefusal(
  root: TreeRoot,
  node: TreeNode,
  depth: number,
  { treeDepth, treeTasks, childrenPerTask }: TreeLimits,
): HubError | undefined {
  const { ledger, roomBytes } = root;
  const advice = 'check the agents for a loop, or raise the limit';
  if (depth > treeDepth)
    return finalRefusal('limits.treeDepth', `sub-tasks may be nested ${treeDepth} deep; ${advice}`);
  // A sub-task that runs again after a replay is counted already.
  const isNew = ledger.find(node.mailbox, node.id) === undefined;
  if (isNew && ledger.childCount(node.parent) >= childrenPerTask)
    return finalRefusal('limits.childrenPerTask', `a task may have ${childrenPerTask} sub-tasks; ${advice}`);
  if (isNew && ledger.size >= treeTasks)
    return finalRefusal('limits.treeTasks', `a tree may have ${treeTasks} sub-tasks; ${advice}`);
  const bytes = ledger.bytes + nodeBytes(node);
  if (bytes > MAX_LEDGER_BYTES)
    return finalRefusal('limits.treeTasks', 'the tree is too large; use shorter ids, mailboxes and types');
  if (bytes > roomBytes)
    return finalRefusal('limits.streamBytes', "the root's events leave no room for another sub-task");
  return budgetRefusal(root, 'sub-task', node.cost, childShortfall(root, node));
}

/** Why a step does not fit the budget, or `undefined` if it does. See {@link stepShortfall} and {@link treeRefusal}. */
export function stepRefusal(
  root: Budget,
  node: TreeNode | undefined,
  running: RunningCost,
  needed: number,
): HubError | undefined {
  return budgetRefusal(root, 'step', needed, stepShortfall(root, node, running, needed));
}

function budgetRefusal(
  { budget, ledger }: Budget,
  what: string,
  cost: number,
  shortfall?: Shortfall,
): HubError | undefined {
  if (!shortfall) return undefined;
  const message = `the ${what} has an estimated cost of ${cost}, and ${shortfall.left} remains of the tree's budget of ${budget}`;
  if (!shortfall.isFinal) return limitReached('task.budget', message);
  const cure = ledger.endedRoot
    ? 'the root has ended, so publish the work as a new task'
    : 'to continue, replay the dead letter of the root with a higher budget';
  return finalRefusal('task.budget', `${message}; ${cure}`);
}

function finalRefusal(limit: string, problem: string): HubError {
  return new HubError('exhausted', limitReached(limit, problem).message, { limit, field: 'task.parent' });
}
