import { Play } from 'lucide-react';
import type { ReactNode } from 'react';
import { withStableKey } from '../../api/memory.ts';
import { ApiError, request } from '../../api/request.ts';
import type { Task, TaskRef } from '../../api/types.ts';
import { confirmAction } from '../../components/action.tsx';
import { UserText } from '../../components/user-text.tsx';
import { navigate, taskHref } from '../../route.ts';

/** The button that runs a schedule, if the user may do that now. */
export function RunNow({ schedule }: { readonly schedule: Task }): ReactNode {
  return (
    schedule.actions?.includes('run') && (
      <button onClick={() => confirmRun(schedule)}>
        <Play size={15} /> Run now
      </button>
    )
  );
}

function confirmRun({ mailbox, id }: Task): void {
  confirmAction({
    title: 'Run 1 schedule now?',
    verb: 'Run now',
    children: (
      <p>
        This creates an extra task from the schedule <UserText text={id} />. The next occurrence keeps its
        time, but is skipped if this task has not ended by then.
      </p>
    ),
    async run() {
      const path = { mailbox, id };
      const run = await withStableKey(
        ['run', path],
        () => latestRunAt(path),
        (time) => runAfter(path, time),
      );
      navigate(taskHref(run ?? path));
      return run
        ? 'Created a scheduled task.'
        : 'The schedule has run or changed since your first attempt, so no further task was created.';
    },
  });
}

/** The time on the screen may precede the latest occurrence. */
async function latestRunAt(path: TaskRef): Promise<string | undefined> {
  return (await request('get', '/v1/mailboxes/{mailbox}/tasks/{id}', { path, query: { peek: true } }))
    .acceptedAt;
}

/** Resolves with `undefined` if the schedule has run since this time. */
async function runAfter(path: TaskRef, acceptedAt: string | undefined): Promise<TaskRef | undefined> {
  try {
    return await request('post', '/v1/mailboxes/{mailbox}/tasks/{id}/run', { path, query: { acceptedAt } });
  } catch (error) {
    if (error instanceof ApiError && error.status === 409 && error.field === 'acceptedAt') return undefined;
    throw error;
  }
}
