import type { ReactNode } from 'react';
import { usePolled } from '../../api/polling.ts';
import type { Erasure } from '../../api/types.ts';
import type { Tone } from '../../components/badge.tsx';
import { Badge } from '../../components/badge.tsx';
import { openDialog } from '../../components/dialog.tsx';
import { EmptyState } from '../../components/empty-state.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Page } from '../../components/page.tsx';
import type { Column } from '../../components/table.tsx';
import { Table } from '../../components/table.tsx';
import { Ago, useNow } from '../../components/time.tsx';
import { dateTime, number } from '../../format.ts';
import { EraseByHeaderDialog, OutOfReach, Warnings } from './dialogs.tsx';
import { UserText } from '../../components/user-text.tsx';
import { visibleText } from '../../components/visible-text.ts';

const STATES: Readonly<Record<Erasure['state'], { readonly tone: Tone; readonly meaning: string }>> = {
  deleting: { tone: 'warning', meaning: 'The tasks are being found, cancelled and deleted.' },
  scrubbing: { tone: 'info', meaning: 'No API returns the data. Its bytes are being removed.' },
  done: { tone: 'success', meaning: 'The bytes are gone from AgentHub’s files.' },
};
const WITH_WARNINGS = { tone: 'warning', meaning: 'Data may remain.' } as const;

const COLUMNS: readonly Column<Erasure>[] = [
  { label: 'Id', cell: ({ id }) => id },
  { label: 'Status', kind: 'main', cell: (erasure) => <Status erasure={erasure} /> },
  { label: 'Selects', cell: ({ selects }) => selects },
  { label: 'Tasks', kind: 'number', cell: ({ tasks }) => number(tasks) },
  {
    label: 'Requested by',
    cell: ({ requestedBy }) => (
      <span className="one-line" title={visibleText(requestedBy)}>
        <UserText text={requestedBy} />
      </span>
    ),
  },
  { label: 'Started', cell: ({ createdAt }) => <Ago time={createdAt} /> },
  { label: 'Done', cell: (erasure) => <Done erasure={erasure} /> },
];

/** The erasures of the namespace with their status. */
export function ErasuresScreen(): ReactNode {
  const query = usePolled('/v1/erasures', {}, { intervalMs: 2000 });
  return (
    <Page
      title="Erasures"
      description="Those of the last 30 days, newest first. The values that selected the tasks are not stored."
      actions={<button onClick={() => openDialog(<EraseByHeaderDialog />)}>Erase by header</button>}
    >
      <Loaded query={query}>
        {({ erasures }) =>
          erasures.length === 0 ? (
            <EmptyState title="Nothing was erased">
              To erase one task or its conversation, open the page of the task.
            </EmptyState>
          ) : (
            <>
              <div className="panel">
                <Table label="Erasures" rows={erasures} keyOf={({ id }) => id} columns={COLUMNS} />
              </div>
              <OutOfReach of={erasures[0]} />
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

function Status({ erasure }: { readonly erasure: Erasure }): ReactNode {
  const { state, waitingFor, warnings } = erasure;
  const { tone, meaning } = state !== 'deleting' && warnings.length > 0 ? WITH_WARNINGS : STATES[state];
  return (
    <div>
      <Badge tone={tone}>{state}</Badge> {meaning}
      {waitingFor !== undefined && <div className="muted">Waiting for: {visibleText(waitingFor)}</div>}
      <Warnings of={erasure} />
    </div>
  );
}

function Done({ erasure: { doneAt, dueAt } }: { readonly erasure: Erasure }): ReactNode {
  const isOverdue = useNow() > Date.parse(dueAt);
  if (doneAt !== undefined) return <Ago time={doneAt} />;
  return isOverdue ? (
    <>
      <Badge tone="danger">overdue</Badge> since {dateTime(dueAt)}
    </>
  ) : (
    `due by ${dateTime(dueAt)}`
  );
}
