import type { Chart, Series } from '../../../src/cli/bench/svg.ts';
import { median, ranged } from '../figures.ts';
import type { Report, Result, Table } from '../report.ts';
import { ANSWER_KB } from '../round-trips/templates.ts';
import type { Phases } from '../streams/loads.ts';
import { PERIOD_US } from './cpu-limits.ts';
import type { Row, ScaleOutData } from './rows.ts';
import {
  LARGEST,
  LIMIT,
  MAX_DELAY_MS,
  nameOf,
  REQUESTS_PER_BROKER,
  speedups,
  WHOLE_CORE_CHATS,
} from './rows.ts';
import type { Figures } from './samples.ts';
import type { WorkloadName } from './workloads.ts';
import { CLIENTS_PER_BROKER, SHAPE } from './workloads.ts';

/** The share of the machine that must stay idle, so that the limits decide the throughput, and not the machine. */
const MIN_IDLE = 0.2;

/** The busiest broker of a saturated cluster uses at least this share of its limit. */
const SATURATED = 0.85;

const TITLES: Readonly<Record<WorkloadName, string>> = {
  turns: 'Agent turns',
  'keyed-turns': 'Turns with a serial key',
  requests: 'Requests',
};

/** How long the rows are measured. */
export interface Method {
  readonly quick: boolean;
  /** The warm-up of the processes with each workload, before the first round. */
  readonly compileMs: Readonly<Record<WorkloadName, number>>;
  readonly phases: Phases;
  /** How long the most chats that a search has found are measured. */
  readonly confirmMs: number;
  /** The steps in which the search for the most chats doubles their number. */
  readonly perDoubling: number;
}

/** The report of a run. */
export function reportOf(rows: readonly Row[], method: Method): Report {
  const compared = rows.filter(({ replicas, limit }) => replicas === 1 && limit === LIMIT);
  const tables = [
    throughputTable(compared, 'turns', ['chats', 'turns/s', 'delay of a token']),
    throughputTable(compared, 'keyed-turns', ['chats', 'turns/s', 'delay of a token']),
    throughputTable(compared, 'requests', ['in flight', 'requests/s', 'duration']),
    costTable(rows),
    warningTable(rows),
  ];
  return {
    text: methodText(method),
    results: [...doubts(compared), ...overloads(rows)],
    tables: tables.filter((table) => table.rows.length > 0),
    charts: [chartOf(compared)],
    raw: { shape: SHAPE, rows } satisfies ScaleOutData,
  };
}

function methodText({ quick, phases, confirmMs, perDoubling }: Method): string {
  return `
One machine stands in for a cluster: a cgroup limits each broker to ${LIMIT} cores, in periods of ${PERIOD_US / 1000} ms. NATS and the clients have no
limit. Brokers have their default settings, and write their history to JetStream (file storage, \`sync_interval: always\`). Clusters have
[\`spread: auto\`](../reference/placement.md#partitions). A single broker has no partitions, because they would only slow it down.

- An **agent turn** has a prompt of ${SHAPE.promptKb} KB. Its handler runs a step, then ${SHAPE.subtasks} concurrent sub-tasks of a second capability, and then a step
  that emits ${SHAPE.tokens} tokens, each as one chunk, ${SHAPE.gapMs} ms apart on average. A chat reads the tokens, and then begins its next turn. A row has the
  most chats with which the median delay of a token is at most ${MAX_DELAY_MS} ms, searched in steps of ${percent(2 ** (1 / perDoubling) - 1)} %.
  That delay excludes the time before the first token: a whole turn takes _chats_ divided by _turns/s_.
- A turn **with a serial key** is the same work, with one key for each chat, as a [chat route](../guides/chat.md) sets it. The key selects a
  partition on any broker, so the tokens often pass through two brokers. A turn without a key stays on the broker of its web server.
- A **request** has a prompt of ${SHAPE.promptKb} KB and an answer of ${ANSWER_KB} KB. ${REQUESTS_PER_BROKER} are in flight for each broker, which saturates it.
- The rows with **three replicas** repeat the load of ${LARGEST} brokers, to measure the CPU time of three NATS servers.
- The broker with **a whole core** serves ${WHOLE_CORE_CHATS} chats, to measure the CPU time of a turn without the small limit.

For each broker, ${CLIENTS_PER_BROKER.webServers} web servers and ${CLIENTS_PER_BROKER.workers} workers connect with the TypeScript SDK, each on its own connection. Every result and every token is checked.
Each run forms a new cluster in processes that are already warm. A load runs for ${phases.rampMs / 1000} s without the limit and ${phases.warmMs / 1000} s with it, and is then
measured for ${phases.measureMs / 1000} s. The most chats that a search finds are then measured for ${confirmMs / 1000} s, and lowered until they pass.
${quick ? '**This is a quick run, with one short round.**' : 'Figures are medians of three rounds, with their ranges. Ratios compare runs of the same round.'}

A small machine limits what these figures show:

- **Read the ratios, not the rates.** A broker with a fraction of a core has the same timers and heartbeats as one with a whole core, and each of its
  commits takes longer. So its delays are longer, and its commits hold fewer chats and more tokens of each.
- **The brokers are not independent.** They share cores, caches and one disk with NATS and the clients. The work in a second of CPU time
  varies with the load of the machine, so a ratio can exceed the number of brokers.
- **Serial keys cost most with few chats.** The keys use all partitions, and each partition has its own log. So a commit holds the
  tokens of only one or two chats here, while a single broker commits many at once. A longer commit window and strictly local workers
  each change the cost by less than 5 %.
- **Three replicas can fill the machine**, so their throughput is not compared.
- **Not measured:** more than ${LARGEST} brokers, a network, TLS, the indexer, and clients behind an Ingress, whose tasks are relayed more often.

[Scalability](../reference/scale.md) sizes a cluster from these figures. \`node test/bench/scale-out/main.ts --help\` measures a single cluster.
`;
}

