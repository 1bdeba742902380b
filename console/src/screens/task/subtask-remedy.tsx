import type { ReactNode } from 'react';
import { usePolled } from '../../api/polling.ts';
import type { Task, TaskRef } from '../../api/types.ts';
import { UserText } from '../../components/user-text.tsx';
import { taskHref } from '../../route.ts';
import { isUnfinished } from './tree.ts';

/** The root or the parent that may still continue a dead sub-task. */
interface Keeper {
  readonly role: 'root' | 'parent';
  readonly task: Task;
}

/** What keeps a dead sub-task from a replay by itself: `undefined` if nothing does, or the user can't see it. */
export function useKeeper({ deadLetter, parent, mailbox, id }: Task): Keeper | 'loading' | undefined {
  const enabled = deadLetter !== undefined && parent !== undefined && !parent.detached;
  const root = useAncestor(parent?.root ?? { mailbox, id }, enabled);
  const above = useAncestor(parent ?? { mailbox, id }, enabled);
  if (!enabled) return undefined;
  if (root === 'loading' || above === 'loading') return 'loading';
  return root ? { role: 'root', task: root } : above && { role: 'parent', task: above };
}

/** Says which task to replay for a dead sub-task. */
export function SubtaskRemedy({ task }: { readonly task: Task }): ReactNode {
  const keeper = useKeeper(task);
  if (!task.deadLetter || !task.parent || task.parent.detached || keeper === 'loading') return null;
  if (!keeper)
    return <p>A replay continues this sub-task by itself. Its parent does not get the new result.</p>;
  const link = (
    <a href={taskHref(keeper.task)}>
      <UserText text={keeper.task.id} />
    </a>
  );
  if (!keeper.task.deadLetter)
    return (
      <p>
        Its {keeper.role} {link} has not ended, and may still handle the failure.
      </p>
    );
  return (
    <p>
      Its {keeper.role} has failed too. To continue both, replay {link}
      {task.error?.includes('(task.budget)') && ' with a higher budget'}.
    </p>
  );
}

/** The task, if it is unfinished or a dead letter. */
function useAncestor({ mailbox, id }: TaskRef, enabled: boolean): Task | 'loading' | undefined {
  const { data, isFetched, isError } = usePolled(
    '/v1/mailboxes/{mailbox}/tasks/{id}',
    { path: { mailbox, id }, query: { peek: true } },
    { enabled, isFinal: (task) => !isUnfinished(task) && !task.deadLetter },
  );
  if (!isFetched) return 'loading';
  return !isError && data && (isUnfinished(data) || data.deadLetter) ? data : undefined;
}
