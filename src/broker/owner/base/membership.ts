import { bareName, namespaceOf, qualified } from '../../../core/namespace.ts';
import type { TreeLedger, TreeNode } from '../../../core/shard/tree-ledger.ts';
import type { TaskName } from '../../../core/task-name.ts';
import type { ParentFields } from '../../../wire/native/tasks/task-parent.ts';
import { readTaskParent } from '../../../wire/native/tasks/task-parent.ts';
import type { TreeName } from '../../../wire/records/tree-message.ts';

/** A sub-task and its tree. */
export interface TreeMember extends TreeName {
  readonly task: TaskName;
}

/** How a tree message names a sub-task and its tree. `mailbox` has its namespace. */
export function memberOf(
  mailbox: string,
  id: string,
  { rootMailbox, rootId, replays }: ParentFields,
): TreeMember {
  const root = { mailbox: qualified(namespaceOf(mailbox), rootMailbox), id: rootId };
  return { root, replays, task: { mailbox: bareName(mailbox), id } };
}

/**
 * Whether a task with this parent is from the tree of the serialized sub-task, and from before a replay of their root. The
 * replay that detaches an ancestor changes the root, but not the parent.
 */
export function isEarlierRun(parent: ParentFields | undefined, task: Uint8Array): boolean {
  const later = readTaskParent(task, 0, task.length);
  if (!parent || !later || parent.replays >= later.replays) return false;
  return (
    (parent.rootId === later.rootId && parent.rootMailbox === later.rootMailbox) ||
    (parent.id === later.id && parent.mailbox === later.mailbox)
  );
}

/** The tree that the task of a node belongs to. `root` has the ledger, and both roots have their namespace. */
export function treeOfNode(
  root: TaskName,
  ledger: TreeLedger,
  node: Pick<TreeNode, 'replays'>,
): Required<TreeName> {
  const former = ledger.formerRootOf(node);
  const { mailbox, id } = former
    ? { ...former, mailbox: qualified(namespaceOf(root.mailbox), former.mailbox) }
    : root;
  return { root: { mailbox, id }, replays: node.replays ?? 0 };
}

/** Whether a task with this parent belongs to the tree, and was not created after a later replay of the root. */
export function isInTree(
  parent: ParentFields | undefined,
  { root, replays = 0 }: TreeName,
): parent is ParentFields {
  return (
    parent?.rootId === root.id && parent.rootMailbox === bareName(root.mailbox) && parent.replays <= replays
  );
}