/** Names the rows whose throughput was not decided by the limit of their brokers, which distorts the ratios. */
function doubts(rows: readonly Row[]): Result[] {
  return [
    ...rowsWith(
      rows,
      `Rows that the machine may have limited: less than ${percent(MIN_IDLE)} % of it was idle`,
      ({ runs }) => median(runs.map(({ idle }) => idle)) < MIN_IDLE,
    ),
    ...rowsWith(
      rows,
      `Rows in which no broker was ${percent(SATURATED)} % busy`,
      ({ runs }) => median(runs.map(busiest)) < SATURATED,
    ),
  ];
}

/** An overloaded broker commits larger batches, which understates the CPU time of a turn. */
function overloads(rows: readonly Row[]): Result[] {
  return rowsWith(
    rows,
    `Rows whose tokens were more than ${MAX_DELAY_MS} ms late`,
    ({ workload, runs }) => workload !== 'requests' && median(runs.map(({ p50 }) => p50)) > MAX_DELAY_MS,
  );
}

function rowsWith(rows: readonly Row[], name: string, isNamed: (row: Row) => boolean): Result[] {
  const value = rows.filter(isNamed).map(nameOf).join('; ');
  return value === '' ? [] : [{ name, value }];
}

function throughputTable(
  rows: readonly Row[],
  workload: WorkloadName,
  [users, rate, delay]: readonly [string, string, string],
): Table {
  return {
    title: TITLES[workload],
    columns: [
      'brokers',
      users,
      rate,
      '× one broker',
      `${delay}, p50, ms`,
      'p99, ms',
      'busiest broker, %',
      'machine idle, %',
    ],
    rows: rows
      .filter((row) => row.workload === workload)
      .map((row) => [
        `${row.brokers}`,
        cell(row, 'users'),
        cell(row, 'perSecond'),
        ranged(row.brokers === 1 ? [] : speedups(rows, row)),
        cell(row, 'p50'),
        cell(row, 'p99'),
        `${percent(median(row.runs.map(busiest)))}`,
        `${percent(median(row.runs.map(({ idle }) => idle)))}`,
      ]),
  };
}

function costTable(rows: readonly Row[]): Table {
  return {
    title: 'CPU time per request or turn',
    columns: ['load and brokers', 'all brokers, µs', 'all NATS servers, µs', 'all clients, µs'],
    rows: rows.map((row) => [
      nameOf(row),
      cell(row, 'brokersUs'),
      cell(row, 'natsUs'),
      cell(row, 'clientsUs'),
    ]),
  };
}

function warningTable(rows: readonly Row[]): Table {
  return {
    title: 'Warnings of the brokers',
    columns: ['load and brokers', 'warning'],
    rows: rows.flatMap((row) =>
      [...new Set(row.runs.flatMap(({ warnings }) => warnings))].map((warning) => [nameOf(row), warning]),
    ),
  };
}

function chartOf(rows: readonly Row[]): Chart {
  const series = Object.entries(TITLES).map(([workload, title]): Series => ({
    name: title.toLowerCase(),
    points: rows
      .filter((row) => row.workload === workload && speedups(rows, row).length > 0)
      .map((row) => [row.brokers, median(speedups(rows, row))]),
  }));
  return {
    title: 'Throughput by number of brokers',
    x: 'brokers',
    y: 'relative to one broker',
    series: [
      ...series.filter(({ points }) => points.length > 1),
      { name: 'linear', points: [1, LARGEST].map((brokers) => [brokers, brokers]) },
    ],
  };
}

function cell({ runs }: Row, figure: Exclude<keyof Figures, 'busy' | 'warnings'>): string {
  return ranged(runs.map((run) => run[figure]));
}

function busiest({ busy }: Figures): number {
  return Math.max(...busy);
}

function percent(share: number): number {
  return Math.round(share * 100);
}
