import { useMutation } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { useEffect, useRef, useState } from 'react';
import { countTasks, eraseTasks } from '../../api/erasures.ts';
import type { Erasure, ErasureRequest, Task } from '../../api/types.ts';
import { ConfirmDialog } from '../../components/action.tsx';
import { closeDialog, Dialog } from '../../components/dialog.tsx';
import { Notice } from '../../components/notice.tsx';
import { number, plural } from '../../format.ts';
import { href, navigate } from '../../route.ts';
import { visibleText } from '../../components/visible-text.ts';

/** Erases a task, or its conversation. */
export function EraseTaskDialog({ task }: { readonly task: Task }): ReactNode {
  const { mailbox, id, context } = task;
  const [scope, setScope] = useState('task');
  const isConversation = context !== undefined && scope === 'conversation';
  return (
    <EraseDialog
      title="Erase"
      selector={isConversation ? { contextId: context } : { task: { mailbox, id } }}
      subject={isConversation ? `all tasks of the conversation ${context}` : `the task ${id}`}
    >
      <label className="field">
        <span>What to erase</span>
        <select value={scope} onChange={({ target }) => setScope(target.value)}>
          <option value="task">This task with its sub-tasks</option>
          {context && <option value="conversation">Its conversation, in all mailboxes</option>}
        </select>
      </label>
    </EraseDialog>
  );
}

/** Erases all tasks that have a header value. */
export function EraseByHeaderDialog(): ReactNode {
  const [name, setName] = useState('');
  const [value, setValue] = useState('');
  return (
    <EraseDialog
      title="Erase by header"
      selector={{ header: { name, value } }}
      subject={`all tasks with the header ${name}=${value}`}
    >
      <label className="field">
        <span>Name</span>
        <input required value={name} onChange={({ target }) => setName(target.value)} />
      </label>
      <label className="field">
        <span>Value</span>
        <input required autoComplete="off" value={value} onChange={({ target }) => setValue(target.value)} />
        <small>The name and the value must match exactly, also in upper and lower case.</small>
      </label>
    </EraseDialog>
  );
}

interface Selection {
  readonly selector: ErasureRequest;
  /** Describes the selected tasks, as a part of a sentence. */
  readonly subject: string;
}

/** Shows the fields of a selector, and then asks for a confirmation with the count of a dry run. */
function EraseDialog({
  title,
  children,
  ...selection
}: Selection & { readonly title: string; readonly children: ReactNode }): ReactNode {
  const counting = useRef<AbortController>(undefined);
  useEffect(() => () => counting.current?.abort(), []);
  const count = useMutation({
    mutationFn: ({ selector }: Selection) =>
      countTasks(selector, (counting.current = new AbortController()).signal),
    networkMode: 'always',
    gcTime: 0,
  });
  // The fields may have changed during the dry run, so the confirmation is about what was counted.
  if (count.isSuccess)
    return <ConfirmErasure {...count.variables} dryRun={count.data} onBack={count.reset} />;
  return (
    <Dialog title={title}>
      <form
        className="stack"
        onSubmit={(event) => {
          event.preventDefault();
          count.mutate(selection);
        }}
      >
        {children}
        <p className="muted">Nothing is erased until you have seen the number of tasks, and confirmed.</p>
        {count.error && <Notice tone="danger">{visibleText(count.error.message)}</Notice>}
        <div className="actions end">
          <button type="button" onClick={closeDialog}>
            Back
          </button>
          <button className="primary" disabled={count.isPending}>
            {count.isPending ? 'Counting…' : 'Count the tasks'}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

interface ConfirmErasureProps extends Selection {
  readonly dryRun: Erasure;
  readonly onBack: () => void;
}

function ConfirmErasure({ selector, subject, dryRun, onBack }: ConfirmErasureProps): ReactNode {
  const tasks = plural(dryRun.tasks, 'task');
  const run = async (): Promise<string> => {
    await eraseTasks(selector);
    navigate(href('erasures'));
    return 'Started the erasure.';
  };
  return (
    <ConfirmDialog
      title={`Erase ${tasks}?`}
      verb={`Erase ${tasks}`}
      isDestructive
      howToCheck="A second attempt would start a second erasure. Check the screen Erasures, or go back and count again."
      onBack={onBack}
      run={run}
    >
      <p>
        This erases {visibleText(subject)}, and all descendants: their input, output, steps, results and
        history. Matching tasks that arrive before you confirm are erased, too.{' '}
        {dryRun.unfinished > 0 && (
          <strong>Unfinished tasks are cancelled: {number(dryRun.unfinished)}. </strong>
        )}
        This can’t be undone.
      </p>
      <Warnings of={dryRun} />
      {dryRun.tasks === 0 && (
        <Notice tone="info">
          An erasure still removes the bytes of tasks that were purged or have expired.
        </Notice>
      )}
      <OutOfReach of={dryRun} />
    </ConfirmDialog>
  );
}

/** What no erasure removes. */
export function OutOfReach({ of }: { readonly of: Erasure | undefined }): ReactNode {
  return of && <p className="muted">Out of reach: {of.outOfReach.join('; ')}.</p>;
}

/** What an erasure could not reach. */
export function Warnings({ of }: { readonly of: Erasure }): ReactNode {
  return of.warnings.map((warning) => (
    <Notice key={warning} tone="warning">
      Warning: {visibleText(warning)}
    </Notice>
  ));
}
