import type { ReactNode } from 'react';
import { useMemo } from 'react';
import { useCaller } from '../../api/caller.ts';
import { usePolled } from '../../api/polling.ts';
import type { ResponseOf } from '../../api/types.ts';
import { EmptyState } from '../../components/empty-state.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Notice } from '../../components/notice.tsx';
import { Page, Panel } from '../../components/page.tsx';
import { SearchBox } from '../../components/search-box.tsx';
import type { Column } from '../../components/table.tsx';
import { Table } from '../../components/table.tsx';
import { UserText } from '../../components/user-text.tsx';
import { dateTime, number, plural } from '../../format.ts';
import { href, navigate, useRoute } from '../../route.ts';
import { isSearchable, withinReach } from '../tasks/filters.ts';

type Report = ResponseOf<'get', '/v1/cost'>;
type Group = Report['groups'][number];
type Grouping = keyof typeof GROUPINGS;

const MAX_ROWS = 100;
const MAX_GAPS = 3;
const HOUR_MS = 3_600_000;

const GROUPINGS = { 'fairness-key': 'By fairness key', mailbox: 'By mailbox' };
/** By the number of hours. */
const PERIODS = { all: 'Whole history', '1': 'Last hour', '24': 'Last 24 hours', '168': 'Last 7 days' };

const CAUSES: Readonly<Record<string, string>> = {
  not_started: 'the history had not begun',
  deleted: "the history's limits have deleted tasks",
  erased: 'tasks were erased',
  lost: 'the search index has missed tasks',
  worker_lost: 'a worker was lost, and may not have reported its last calls',
  old_version: 'the brokers did not record cost yet',
  lagging: 'the indexer has not read that period yet',
};

/** The tasks, failures and reported cost of a period. */
export function CostScreen(): ReactNode {
  const caller = useCaller();
  const { parameters } = useRoute();
  const by = parameters.get('by') === 'mailbox' ? 'mailbox' : 'fairness-key';
  const hours = Object.keys(PERIODS).find((one) => one === parameters.get('hours')) ?? 'all';
  const mailbox = parameters.get('mailbox');
  const filters = withinReach(mailbox ? { mailbox } : {}, caller);
  const enabled = isSearchable(filters, caller);
  const since = useMemo(() => startOf(hours), [hours]);
  const fairnessKey = parameters.get('fairnessKey') || undefined;
  const query = usePolled(
    '/v1/cost',
    { query: { by, since, fairnessKey, mailbox: filters.mailbox, requester: filters.requester } },
    // Each request reads the whole period, so it is not repeated.
    { enabled, frozen: true },
  );
  return (
    <Page
      title="Cost"
      description="What handlers have reported, and how many tasks have ended."
      actions={
        <>
          <Choice name="by" label="Grouping" value={by} options={GROUPINGS} />
          <Choice name="hours" label="Period" value={hours} options={PERIODS} />
          <SearchBox name="mailbox" label="Mailbox" />
          <SearchBox name="fairnessKey" label="Fairness key" />
        </>
      }
    >
      {enabled ? (
        <Loaded query={query}>{(report) => <Sums report={report} by={by} parameters={parameters} />}</Loaded>
      ) : (
        <EmptyState title="Name a mailbox">
          You may read only some mailboxes. Enter one of them above.
        </EmptyState>
      )}
    </Page>
  );
}

interface SumsProps {
  readonly report: Report;
  readonly by: Grouping;
  readonly parameters: URLSearchParams;
}

function Sums({ report, by, parameters }: SumsProps): ReactNode {
  const { groups, total, since, until, gaps, nextPageToken } = report;
  const rows = groups.toSorted((a, b) => (b.cost ?? -1) - (a.cost ?? -1)).slice(0, MAX_ROWS);
  const counts = `${plural(total.tasks, 'task')}, ${plural(total.failures, 'failure')}`;
  return (
    <>
      <Gaps gaps={gaps} />
      {rows.length < groups.length && (
        <Notice tone="warning">
          These are the {MAX_ROWS} highest of {nextPageToken && 'the first '}
          {number(groups.length)} rows{nextPageToken && ' by name'}. The total has all rows, and{' '}
          <code>agenthub cost -o json</code> lists them.
        </Notice>
      )}
      {rows.length > 0 ? (
        <Panel
          title={`Total cost: ${total.cost === undefined ? 'unknown' : number(total.cost)}`}
          description={`${counts}, from ${dateTime(since)} to ${dateTime(until)}`}
        >
          <Table
            label="Cost"
            rows={rows}
            keyOf={({ name }) => name}
            columns={columnsOf(by, parameters, total)}
          />
        </Panel>
      ) : (
        <EmptyState title="No tasks in this period" snippet="job.report_cost(870)">
          To see what each customer costs, publish tasks with a fairness key, and report their cost in the
          handler.
        </EmptyState>
      )}
    </>
  );
}

function columnsOf(
  by: Grouping,
  parameters: URLSearchParams,
  total: Report['total'],
): (Column<Group> | false)[] {
  const detailsOf = (name: string): string =>
    href('cost', {
      ...Object.fromEntries(parameters),
      ...(by === 'mailbox' ? { by: undefined, mailbox: name } : { by: 'mailbox', fairnessKey: name }),
    });
  return [
    {
      label: by === 'mailbox' ? 'Mailbox' : 'Fairness key',
      kind: 'main',
      cell: ({ name }) =>
        name === '' ? (
          <span className="muted">No key</span>
        ) : (
          <a className="one-line" href={detailsOf(name)}>
            <UserText text={name} />
          </a>
        ),
    },
    { label: 'Tasks', kind: 'number', cell: ({ tasks }) => number(tasks) },
    { label: 'Failures', kind: 'number', cell: ({ failures }) => number(failures) },
    {
      label: 'Cost',
      kind: 'number',
      cell: ({ cost }) => (cost === undefined ? <span className="muted">unknown</span> : number(cost)),
    },
    total.estimatedCost > 0 && {
      label: 'Estimates without a report',
      kind: 'number',
      cell: ({ estimatedCost }) => (estimatedCost > 0 ? number(estimatedCost) : null),
    },
  ];
}

function Gaps({ gaps }: Pick<Report, 'gaps'>): ReactNode {
  if (gaps.length === 0) return null;
  const periods = gaps
    .slice(-MAX_GAPS)
    .map(
      ({ since, until, cause }) =>
        `from ${dateTime(since)} to ${dateTime(until)}, because ${CAUSES[cause] ?? cause}`,
    );
  return (
    <Notice tone="warning">
      The sums may be too low {periods.join('; ')}
      {gaps.length > MAX_GAPS && `; and in ${plural(gaps.length - MAX_GAPS, 'earlier period')}`}.
    </Notice>
  );
}

interface ChoiceProps {
  readonly name: string;
  readonly label: string;
  readonly value: string;
  readonly options: Readonly<Record<string, string>>;
}

function Choice({ name, label, value, options }: ChoiceProps): ReactNode {
  const { screen, parameters } = useRoute();
  return (
    <select
      aria-label={label}
      value={value}
      onChange={({ target }) =>
        navigate(href(screen, { ...Object.fromEntries(parameters), [name]: target.value }))
      }
    >
      {Object.entries(options).map(([key, text]) => (
        <option key={key} value={key}>
          {text}
        </option>
      ))}
    </select>
  );
}

function startOf(hours: string): string | undefined {
  return hours === 'all' ? undefined : new Date(Date.now() - Number(hours) * HOUR_MS).toISOString();
}
