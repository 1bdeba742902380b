import { bareName, namespaceOf, qualified } from '../../../core/namespace.ts';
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

/** Whether a task with this parent is from the tree of the serialized sub-task, and from before a replay of their root. */
export function isEarlierRun(parent: ParentFields | undefined, task: Uint8Array): boolean {
  const later = readTaskParent(task, 0, task.length);
  if (!parent || !later) return false;
  return (
    parent.rootId === later.rootId &&
    parent.rootMailbox === later.rootMailbox &&
    parent.replays < later.replays
  );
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
