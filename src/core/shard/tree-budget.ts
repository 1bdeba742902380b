import type { RunningCost } from '../cost/account.ts';
import { countedCost, runningCostOf } from '../cost/account.ts';
import type { TreeLedger, TreeNode } from './tree-ledger.ts';
import { ROOT } from './tree-ledger.ts';

/** The root of a tree, as far as it limits cost. */
export interface Budget {
  readonly ledger: TreeLedger;
  /** The root's own estimate. */
  readonly cost: number;
  /** 0 means none. */
  readonly budget: number;
}

/** Why more cost does not fit into a budget. */
export interface Shortfall {
  /** What remains for it. */
  readonly left: number;
  /** It would not fit even if the unfinished tasks and steps cost nothing more. */
  readonly isFinal: boolean;
}

/** Why a new sub-task does not fit, or `undefined` if it does. */
export function childShortfall(root: Budget, { cost, parent }: TreeNode): Shortfall | undefined {
  const left = budgetLeft(root);
  // A task without an estimate must not start when the budget is used up.
  const needed = Math.max(cost, 1);
  if (root.budget === 0 || needed <= left) return undefined;
  return { left: Math.max(left, 0), isFinal: needed > left + refundableCost(root, parent) };
}

/**
 * Why a step of a descendant, or of the root, does not fit; `undefined` if it does. `running` includes the step, which has
 * added `needed` to it.
 */
export function stepShortfall(
  root: Budget,
  node: TreeNode | undefined,
  running: RunningCost,
  needed: number,
): Shortfall | undefined {
  const estimate = node?.cost ?? root.cost;
  const known = node ? node.running : runningCostOf(root.ledger);
  // The task's estimate is its own, even if other tasks have exceeded the budget.
  const room = Math.max(estimate, budgetLeft(root) + countedCost(estimate, known));
  const total = running.reported + running.reserved;
  if (root.budget === 0 || needed === 0 || total <= room) return undefined;
  const freed = refundableCost(root, node?.number ?? ROOT) + Math.max(estimate, known?.reported ?? 0);
  const isFinal = running.reported + needed > Math.max(estimate, budgetLeft(root) + freed);
  return { left: Math.max(room - (total - needed), 0), isFinal };
}

/** Why a replay can't raise the budget of a dead root to `raised`, or ''. */
export function raiseRefusal(root: Budget, raised: number): string {
  if (root.budget === 0) return 'it has no budget to raise; replay it without one';
  const spent = root.budget - budgetLeft(root) - refundableCost(root, ROOT);
  if (raised > Math.max(root.budget, spent)) return '';
  return `it has used ${spent} of its budget of ${root.budget}; the new budget is a total, and must exceed both`;
}

/** Negative if the tree has exceeded its budget. */
export function budgetLeft({ ledger, cost, budget }: Budget): number {
  return budget - countedCost(cost, runningCostOf(ledger)) - ledger.descendantCost;
}

/** The estimates that lower reports may still replace while this task runs. Its ancestors end only after it. */
function refundableCost({ ledger, cost }: Budget, number: number): number {
  const { nodes } = ledger;
  const staying = new Set<number>();
  for (let at = number; at !== ROOT; at = nodes[at - 1]!.parent) staying.add(at);
  const refundable = (estimate: number, running: RunningCost | undefined, stays: boolean): number =>
    countedCost(estimate, running) - Math.max(stays ? estimate : 0, running?.reported ?? 0);
  return nodes
    .filter(({ outcome }) => outcome === 0)
    .reduce(
      (sum, node) => sum + refundable(node.cost, node.running, staying.has(node.number)),
      refundable(cost, runningCostOf(ledger), true),
    );
}
