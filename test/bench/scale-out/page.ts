import type { Chart, Series } from '../../../src/cli/bench/svg.ts';
import { median, short, spread } from '../figures.ts';
import type { Report, Result, Table } from '../report.ts';
import { ANSWER_KB } from '../round-trips/templates.ts';
import { PERIOD_US } from './cpu-limits.ts';
import type { Row, RowKey, ScenarioKey } from './rows.ts';
import { findRow, GOALS, ratios, SCENARIOS } from './rows.ts';
import type { Figures } from './samples.ts';
import type { Phases } from './testbed.ts';
import type { WorkloadName } from './workloads.ts';
import { CLIENTS_PER_BROKER, SHAPE, usersPerBroker } from './workloads.ts';

/** The share of the machine that must stay idle, so that the limits decide the throughput, and not the machine. */
export const MIN_IDLE = 0.2;

/** The busiest broker of a saturated cluster uses at least this share of its limit. */
const SATURATED = 0.9;

/** How often and how long the rows are measured. Times are in milliseconds. */
export interface Method extends Phases {
  readonly rounds: number;
  /** The warm-up of the processes, before the first round. */
  readonly compileMs: number;
  /** Replaces `settleMs` in a cluster that must move shards to balance its load. */
  readonly rebalanceMs: number;
}

/** The `raw` field of the JSON file. */
export interface ScaleOutData {
  readonly shape: typeof SHAPE;
  readonly rows: readonly Row[];
}

/** The lines of the chart: each scenario, and the scenario of its single broker. */
const LINES: readonly (readonly [ScenarioKey, ScenarioKey])[] = [
  ['requests', 'requests'],
  ['ingress', 'requests'],
  ['several', 'several'],
  ['streams', 'streams'],
  ['turns', 'turns'],
];

/** The report of a run. `limit` is the common CPU limit of the brokers, in cores. */
export function reportOf(measured: readonly Row[], method: Method, limit: number): Report {
  const keys = Object.keys(SCENARIOS);
  const rows = measured.toSorted(
    (a, b) => keys.indexOf(a.scenario) - keys.indexOf(b.scenario) || a.brokers - b.brokers,
  );
  const limited = rows.filter((row) => row.limit === limit);
  return {
    text: methodText(method, limit),
    results: [
      ...goalResults(rows),
      ...natsResults(rows),
      ...idleResults(limited),
      ...unsaturatedResults(limited),
    ],
    tables: [throughputTable(rows), costTable(rows), ...warningTables(rows)],
    charts: [chartOf(rows)],
    raw: { shape: SHAPE, rows } satisfies ScaleOutData,
  };
}

function methodText({ rounds, warmMs, settleMs, rebalanceMs, measureMs }: Method, limit: number): string {
  const users = (name: WorkloadName): string => {
    const [single, cluster] = [1, 2].map((brokers) => usersPerBroker(name, brokers, limit));
    return `${cluster} are in flight per broker${single === cluster ? '' : `, and ${single} on a single broker`}.`;
  };
  return `
A cgroup limits each broker to ${limit} cores, in periods of ${PERIOD_US / 1000} ms, so that one machine can stand in for a cluster. A trial run chooses
the limit so that ${percent(MIN_IDLE)} % of the machine stay idle. NATS and the clients have no limit. Brokers have their default settings, and write
their history to JetStream (file storage, \`sync_interval: 1s\`). No indexer runs, and there is no TLS and no network delay.

- **Requests**: a prompt of ${SHAPE.promptKb} KB, and an answer of ${ANSWER_KB} KB. ${users('requests')}
- **Streams**: a request whose handler emits ${SHAPE.chunks} chunks of ${SHAPE.chunkBytes} bytes, ${SHAPE.chunkIntervalMs} ms apart, which the requester reads. ${users('streams')}
- **Agent turns**: a stream whose handler runs a step, then ${SHAPE.subtasks} concurrent sub-tasks of a second capability (${SHAPE.toolCallKb} KB, answers of ${ANSWER_KB} KB),
  and then a step that emits the chunks. ${users('turns')}

For each broker, ${CLIENTS_PER_BROKER.webServers} web servers and ${CLIENTS_PER_BROKER.workers} workers connect with the TypeScript SDK, evenly over the brokers. All web servers share one
agent name. Every result and all output is checked. Clusters have \`spread: auto\`, except with **four capabilities**. A single broker
never has partitions. **Not redirected**: the brokers advertise no address, so clients stay where they are, as behind an Ingress.
**A whole core**: the limit is one core.

Each run starts a new cluster in processes that are already warm. The load runs for ${warmMs / 1000} s without the limit, settles for ${settleMs / 1000} s
with it (${rebalanceMs / 1000} s in a cluster with four capabilities), and is measured for ${measureMs / 1000} s. ${
    rounds === 1
      ? 'Each row ran once.'
      : `Figures are medians of ${rounds} rounds, with their ranges. A round
runs every row once, and ratios compare runs of the same round.`
  } The brokers are saturated, so durations are mostly time in queues.
The **fixed loop** does the same work in every run, so its CPU time shows how the speed of the machine varies. No figure is corrected by it.
Runs also differ in which shards and sessions share a broker, because that depends on the order in which the brokers join.
\`node test/bench/scale-out/main.ts --help\` measures any single row.
`;
}

function goalResults(rows: readonly Row[]): Result[] {
  return GOALS.flatMap(({ name, of, against, atLeast }) => {
    const all = ratios(rows, of, against);
    if (all.length === 0) return [];
    return {
      name,
      value: `${timesWithRange(all)}; goal ≥ ${atLeast}: ${median(all) >= atLeast ? 'met' : 'missed'}`,
    };
  });
}

