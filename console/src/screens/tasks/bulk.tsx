import { Ban, RotateCw } from 'lucide-react';
import type { ReactNode } from 'react';
import { newKey } from '../../api/request.ts';
import type { Task } from '../../api/types.ts';
import { confirmAction } from '../../components/action.tsx';
import { number, plural } from '../../format.ts';
import { cancelTask, rerunTask } from '../task/actions.tsx';
import { AffectedSubtasks } from '../task/affected-subtasks.tsx';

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
  confirmAction({
    title: `Cancel ${plural(tasks.length, 'task')}?`,
    verb: `Cancel ${plural(tasks.length, 'task')}`,
    isDestructive: true,
    children: (
      <p>
        The tasks end as cancelled, and their workers are told to stop. <AffectedSubtasks tasks={tasks} />
      </p>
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
  const key = newKey();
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
      await forAll(tasks, (task, index) => rerunTask(task, `${key}-${index}`));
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
  const index = outcomes.findIndex(({ status }) => status === 'rejected');
  if (index < 0) return values;
  const { message } = (outcomes[index] as PromiseRejectedResult).reason as Error;
  const failed = `${number(tasks.length - values.length)} of ${plural(tasks.length, 'task')}`;
  throw new Error(
    `This has failed for ${failed}, and is done for the others. Task ${tasks[index]!.id}: ${message}`,
  );
}
