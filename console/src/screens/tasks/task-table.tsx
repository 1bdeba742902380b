import type { ReactNode } from 'react';
import type { Task } from '../../api/types.ts';
import { StateBadge } from '../../components/badge.tsx';
import { previewOf } from '../../components/content.tsx';
import type { Column } from '../../components/table.tsx';
import { Name, Table } from '../../components/table.tsx';
import { Ago } from '../../components/time.tsx';
import { duration } from '../../format.ts';
import { href, taskHref } from '../../route.ts';
import { isUnfinished, keyOf } from '../task/tree.ts';
import { CAUSE_LABELS } from '../task/why.ts';
import { UserText } from '../../components/user-text.tsx';

/** The tasks that the user has selected, by {@link keyOf}. */
interface Selection {
  readonly selected: ReadonlyMap<string, Task>;
  readonly setSelected: (selected: ReadonlyMap<string, Task>) => void;
}

interface TaskTableProps {
  readonly label: string;
  /** All unfinished, or all ended. */
  readonly tasks: readonly Task[];
  readonly selection: Selection;
  /** Shown if there is no task. */
  readonly empty: ReactNode;
}

/** A list of tasks. Those that the user may cancel or run again can be selected. */
export function TaskTable({ label, tasks, selection, empty }: TaskTableProps): ReactNode {
  if (!tasks[0]) return empty;
  const selectable = tasks.filter(isSelectable);
  return (
    <Table
      label={label}
      rows={tasks}
      keyOf={(task) => `${keyOf(task)} ${task.finishedAt}`}
      columns={[
        selectable.length > 0 && {
          label: 'Select',
          kind: 'select',
          head: (
            <Checkbox
              label={`Select all ${label.toLowerCase()} on this page`}
              tasks={selectable}
              {...selection}
            />
          ),
          cell: (task) =>
            isSelectable(task) && <Checkbox label={`Select ${task.id}`} tasks={[task]} {...selection} />,
        },
        { label: 'Task', kind: 'main', cell: (task) => <TaskSummary task={task} /> },
        { label: 'State', cell: ({ state }) => <StateBadge state={state} /> },
        {
          label: 'Mailbox',
          cell: ({ mailbox }) => <Name name={mailbox} link={href('tasks', { mailbox })} />,
        },
        {
          label: 'Conversation',
          cell: ({ context, requester }) =>
            context && <Name name={context} link={href('conversation', { context, requester })} />,
        },
        ...(isUnfinished(tasks[0]) ? UNFINISHED_COLUMNS : ENDED_COLUMNS),
      ]}
    />
  );
}

const UNFINISHED_COLUMNS: readonly Column<Task>[] = [
  {
    label: 'Why',
    cell: ({ wait }) =>
      wait && wait.cause !== 'work' && <span className="muted">{CAUSE_LABELS[wait.cause]}</span>,
  },
  { label: 'Accepted', kind: 'number', cell: ({ acceptedAt }) => <Ago time={acceptedAt} /> },
];

const ENDED_COLUMNS: readonly Column<Task>[] = [
  {
    label: 'Duration',
    kind: 'number',
    cell: ({ acceptedAt, finishedAt }) =>
      acceptedAt && finishedAt && duration(Date.parse(finishedAt) - Date.parse(acceptedAt)),
  },
  { label: 'Ended', kind: 'number', cell: ({ finishedAt }) => <Ago time={finishedAt} /> },
];

/** The id of a task as a link, above the beginning of its error or else of its input. */
export function TaskSummary({ task }: { readonly task: Task }): ReactNode {
  const isFailed = task.state === 'failed' && task.error !== undefined;
  return (
    <>
      <Name name={task.id} link={taskHref(task)} />
      <small className={isFailed ? 'one-line toned' : 'one-line'} data-tone="danger">
        <UserText text={previewOf(isFailed ? { text: task.error! } : task.payload)} />
      </small>
    </>
  );
}

function isSelectable({ actions = [] }: Task): boolean {
  return actions.includes('cancel') || actions.includes('rerun');
}

interface CheckboxProps extends Selection {
  readonly label: string;
  readonly tasks: readonly Task[];
}

function Checkbox({ label, tasks, selected, setSelected }: CheckboxProps): ReactNode {
  const checked = tasks.every((task) => selected.has(keyOf(task)));
  const toggle = (): void => {
    const next = new Map(selected);
    for (const task of tasks) {
      if (checked) next.delete(keyOf(task));
      else next.set(keyOf(task), task);
    }
    setSelected(next);
  };
  return <input type="checkbox" aria-label={label} checked={checked} onChange={toggle} />;
}
