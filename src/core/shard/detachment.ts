/** The ledger with which a failed sub-task continues by itself after the end of its root. */
import type { Budget } from './tree-budget.ts';
import { budgetLeft } from './tree-budget.ts';
import type { FormerRoot, TreeNode } from './tree-ledger.ts';
import { CANCELLED, ROOT, SUCCEEDED, TreeLedger } from './tree-ledger.ts';

/** The last ledger of a root, and the latest node of a sub-task in it. */
export interface FormerPlace {
  readonly ledger: TreeLedger;
  readonly node: TreeNode;
}

/** A copy of the sub-task's `own` ledger, with its descendants from the ledger of its root. */
export function detachedLedger(
  own: TreeLedger | undefined,
  root: FormerRoot,
  place: FormerPlace | undefined,
  hasUnlistedChildren: boolean,
): TreeLedger {
  const earlierRoots = place?.ledger.formerRoots?.filter(({ replays }) => replays < root.replays) ?? [];
  const ledger = new TreeLedger().apply(own ?? { nodes: [] }).apply({
    nodes: place ? renumberedDescendants(place) : [],
    replays: root.replays,
    formerRoots: [...earlierRoots, root],
    hasUnlistedChildren,
  });
  return ledger.apply({ nodes: [], earlierCost: (ledger.reportedCost ?? 0) + ledger.descendantCost });
}

/**
 * What each failed sub-task of a root that has succeeded may still spend, by the number of its node. The shares are equal, so
 * the replays stay within the budget together, although they have no common ledger.
 */
export function budgetShares(root: Budget): ReadonlyMap<number, number> {
  const { ledger } = root;
  // Survivors spend without a trace in the last ledger.
  if (ledger.survivors > 0 || ledger.survivorsOf(ROOT).length > 0) return new Map();
  const failedBelow = (parent: number): TreeNode[] =>
    ledger.childrenOf(parent).flatMap((node) => {
      if (node.outcome === SUCCEEDED) return failedBelow(node.number);
      return node.detached || node.outcome === 0 || node.outcome === CANCELLED ? [] : [node];
    });
  const failed = failedBelow(ROOT);
  const share = Math.floor(Math.max(budgetLeft(root), 0) / failed.length);
  return new Map(failed.map(({ number }) => [number, share]));
}

function renumberedDescendants({ ledger, node: top }: FormerPlace): TreeNode[] {
  const nodes: TreeNode[] = [];
  const add = (from: TreeNode, parent: number): void => {
    for (const child of ledger.childrenOf(from.number)) {
      const {
        questionNumber: _number,
        questionEvent: _event,
        isAwaited: _awaited,
        isSurvivor,
        ...node
      } = child;
      // A survivor goes on in the former tree.
      const goesOn = isSurvivor === true && node.outcome === 0 && from.outcome === SUCCEEDED;
      const number = nodes.length + 1;
      nodes.push({ ...node, number, parent, detached: node.detached || goesOn });
      add(child, number);
    }
  };
  add(top, ROOT);
  return nodes;
}