function natsResults(rows: readonly Row[]): Result[] {
  const pairs: readonly (readonly [string, RowKey, RowKey])[] = [
    ['request', ['requests', 4], ['replicatedRequests', 4]],
    ['agent turn', ['turns', 4], ['replicatedTurns', 4]],
  ];
  return pairs.flatMap(([operation, ...keys]) => {
    const [one, three] = keys.map((key) => findRow(rows, key));
    if (one === undefined || three === undefined) return [];
    const us = (row: Row): string => short(median(valuesOf(row, 'natsUs')));
    return {
      name: `CPU time of NATS per ${operation}, four brokers`,
      value: `${us(one)} µs with one replica, ${us(three)} µs with three`,
    };
  });
}

function idleResults(rows: readonly Row[]): Result[] {
  if (rows.length === 0) return [];
  const idle = Math.min(...rows.map((row) => median(valuesOf(row, 'idle'))));
  const warning =
    idle < MIN_IDLE ? `; below ${percent(MIN_IDLE)} %, so the machine may have limited the throughput` : '';
  return [{ name: 'Idle share of the machine in the busiest row', value: `${percent(idle)} %${warning}` }];
}

/** An unsaturated row understates its cluster, and so improves the ratios against it. */
function unsaturatedResults(rows: readonly Row[]): Result[] {
  const unsaturated = rows.filter(
    ({ runs }) => median(runs.map(({ busy }) => Math.max(...busy))) < SATURATED,
  );
  if (unsaturated.length === 0) return [];
  const value = unsaturated.map((row) => labelOf(row).join(' on ')).join('; ');
  return [{ name: `Rows in which no broker was ${percent(SATURATED)} % busy`, value }];
}

function throughputTable(rows: readonly Row[]): Table {
  return {
    title: 'Throughput',
    columns: [
      'load',
      'brokers',
      'per second',
      'against one broker',
      'duration, ms',
      'brokers busy in the median run, %',
      'machine idle, %',
    ],
    rows: rows.map((row) => {
      const rates = valuesOf(row, 'perSecond');
      const { busy } = row.runs[rates.indexOf(median(rates))]!;
      const speedups = row.brokers === 1 ? [] : speedupsOf(rows, row);
      return [
        ...labelOf(row),
        withRange(rates),
        speedups.length === 0 ? '–' : timesWithRange(speedups),
        short(median(valuesOf(row, 'latencyMs'))),
        busy.map(percent).join(', '),
        `${percent(median(valuesOf(row, 'idle')))}`,
      ];
    }),
  };
}

function costTable(rows: readonly Row[]): Table {
  return {
    title: 'CPU time per operation',
    columns: [
      'load',
      'brokers',
      'all brokers, µs',
      'all NATS servers, µs',
      'all clients, µs',
      'fixed loop, µs',
    ],
    rows: rows.map((row) => [
      ...labelOf(row),
      ...(['brokersUs', 'natsUs', 'clientsUs', 'probeUs'] as const).map((figure) =>
        withRange(valuesOf(row, figure)),
      ),
    ]),
  };
}

function warningTables(rows: readonly Row[]): Table[] {
  const warned = rows.flatMap((row) =>
    [...new Set(row.runs.flatMap(({ warnings }) => warnings))].map((warning) => [...labelOf(row), warning]),
  );
  return warned.length === 0
    ? []
    : [{ title: 'Warnings of the brokers', columns: ['load', 'brokers', 'warning'], rows: warned }];
}

function chartOf(rows: readonly Row[]): Chart {
  const series = LINES.map(([scenario]): Series => {
    const clusters = rows.filter((row) => row.scenario === scenario && row.brokers > 1);
    const points = clusters.map((row) => [row.brokers, median(speedupsOf(rows, row))] as const);
    return {
      name: SCENARIOS[scenario].name,
      points: [[1, 1], ...points.filter(([, y]) => !Number.isNaN(y))],
    };
  }).filter(({ points }) => points.length > 1);
  const largest = Math.max(1, ...series.flatMap(({ points }) => points.map(([brokers]) => brokers)));
  return {
    title: 'Throughput by number of brokers',
    x: 'brokers',
    y: 'relative to one broker',
    series: [...series, { name: 'linear', points: [1, largest].map((brokers) => [brokers, brokers]) }],
  };
}

/** The throughput of a row relative to one broker, in each round. */
function speedupsOf(rows: readonly Row[], { scenario, brokers }: Row): number[] {
  const [, base] = LINES.find(([line]) => line === scenario) ?? [];
  return base === undefined ? [] : ratios(rows, [scenario, brokers], [base, 1]);
}

function labelOf({ scenario, brokers }: Row): string[] {
  return [SCENARIOS[scenario].name, `${brokers}`];
}

type NumericFigure = { [Name in keyof Figures]: Figures[Name] extends number ? Name : never }[keyof Figures];

function valuesOf({ runs }: Row, figure: NumericFigure): number[] {
  return runs.map((run) => run[figure]);
}

function withRange(values: readonly number[]): string {
  return `${short(median(values))}${values.length > 1 ? ` (${spread(values)})` : ''}`;
}

function timesWithRange(values: readonly number[]): string {
  return `${median(values).toFixed(2)} ×${values.length > 1 ? ` (${spread(values)})` : ''}`;
}

function percent(share: number): number {
  return Math.round(share * 100);
}
