import type { ReactNode } from 'react';
import { administers, useCaller } from '../../api/caller.ts';
import type { Task, WaitCause } from '../../api/types.ts';
import { STATE_TONES, StateBadge } from '../../components/badge.tsx';
import { Meter } from '../../components/meter.tsx';
import { useNow } from '../../components/time.tsx';
import { href, taskHref } from '../../route.ts';
import { SubtaskRemedy } from './subtask-remedy.tsx';
import { CAUSE_LABELS, explain } from './why.ts';
import { UserText } from '../../components/user-text.tsx';
import { visibleText } from '../../components/visible-text.ts';

/** The causes that the screen of the mailbox explains further. */
const MAILBOX_CAUSES: readonly (WaitCause | undefined)[] = ['paused', 'throttle', 'credit', 'step-cost'];

/** For a caller who may not read the reason of a hold. */
const UNREADABLE_HOLD =
  'its handler does not repeat its earlier calls; to continue, start a worker that makes the recorded calls (see "Held tasks")';

const ERASED = 'The task was erased. Its input, output and steps are deleted.';

/** The state of a task in a sentence, with links to what it waits for. */
export function Status({ task }: { readonly task: Task }): ReactNode {
  const caller = useCaller();
  const now = useNow();
  const { mailbox, state, wait, progress, deadLetter, hold } = task;
  return (
    <section className="panel status" data-tone={STATE_TONES[state]} aria-label="Status">
      <div className="actions">
        <StateBadge state={state} />
        <p>
          {task.erased ? ERASED : visibleText(explain(task, now))}{' '}
          {wait?.cause === 'serial-key' && wait.blockedBy !== undefined && (
            <a href={taskHref({ mailbox, id: wait.blockedBy })}>Open that task</a>
          )}
          {MAILBOX_CAUSES.includes(wait?.cause) && administers(caller, 'listMailboxes') && (
            <a href={href('mailboxes', { name: mailbox })}>Open the mailbox</a>
          )}
          {deadLetter && caller.administration && (
            <a href={href('dead-letters', { mailbox })}>Open the dead letters</a>
          )}
        </p>
      </div>
      <SubtaskRemedy task={task} />
      {deadLetter?.rerunId && (
        <p>
          It was run again as{' '}
          <a href={taskHref({ mailbox, id: deadLetter.rerunId })}>
            <UserText text={deadLetter.rerunId} />
          </a>
          , so a replay may do its work twice.
        </p>
      )}
      {hold && (
        <p>
          <strong>The task is held:</strong> <UserText text={hold.reason ?? UNREADABLE_HOLD} />
        </p>
      )}
      {wait?.chain && (
        <ol aria-label="The tasks that this task waits for">
          {wait.chain.map((step, index) => (
            <li key={index}>
              <p className="muted">
                <a href={taskHref(step)}>
                  <UserText text={step.id} />
                </a>{' '}
                in <UserText text={step.mailbox} /> {CAUSE_LABELS[step.cause]}
              </p>
            </li>
          ))}
        </ol>
      )}
      {progress && state === 'running' && (
        <Meter share={(progress.percent ?? 0) / 100}>
          {progress.percent ?? 0} % <UserText text={progress.message} />
        </Meter>
      )}
    </section>
  );
}
