import { HubError, limitReached } from '../../std/errors.ts';
import type { TreeLedger, TreeNode } from './tree-ledger.ts';
import { nodeBytes, ROOT } from './tree-ledger.ts';

/** The cancellation of all nodes shares a log record with the root's result, which may take 6 MiB of 8. */
const MAX_LEDGER_BYTES = 1.75 * 1024 * 1024;

/** The limits on sub-tasks. Errors name the configuration key of the limit that was reached. */
export interface TreeLimits {
  readonly treeDepth: number;
  readonly treeTasks: number;
  readonly childrenPerTask: number;
}

/** The root of a tree, as far as it limits new sub-tasks. */
export interface TreeRoot {
  readonly ledger: TreeLedger;
  /** The root's own estimate. */
  readonly cost: number;
  /** 0 means none. */
  readonly budget: number;
  /** How many bytes a log record and `limits.streamBytes` leave for the ledger. */
  readonly roomBytes: number;
}

/**
 * Why a tree can't get a new node that has `depth` ancestors, or `undefined` if it can. The error has the field
 * `task.parent` if a later attempt of the parent would be refused, too.
 */
export function treeRefusal(
  { ledger, cost, budget, roomBytes }: TreeRoot,
  node: TreeNode,
  depth: number,
  { treeDepth, treeTasks, childrenPerTask }: TreeLimits,
): HubError | undefined {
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
  // The root has not ended, so it counts with its estimate unless earlier attempts have reported more.
  const left = budget - Math.max(cost, ledger.reportedCost ?? 0) - ledger.descendantCost;
  // A task without an estimate must not start when the budget is used up.
  const needed = Math.max(node.cost, 1);
  if (budget === 0 || needed <= left) return undefined;
  const message = `the sub-task has an estimated cost of ${node.cost}, and ${Math.max(left, 0)} remains of the tree's budget of ${budget}`;
  const mayFitLater = needed <= left + refundableCost(ledger, node.parent);
  return mayFitLater ? limitReached('task.budget', message) : finalRefusal('task.budget', message);
}

/** The estimates that lower reports may still replace while `parent` runs. Its ancestors end only after it. */
function refundableCost({ nodes }: TreeLedger, parent: number): number {
  let cost = nodes.reduce((sum, node) => (node.outcome === 0 ? sum + node.cost : sum), 0);
  for (let number = parent; number !== ROOT; number = nodes[number - 1]!.parent) {
    const ancestor = nodes[number - 1]!;
    if (ancestor.outcome === 0) cost -= ancestor.cost;
  }
  return cost;
}

function finalRefusal(limit: string, problem: string): HubError {
  return new HubError('exhausted', limitReached(limit, problem).message, { limit, field: 'task.parent' });
}
