import type { ReactNode } from 'react';
import { usePolled } from '../../api/polling.ts';
import type { Overview } from '../../api/types.ts';
import { EmptyState } from '../../components/empty-state.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { MissingPools, Notice } from '../../components/notice.tsx';
import { Page, Panel } from '../../components/page.tsx';
import { Table } from '../../components/table.tsx';
import { compact, duration, number, plural } from '../../format.ts';
import { href } from '../../route.ts';
import { WORKER_COMMAND } from '../snippets.ts';
import { Attention } from './attention.tsx';
import type { Series } from './chart.tsx';
import { Chart } from './chart.tsx';
import { problemsOf } from './problems.tsx';
import { withSmoothRates } from './smoothing.ts';
import './overview.css';

/** Rates, latencies and the backlog, and what needs attention. */
export function OverviewScreen(): ReactNode {
  const query = usePolled('/v1/overview', {}, { intervalMs: 3000 });
  return (
    <Page title="Overview" description="What your agents are doing now, and over the last ten minutes.">
      <Loaded query={query}>
        {(overview) => (
          <>
            <MissingPools pools={overview.missingPools} />
            {overview.missingBrokers.length > 0 && (
              <Notice tone="warning">
                This is incomplete, because these brokers do not answer: {overview.missingBrokers.join(', ')}.
              </Notice>
            )}
            <Totals {...overview} />
            <div className="overview-details">
              {isUnused(overview) ? (
                <FirstSteps />
              ) : (
                <Attention overview={overview} isStale={query.isError} />
              )}
              {overview.latency && <Latencies latency={overview.latency} />}
            </div>
            <Charts {...overview} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function isUnused(overview: Overview): boolean {
  const { totals, samples, attention } = overview;
  const counts = [
    totals.mailboxes,
    totals.deadLetters,
    attention.paused.mailboxes,
    problemsOf(overview).length,
  ];
  return counts.every((count) => count === 0) && samples.every(({ accepted }) => accepted === 0);
}

function FirstSteps(): ReactNode {
  return (
    <Panel title="Get started">
      <EmptyState
        title="No agent has connected yet"
        snippet={`${WORKER_COMMAND} &\nagenthub task publish upper hello --wait`}
      >
        Start a worker and send it a task. Both appear here within seconds.
      </EmptyState>
    </Panel>
  );
}

function lacksShards({ missingBrokers, missingPools, problems }: Overview): boolean {
  return missingBrokers.length + missingPools.length > 0 || problems.some(({ kind }) => kind === 'ownerless');
}

function Totals(overview: Overview): ReactNode {
  const { totals } = overview;
  const isPartial = lacksShards(overview);
  const text = (count: number): string =>
    !isPartial ? number(count) : count === 0 ? 'unknown' : `≥ ${number(count)}`;
  const tiles = [
    ['Queued or delayed', totals.queued, href('tasks', { state: ['queued', 'delayed'] })],
    ['Running', totals.running, href('tasks', { state: 'running' })],
    ['Open questions', totals.suspended, href('questions')],
    ['Dead letters', totals.deadLetters, href('dead-letters')],
    ['Workers', totals.workers, href('agents')],
    ['Mailboxes', totals.mailboxes, href('mailboxes')],
  ] as const;
  return (
    <ul className="tiles" aria-label="Totals">
      {tiles.map(([label, count, link]) => (
        <li key={label}>
          <a className="panel" href={link}>
            <span className="muted">{label}</span> <strong>{text(count)}</strong>
          </a>
        </li>
      ))}
    </ul>
  );
}

const RATES: readonly Series[] = [
  { field: 'accepted', label: 'Accepted', color: '#6366f1' },
  { field: 'completed', label: 'Completed', color: '#10b981' },
  { field: 'failed', label: 'Failed', color: '#ef4444' },
];

const BACKLOG: readonly Series[] = [
  { field: 'queued', label: 'Queued or delayed', color: '#f59e0b' },
  { field: 'running', label: 'Running', color: '#3b82f6' },
];

const LATENCY: readonly Series[] = [
  { field: 'p99', label: 'p99', color: '#a855f7' },
  { field: 'p50', label: 'p50', color: '#06b6d4' },
];

function Charts(overview: Overview): ReactNode {
  const { samples, latency } = overview;
  const isPartial = lacksShards(overview);
  return (
    <div className="columns">
      <Chart
        title="Tasks per second"
        samples={withSmoothRates(samples)}
        series={RATES}
        isPartial={isPartial}
        format={compact}
      />
      <Chart title="Backlog" samples={samples} series={BACKLOG} isPartial={isPartial} format={compact} />
      {latency && (
        <Chart
          title="End-to-end latency"
          samples={samples}
          series={LATENCY}
          isPartial={isPartial}
          format={shortDuration}
        />
      )}
    </div>
  );
}

/** An axis has no room for two units. */
function shortDuration(ms: number): string {
  return ms < 1000 ? `${compact(ms)} ms` : `${compact(ms / 1000)} s`;
}

function Latencies({ latency }: { readonly latency: NonNullable<Overview['latency']> }): ReactNode {
  const rows = [
    { stage: 'Waiting for a worker', ...latency.wait },
    { stage: 'Processing', ...latency.processing },
    { stage: 'End to end', ...latency.endToEnd },
  ];
  return (
    <Panel title="Latency" description={`${plural(latency.endToEnd.count, 'task')} in the last minute`}>
      <Table
        label="Latency percentiles"
        isNarrow
        rows={rows}
        keyOf={({ stage }) => stage}
        columns={[
          { label: 'Stage', kind: 'main', cell: ({ stage }) => stage },
          ...(['p50', 'p90', 'p99'] as const).map((label) => ({
            label,
            kind: 'number' as const,
            cell: (row: (typeof rows)[number]) => (row.count === 0 ? '–' : duration(row[label])),
          })),
        ]}
      />
    </Panel>
  );
}
