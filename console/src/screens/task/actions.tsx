import { AlarmClock, Ban, Eraser, Play, RotateCw, Terminal } from 'lucide-react';
import type { ReactNode } from 'react';
import { administers, useCaller, usePermissions } from '../../api/caller.ts';
import { withStableKey } from '../../api/memory.ts';
import { newKey, request, send } from '../../api/request.ts';
import type { Task, TaskRef } from '../../api/types.ts';
import { confirmAction } from '../../components/action.tsx';
import { Dialog, openDialog } from '../../components/dialog.tsx';
import { Notice } from '../../components/notice.tsx';
import { Snippet } from '../../components/snippet.tsx';
import { href, navigate, taskHref } from '../../route.ts';
import { confirmReplay } from '../dead-letters/actions.tsx';
import { selectionOf } from '../dead-letters/selection.ts';
import { EraseTaskDialog } from '../erasures/dialogs.tsx';
import { publishCommand } from '../snippets.ts';
import { AffectedSubtasks } from './affected-subtasks.tsx';
import { useKeeper } from './subtask-remedy.tsx';
import { UserText } from '../../components/user-text.tsx';

/** The buttons for what the user may do with a task. */
export function TaskActions({ task }: { readonly task: Task }): ReactNode {
  const { actions = [], payload, mailbox, deadLetter } = task;
  const mayErase = administers(useCaller(), 'eraseTasks') && !task.erased;
  const keeper = useKeeper(task);
  const isReplayable = deadLetter !== undefined && keeper === undefined;
  const may = usePermissions(isReplayable ? [mailbox] : []);
  return (
    <>
      {isReplayable && may(mailbox, 'replay') && (
        <button className="primary" onClick={() => confirmReplay(selectionOf(task))}>
          <Play size={15} /> Replay
        </button>
      )}
      {payload && !payload.truncated && !payload.large && (
        <button onClick={() => showCurl(task)}>
          <Terminal size={15} /> Copy as curl
        </button>
      )}
      {actions.includes('rerun') && (
        <button onClick={() => confirmRerun(task)}>
          <RotateCw size={15} /> Run again
        </button>
      )}
      {actions.includes('wake') && (
        <button onClick={() => confirmWake(task)}>
          <AlarmClock size={15} /> Wake
        </button>
      )}
      {actions.includes('cancel') && (
        <button onClick={() => (task.schedule ? confirmCancelSchedule : confirmCancel)(task)}>
          <Ban size={15} /> {task.schedule ? 'Cancel schedule' : 'Cancel'}
        </button>
      )}
      {mayErase && (
        <button onClick={() => openDialog(<EraseTaskDialog task={task} />)}>
          <Eraser size={15} /> Erase
        </button>
      )}
    </>
  );
}

/** Cancels a task. Resolves with false if it had ended already. */
export async function cancelTask({ mailbox, id }: TaskRef): Promise<boolean> {
  const { outcome } = await request('post', '/v1/mailboxes/{mailbox}/tasks/{id}/cancel', {
    path: { mailbox, id },
    query: { reason: 'cancelled in the console' },
  });
  return outcome === 'cancelled';
}

/**
 * Publishes a copy of an ended task, unless the task was replayed or run again since the user has seen it. `key` is the id
 * of the copy, so a repeated call publishes nothing.
 */
export async function rerunTask({ mailbox, id, state, deadLetter }: Task, key: string): Promise<TaskRef> {
  const current = await request('get', '/v1/mailboxes/{mailbox}/tasks/{id}', {
    path: { mailbox, id },
    query: { peek: true },
  });
  if (current.state !== state)
    throw new Error(`The task’s state has changed from ${state} to ${current.state}. Check it on its page.`);
  const copy = current.deadLetter?.rerunId;
  if (copy !== undefined && copy !== key && copy !== deadLetter?.rerunId)
    throw new Error(`The task was already run again, as ${copy}. To repeat it once more, use its page.`);
  return request('post', '/v1/mailboxes/{mailbox}/tasks/{id}/rerun', {
    path: { mailbox, id },
    headers: { 'idempotency-key': key },
  });
}

function confirmCancel(task: Task): void {
  confirmAction({
    title: 'Cancel 1 task?',
    verb: 'Cancel the task',
    isDestructive: true,
    children: (
      <p>
        The task <UserText text={task.id} /> ends as cancelled, and its worker is told to stop.{' '}
        <AffectedSubtasks tasks={[task]} />
      </p>
    ),
    run: async () => ((await cancelTask(task)) ? 'Cancelled the task.' : 'The task had ended already.'),
  });
}

function confirmCancelSchedule(schedule: Task): void {
  confirmAction({
    title: 'Cancel 1 schedule?',
    verb: 'Cancel the schedule',
    isDestructive: true,
    children: (
      <p>
        The schedule <UserText text={schedule.id} /> ends for good, and creates no more tasks. A task that it
        has already created goes on. This can’t be undone.
      </p>
    ),
    async run() {
      const isCancelled = await cancelTask(schedule);
      // A cancelled schedule has no page.
      navigate(href('tasks', { mailbox: schedule.mailbox }));
      return isCancelled ? 'Cancelled the schedule.' : 'The schedule had ended already.';
    },
  });
}

function confirmWake({ mailbox, id, hold }: Task): void {
  confirmAction({
    title: 'Wake 1 task?',
    verb: 'Wake the task',
    howToCheck: 'A second attempt could end the task’s next sleep. Go back, and check its timeline.',
    children: hold ? (
      <p>
        A worker tries the held task <UserText text={id} /> now.
      </p>
    ) : (
      <p>
        The sleep of the task <UserText text={id} /> ends now, and a worker continues the task.
      </p>
    ),
    async run() {
      await send('post', '/v1/mailboxes/{mailbox}/tasks/{id}/wake', { path: { mailbox, id } });
      return 'Woke the task.';
    },
  });
}

function confirmRerun(task: Task): void {
  confirmAction({
    title: 'Run 1 task again?',
    verb: 'Run again',
    children: (
      <>
        <p>
          This publishes a new task with the input of <UserText text={task.id} />. It repeats all steps with
          new idempotency keys, so an effect such as a payment happens again.
          {task.deadLetter && ' To keep the finished steps, use Replay instead.'}
        </p>
        {task.deadLetter?.rerunId && (
          <Notice tone="warning">
            This task was already run again, as <UserText text={task.deadLetter.rerunId} />.
          </Notice>
        )}
      </>
    ),
    async run() {
      const name = ['rerun', task.mailbox, task.id];
      navigate(taskHref(await withStableKey(name, newKey, (key) => rerunTask(task, key))));
      return 'Published a new task.';
    },
  });
}

function showCurl(task: Task): void {
  openDialog(
    <Dialog title="Publish this task with curl">
      <Snippet text={publishCommand(task)} />
    </Dialog>,
  );
}
