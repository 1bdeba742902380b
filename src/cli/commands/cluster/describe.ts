import { durabilityName } from '../../../client/tasks/messages.ts';
import { shortDuration } from '../../../std/duration.ts';
import type { BrokerView, DescribeClusterResponse } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { Broker } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { StoreLoss } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { count, percent, rate, time } from '../../output/format.ts';
import type { Column, Output } from '../../output/output.ts';
import { numberColumn } from '../../output/output.ts';

const LOST_COLUMNS: readonly Column<{ id: string; lastHeartbeatAt?: string }>[] = [
  { head: 'LOST BROKER', value: ({ id }) => id },
  { head: 'LAST HEARTBEAT', value: ({ lastHeartbeatAt }) => lastHeartbeatAt ?? 'unknown' },
];

const PROBLEM_COLUMNS: readonly Column<{ server: string; problem: string; seenBy: string[] }>[] = [
  { head: 'NATS SERVER', value: ({ server }) => server },
  { head: 'PROBLEM', value: ({ problem }) => problem },
  { head: 'SEEN BY', value: ({ seenBy }) => seenBy.join(', ') },
];

/** `agenthub cluster describe` */
export function addClusterDescribe(cluster: Command, cli: Cli): void {
  const command = cluster
    .command('describe', { isDefault: true })
    .description('Show the brokers and their pools, and how tasks are stored')
    .examples(['agenthub cluster', 'the same as agenthub cluster describe'])
    .action(async () => {
      using broker = cli.caller(command);
      broker.acceptAnyVersion();
      const cluster = await broker.call(Broker.method.describeCluster, {});
      const output = cli.output(command);
      const { log, shards, featureLevel, heldLevel } = cluster;
      const brokers = cluster.brokers.map(brokerView);
      const durability = durabilityName(cluster.durability);
      const levels = { ...(featureLevel > 0 && { featureLevel }), ...(heldLevel > 0 && { heldLevel }) };
      const loss = cluster.loss && lossView(cluster.loss);
      const lostBrokers = cluster.lostBrokers.map(({ id, lastHeartbeatAtMs }) => ({
        id,
        ...(lastHeartbeatAtMs > 0n && { lastHeartbeatAt: time(Number(lastHeartbeatAtMs)) }),
      }));
      if (output.json)
        return output.document({
          log,
          durability,
          shards,
          ...levels,
          ...(loss && { loss }),
          broker: cluster.broker,
          brokers,
          ...(lostBrokers.length > 0 && { lostBrokers }),
        });
      const now = cli.clock.now();
      const cutOff = brokers.some((one) => one.id === cluster.broker && one.cutOff);
      const stalled = brokers.reduce((sum, { stalledShards = 0 }) => sum + stalledShards, 0);
      const nats = cutOff
        ? 'unreachable from the queried broker, or without a quorum: no tasks are accepted'
        : stalled > 0
          ? `not responding for ${stalled} of ${shards} shards: they accept no tasks`
          : '';
      output.item(
        {},
        {
          log,
          durability,
          shards,
          'queried broker': cluster.broker,
          'feature level': levelText(cluster),
          nats,
          'data lost': loss
            ? `${loss.kind}: ${loss.message}; restore a backup if you have one, and end this report with nats.acceptLoss: ${loss.id}`
            : '',
        },
      );
      output.line('');
      output.list(brokers, brokerColumns(now), 'No brokers.');
      listIfAny(output, lostBrokers, LOST_COLUMNS);
      listIfAny(output, natsProblemsOf(cluster.brokers), PROBLEM_COLUMNS);
    });
}

function listIfAny<Row extends object>(
  output: Output,
  rows: readonly Row[],
  columns: readonly Column<Row>[],
): void {
  if (rows.length === 0) return;
  output.line('');
  output.list(rows, columns, '');
}

/** Each problem of a server once, with the brokers that see it. */
function natsProblemsOf(brokers: readonly BrokerView[]) {
  const reports = brokers.flatMap(({ id, natsProblems }) => natsProblems.map((one) => ({ ...one, id })));
  return Array.from(
    Map.groupBy(reports, ({ server, problem }) => `${problem} ${server}`).values(),
    (same) => ({
      server: same[0]!.server,
      problem: same[0]!.problem,
      seenBy: same.map(({ id }) => id),
    }),
  );
}

function lossView({ id, kind, message, noticedAtMs }: StoreLoss) {
  return { id, kind, message, noticedAt: time(Number(noticedAtMs)) };
}

function levelText({ featureLevel, heldLevel }: DescribeClusterResponse): string {
  if (featureLevel === 0) return '';
  if (heldLevel === 0 || heldLevel > featureLevel) return `${featureLevel}`;
  if (heldLevel === featureLevel) return `${featureLevel}, held by cluster.featureLevel`;
  return `${featureLevel}, which cluster.featureLevel (${heldLevel}) can't lower`;
}

/** A broker as JSON. */
export type BrokerRow = ReturnType<typeof brokerView>;

/** Columns of the table of brokers. */
export function brokerColumns(now: number): readonly Column<BrokerRow>[] {
  return [
    { head: 'BROKER', value: ({ id }) => id },
    { head: 'POOL', value: ({ pool }) => pool },
    { head: 'ADDRESS', value: ({ address }) => address },
    { head: 'VERSION', value: ({ version }) => version },
    numberColumn('SHARDS', ({ shards }) => shards ?? ''),
    reportedColumn('SESSIONS', ({ sessions }) => sessions, count),
    reportedColumn('AGENTS', ({ agents }) => agents, count),
    reportedColumn('TASKS/S', ({ tasksPerSecond }) => tasksPerSecond, rate),
    reportedColumn('LOAD', ({ load }) => load, percent),
    {
      head: 'STATE',
      value: ({ cutOff, draining, stalledShards }) =>
        cutOff ? 'cut off' : stalledShards ? 'log stalled' : draining ? 'draining' : 'serving',
    },
    reportedColumn(
      'UP',
      ({ startedAt }) => (startedAt === undefined ? undefined : now - Date.parse(startedAt)),
      shortDuration,
    ),
  ];
}

/** A column that is empty for a broker that does not report the value. */
function reportedColumn(
  head: string,
  value: (row: BrokerRow) => number | undefined,
  show: (value: number) => string,
): Column<BrokerRow> {
  return numberColumn(head, (row) => {
    const known = value(row);
    return known === undefined ? '' : show(known);
  });
}

/** A broker as JSON. Within a namespace, its load and start time are not visible. */
export function brokerView(view: BrokerView) {
  const { id, pool, address, version, level, shards, sessions, agents, tasksPerSecond, load } = view;
  const { draining, cutOff, stalledShards, startedAtMs } = view;
  const startedAt = time(Number(startedAtMs));
  const natsProblems = view.natsProblems.map(({ server, problem }) => ({ server, problem }));
  return {
    id,
    pool,
    address,
    version,
    level,
    ...(startedAtMs > 0n && { shards, stalledShards, sessions, agents, tasksPerSecond, load, startedAt }),
    draining,
    cutOff,
    ...(natsProblems.length > 0 && { natsProblems }),
  };
}
