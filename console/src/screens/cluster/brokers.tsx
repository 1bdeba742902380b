import type { ReactNode } from 'react';
import { administers, useCaller } from '../../api/caller.ts';
import { usePolled } from '../../api/polling.ts';
import { request } from '../../api/request.ts';
import type { Broker, LostBroker, Shard } from '../../api/types.ts';
import { confirmAction } from '../../components/action.tsx';
import { Badge } from '../../components/badge.tsx';
import { Meter } from '../../components/meter.tsx';
import { Notice } from '../../components/notice.tsx';
import { Panel } from '../../components/page.tsx';
import { Table } from '../../components/table.tsx';
import { Ago } from '../../components/time.tsx';
import { dateTime, number, plural } from '../../format.ts';

interface BrokersProps {
  readonly brokers: readonly Broker[];
  readonly shards: readonly Shard[];
}

/** The brokers with their load, and the buttons that drain them. */
export function Brokers({
  brokers,
  shards,
  answering,
}: BrokersProps & { readonly answering: string }): ReactNode {
  const mayDrain = administers(useCaller(), 'drain');
  return (
    <Panel title="Brokers">
      <Table
        label="Brokers"
        rows={brokers}
        keyOf={({ id }) => id}
        columns={[
          {
            label: 'Broker',
            kind: 'main',
            cell: ({ id, address, version, pool }) => (
              <>
                <strong className="one-line">{id}</strong>
                <small className="one-line">
                  {[address, version, `pool ${pool}`].filter(Boolean).join(' · ')}
                </small>
              </>
            ),
          },
          {
            label: 'State',
            cell: (broker) => <State broker={broker} mayDrain={mayDrain} answers={broker.id === answering} />,
          },
          { label: 'Load', cell: ({ load }) => <Meter share={load}>{Math.round(load * 100)} %</Meter> },
          { label: 'Tasks/s', kind: 'number', cell: ({ tasksPerSecond }) => number(tasksPerSecond) },
          { label: 'Shards', kind: 'number', cell: (broker) => number(broker.shards) },
          { label: 'Sessions', kind: 'number', cell: ({ sessions }) => number(sessions) },
          { label: 'Started', kind: 'number', cell: ({ startedAt }) => <Ago time={startedAt} /> },
          mayDrain && {
            label: 'Actions',
            kind: 'actions',
            cell: (broker) =>
              broker.draining ? (
                <button onClick={() => confirmUndrain(broker)}>Cancel drain</button>
              ) : (
                <button onClick={() => confirmDrain(broker, { brokers, shards })}>Drain</button>
              ),
          },
        ]}
      />
    </Panel>
  );
}

/** The brokers whose heartbeats have ended without a planned stop. */
export function LostBrokers({ brokers }: { readonly brokers: readonly LostBroker[] }): ReactNode {
  return (
    <Panel
      title="Lost brokers"
      description="Brokers whose heartbeats ended in the last hour, without a planned stop."
    >
      <Table
        label="Lost brokers"
        rows={brokers}
        keyOf={({ id }) => id}
        columns={[
          { label: 'Broker', kind: 'main', cell: ({ id }) => <strong className="one-line">{id}</strong> },
          {
            label: 'Last heartbeat',
            cell: ({ lastHeartbeatAt: time }) => (time ? dateTime(time) : 'unknown'),
          },
          { label: 'Lost', kind: 'number', cell: ({ lastHeartbeatAt }) => <Ago time={lastHeartbeatAt} /> },
        ]}
      />
    </Panel>
  );
}

interface StateProps {
  readonly broker: Broker;
  readonly mayDrain: boolean;
  /** Whether the description of the cluster is from this broker. */
  readonly answers: boolean;
}

function State({ broker, mayDrain, answers }: StateProps): ReactNode {
  const { id, cutOff, draining, stalledShards } = broker;
  const { data: drain } = usePolled(
    '/v1/brokers/{broker}/drain',
    { path: { broker: id } },
    { enabled: mayDrain && draining && !cutOff },
  );
  if (cutOff) return <Badge tone="danger">{answers ? 'cut off' : 'not responding'}</Badge>;
  if (draining) return <Badge tone="warning">{drain?.finished ? 'drained' : 'draining'}</Badge>;
  if (stalledShards > 0) return <Badge tone="danger">{plural(stalledShards, 'stalled shard')}</Badge>;
  return <Badge tone="success">serving</Badge>;
}

function confirmDrain(
  { id, pool, sessions, shards: count }: Broker,
  { brokers, shards }: BrokersProps,
): void {
  const owned = shards.filter(({ owner }) => owner === id);
  const counts = owned.flatMap(({ tasks }) => tasks ?? []);
  const tasks =
    counts.length === count
      ? plural(
          counts.reduce((a, b) => a + b, 0),
          'task',
        )
      : 'their tasks';
  const isLast = !brokers.some(
    (other) => other.id !== id && other.pool === pool && !other.draining && !other.cutOff,
  );
  confirmAction({
    title: `Drain ${id}?`,
    verb: 'Drain',
    isDestructive: true,
    children: (
      <>
        <p>
          The broker stops accepting tasks, asks {plural(sessions, 'session')} to leave, and hands over{' '}
          {plural(count, 'shard')} with {tasks}. The other broker processes of its pod drain, too.
        </p>
        {isLast && (
          <Notice tone="warning">
            No other broker can take over. Nothing runs until you cancel the drain.
          </Notice>
        )}
      </>
    ),
    async run() {
      await request('post', '/v1/brokers/{broker}/drain', { path: { broker: id } });
      return `Draining ${id}.`;
    },
  });
}

function confirmUndrain({ id }: Broker): void {
  confirmAction({
    title: `Cancel the drain of ${id}?`,
    verb: 'Cancel the drain',
    children: <p>The broker accepts tasks and sessions again, and takes its share of the shards.</p>,
    async run() {
      await request('delete', '/v1/brokers/{broker}/drain', { path: { broker: id } });
      return `Cancelled the drain of ${id}.`;
    },
  });
}
