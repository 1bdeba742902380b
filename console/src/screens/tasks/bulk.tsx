import { Ban, RotateCw } from 'lucide-react';
import type { ReactNode } from 'react';
import { withStableKey } from '../../api/memory.ts';
import { ApiError, isOutcomeUnknown, newKey } from '../../api/request.ts';
import type { Task } from '../../api/types.ts';
import { confirmAction } from '../../components/action.tsx';
import { Notice } from '../../components/notice.tsx';
import { number, plural } from '../../format.ts';
import { cancelTask, rerunTask } from '../task/actions.tsx';
import { AffectedSubtasks } from '../task/affected-subtasks.tsx';
import { keyOf } from '../task/tree.ts';

interface BulkBarProps {
  readonly tasks: readonly Task[];
  readonly clear: () => void;
}

/** The actions for the selected tasks. */
export function BulkBar({ tasks, clear }: BulkBarProps): ReactNode {
  const cancellable = tasks.filter(({ actions }) => actions?.includes('cancel'));
  const repeatable = tasks.filter(({ actions }) => actions?.includes('rerun'));
  return (
    <section className="bulk actions" aria-label="Selected tasks">
      <p role="status">
        <strong>{number(tasks.length)} selected.</strong>{' '}
        <span className="muted">The lists do not update.</span>
      </p>
      {cancellable.length > 0 && (
        <button onClick={() => confirmCancel(cancellable, clear)}>
          <Ban size={15} /> Cancel {plural(cancellable.length, 'task')}
        </button>
      )}
      {repeatable.length > 0 && (
        <button onClick={() => confirmRerun(repeatable, clear)}>
          <RotateCw size={15} /> Run {plural(repeatable.length, 'task')} again
        </button>
      )}
      <button onClick={clear}>Clear selection</button>
    </section>
  );
}

function confirmCancel(tasks: readonly Task[], clear: () => void): void {
  const schedules = tasks.filter(({ schedule }) => schedule).length;
  confirmAction({
    title: `Cancel ${plural(tasks.length, 'task')}?`,
    verb: `Cancel ${plural(tasks.length, 'task')}`,
    isDestructive: true,
    children: (
      <>
        <p>
          The tasks end as cancelled, and their workers are told to stop. <AffectedSubtasks tasks={tasks} />
        </p>
        {schedules > 0 && (
          <Notice tone="warning">
            The selection has {plural(schedules, 'schedule')}. A cancelled schedule ends for good, and creates
            no more tasks.
          </Notice>
        )}
      </>
    ),
    async run() {
      const cancelled = (await forAll(tasks, cancelTask)).filter(Boolean).length;
      const late = tasks.length - cancelled;
      clear();
      return `Cancelled ${plural(cancelled, 'task')}.${late > 0 ? ` ${number(late)} had ended already.` : ''}`;
    },
  });
}

function confirmRerun(tasks: readonly Task[], clear: () => void): void {
  confirmAction({
    title: `Run ${plural(tasks.length, 'task')} again?`,
    verb: 'Run again',
    children: (
      <p>
        This publishes new tasks with the same inputs. They repeat all steps with new idempotency keys, so an
        effect such as a payment happens again.
        {tasks.some(({ state }) => state === 'failed') &&
          ' To keep the finished steps of failed tasks, replay them under Dead letters instead.'}
      </p>
    ),
    async run() {
      const sorted = tasks.toSorted((a, b) => keyOf(a).localeCompare(keyOf(b)));
      await withStableKey(['rerun all', ...sorted.map(keyOf)], newKey, (key) =>
        forAll(sorted, (task, index) => rerunTask(task, `${key}-${index}`)),
      );
      clear();
      return `Published ${plural(tasks.length, 'new task')}.`;
    },
  });
}

/** Runs an idempotent operation for every task, even if some fail, so that the user can simply try again. */
async function forAll<T>(
  tasks: readonly Task[],
  run: (task: Task, index: number) => Promise<T>,
): Promise<T[]> {
  const outcomes = await Promise.allSettled(tasks.map(run));
  const values = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
  const errors = outcomes.flatMap((outcome, index) =>
    outcome.status === 'rejected' ? [{ id: tasks[index]!.id, error: outcome.reason as Error }] : [],
  );
  if (errors.length === 0) return values;
  const unknown = errors.find(({ error }) => isOutcomeUnknown(error));
  const { id, error } = unknown ?? errors.at(-1)!;
  const share = `${number(errors.length)} of ${plural(tasks.length, 'task')}`;
  const others = values.length > 0 ? ', and is done for the others' : '';
  const message = `This ${unknown ? 'is not confirmed' : 'was refused'} for ${share}${others}. Task ${id}: ${error.message}`;
  throw unknown ? new ApiError(0, message) : new Error(message);
}
