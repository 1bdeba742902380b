import type { ReactNode } from 'react';
import { usePolled } from '../../api/polling.ts';
import type { Task } from '../../api/types.ts';
import { StateBadge } from '../../components/badge.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Facts, Panel } from '../../components/page.tsx';
import { EmptyPage, Pager, usePages } from '../../components/pager.tsx';
import type { Column } from '../../components/table.tsx';
import { Table } from '../../components/table.tsx';
import { Ago } from '../../components/time.tsx';
import { dateTime, duration } from '../../format.ts';
import { Gaps } from '../tasks/gaps.tsx';
import { TaskSummary } from '../tasks/task-table.tsx';
import { UnfinishedRun } from './unfinished-run.tsx';

const PAGE_SIZE = 10;

const COLUMNS: readonly Column<Task>[] = [
  { label: 'Task', kind: 'main', cell: (run) => <TaskSummary task={run} /> },
  { label: 'State', cell: ({ state }) => <StateBadge state={state} /> },
  {
    label: 'Duration',
    kind: 'number',
    cell: ({ acceptedAt, finishedAt }) =>
      acceptedAt && finishedAt && duration(Date.parse(finishedAt) - Date.parse(acceptedAt)),
  },
  { label: 'Ended', kind: 'number', cell: ({ finishedAt }) => <Ago time={finishedAt} /> },
];

/** When a schedule is due, and how its past tasks have ended. */
export function SchedulePanels({ schedule }: { readonly schedule: Task }): ReactNode {
  const { mailbox, id, cron, timeZone, notBefore, unfinishedRun, skippedSince } = schedule;
  const pages = usePages([mailbox, id]);
  const runs = usePolled('/v1/tasks', {
    query: { mailbox, idPrefix: `${id}@`, pageSize: PAGE_SIZE, pageToken: pages.token },
  });
  return (
    <>
      <Panel title="Schedule">
        <Facts
          facts={{
            Cron: cron && <code>{cron}</code>,
            'Time zone': timeZone,
            'Next, in your time': notBefore && dateTime(notBefore),
            'Unfinished task': unfinishedRun && <UnfinishedRun schedule={schedule} />,
            'Skipped since': skippedSince && dateTime(skippedSince),
          }}
        />
      </Panel>
      <Panel title="Past tasks">
        <Loaded query={runs}>
          {({ tasks, gaps, nextPageToken }) => (
            <>
              <Gaps gaps={gaps} />
              {tasks.length > 0 ? (
                <Table
                  label="Past tasks"
                  rows={tasks}
                  keyOf={(run) => `${run.id} ${run.finishedAt}`}
                  columns={COLUMNS}
                />
              ) : (
                <EmptyPage pages={pages} next={nextPageToken}>
                  <p className="muted">The history has no ended tasks of this schedule.</p>
                </EmptyPage>
              )}
              <Pager pages={pages} next={nextPageToken} />
            </>
          )}
        </Loaded>
      </Panel>
    </>
  );
}
