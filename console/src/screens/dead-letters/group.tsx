import type { ReactNode } from 'react';
import { usePolled } from '../../api/polling.ts';
import type { DeadLetterGroup, Task } from '../../api/types.ts';
import { Badge } from '../../components/badge.tsx';
import { previewOf } from '../../components/content.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { EmptyPage, Pager, usePages } from '../../components/pager.tsx';
import { Name, Table } from '../../components/table.tsx';
import { Ago } from '../../components/time.tsx';
import { plural } from '../../format.ts';
import { taskHref, useEntryState } from '../../route.ts';
import { TaskSummary } from '../tasks/task-table.tsx';
import { confirmDelete, confirmReplay } from './actions.tsx';
import { selectionOf } from './selection.ts';
import { UserText } from '../../components/user-text.tsx';

const PAGE_SIZE = 20;

const REASONS: Readonly<Record<string, string>> = {
  attempts: 'attempts used up',
  rejected: 'permanent failure',
  deadline: 'deadline passed',
  retention: 'no worker in time',
};

interface GroupProps {
  readonly group: DeadLetterGroup;
  readonly mayReplay: boolean;
  readonly mayDelete: boolean;
}

/** A group of dead letters. Its tasks are loaded when the user opens it. */
export function Group(props: GroupProps): ReactNode {
  const { group, mayReplay, mayDelete } = props;
  const { mailbox, error, count, firstAt, lastAt } = group;
  const reason = REASONS[group.reason] ?? group.reason;
  const [isOpen = false, setOpen] = useEntryState<boolean>(`open ${mailbox} ${group.group}`);
  const name = previewOf({ text: error?.split('\n')[0] || reason });
  // `until` spares dead letters that arrive after the user has seen the count.
  const selection = { mailbox, count, name, query: { group: group.group, until: lastAt } };
  return (
    <li className="panel">
      <div className="heading">
        <div>
          <h2>
            <UserText text={name} />
          </h2>
          <p className="muted">
            <Badge tone="danger">{plural(count, 'task')}</Badge> in <UserText text={mailbox} /> · {reason} ·
            first <Ago time={firstAt} />, last <Ago time={lastAt} />
          </p>
        </div>
        <div className="actions">
          {mayReplay && <button onClick={() => confirmReplay(selection)}>Replay all</button>}
          {mayDelete && <button onClick={() => confirmDelete(selection)}>Delete all</button>}
        </div>
      </div>
      <details open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
        <summary>Show the tasks</summary>
        {isOpen && <Members {...props} />}
      </details>
    </li>
  );
}

function Members({ group: { mailbox, group }, mayReplay, mayDelete }: GroupProps): ReactNode {
  const pages = usePages([mailbox, group]);
  const query = usePolled('/v1/mailboxes/{mailbox}/dead-letters', {
    path: { mailbox },
    query: { group, pageSize: PAGE_SIZE, pageToken: pages.token },
  });
  const one = (task: Task) => selectionOf({ ...task, mailbox });
  return (
    <Loaded query={query}>
      {({ tasks, nextPageToken }) => (
        <div className="stack">
          {tasks.length === 0 ? (
            <EmptyPage pages={pages} next={nextPageToken}>
              <p className="muted">This group has no tasks any more.</p>
            </EmptyPage>
          ) : (
            <Table
              label="Dead letters"
              rows={tasks}
              keyOf={({ id, finishedAt }) => `${id} ${finishedAt}`}
              columns={[
                { label: 'Task', kind: 'main', cell: (task) => <TaskSummary task={task} /> },
                tasks.some(({ deadLetter }) => deadLetter?.rerunId) && {
                  label: 'Run again as',
                  cell: ({ deadLetter }) =>
                    deadLetter?.rerunId && (
                      <Name name={deadLetter.rerunId} link={taskHref({ mailbox, id: deadLetter.rerunId })} />
                    ),
                },
                { label: 'Attempts', kind: 'number', cell: ({ attempts }) => attempts },
                { label: 'Ended', kind: 'number', cell: ({ finishedAt }) => <Ago time={finishedAt} /> },
                (mayReplay || mayDelete) && {
                  label: 'Actions',
                  kind: 'actions',
                  cell: (task) => (
                    <>
                      {mayReplay && <button onClick={() => confirmReplay(one(task))}>Replay</button>}
                      {mayDelete && <button onClick={() => confirmDelete(one(task))}>Delete</button>}
                    </>
                  ),
                },
              ]}
            />
          )}
          <Pager pages={pages} next={nextPageToken} />
        </div>
      )}
    </Loaded>
  );
}
