import { median, ranged, short } from '../figures.ts';
import type { Result, Table } from '../report.ts';
import type { Runs } from '../rounds.ts';
import { tableOf } from '../rounds.ts';
import type { Figures } from './agents.ts';
import type { Run } from './contenders.ts';
import {
  AGENTHUB,
  BARE,
  JETSTREAM,
  REDIS,
  REPLICATED,
  REPLICATED_AGENTHUB,
  UNFLUSHED_JETSTREAM,
} from './contenders.ts';
import type { Point } from './curve.ts';
import type { LoadName } from './loads.ts';
import { LIGHT_RATE, SLOW, STEADY_RATE } from './loads.ts';

/** A rate above this share of its bound, or below this share of the offered rate, is reported. */
const NEAR = 0.9;

/** With less idle time than this, the servers and the agents compete for the cores. */
const IDLE_PERCENT = 5;

const RATE = { 'requests/s': ({ perSecond }: Figures): number => perSecond };
const COMMON: Readonly<Record<string, (figures: Figures) => number | undefined>> = {
  'p50, ms': ({ p50Ms }) => p50Ms,
  'p99, ms': ({ p99Ms }) => p99Ms,
  'server cores': ({ cores }) => cores,
  'server CPU, µs/request': ({ cpuUs }) => cpuUs,
  'server RSS, MiB': ({ rssMib }) => rssMib,
  'cores of the agents': ({ agentsCores }) => agentsCores,
};
const TITLES: Readonly<Record<LoadName, string>> = {
  saturation: 'Saturation',
  light: `${LIGHT_RATE} requests a second`,
  steady: `${STEADY_RATE} requests a second`,
  slow: 'Handlers that take a second',
};

const RATIO_COLUMNS = ["AgentHub's figure", 'divided by that of', 'ratio'];

/** The `raw` field of the JSON file. */
export interface ManyAgentsData {
  readonly agents: number;
  readonly runs: Runs<Run>;
  readonly curve: readonly Point[];
}

/** The tables that have rows. */
export function tablesOf({ runs, curve }: ManyAgentsData): Table[] {
  const loads = (Object.keys(TITLES) as LoadName[]).map((load) =>
    tableOf(TITLES[load], figuresOf(runs, load), { ...RATE, ...COMMON }),
  );
  return [...loads, ratioTable(runs), replicatedRatioTable(runs), curveTable(curve)].filter(
    ({ rows }) => rows.length > 0,
  );
}

/** Names the rows whose figures don't mean what their table says. */
export function doubtsOf({ agents, runs }: ManyAgentsData): Result[] {
  const rowsWith = (
    name: string,
    load: LoadName,
    figure: 'perSecond' | 'idle',
    isNamed: (value: number) => boolean,
  ): Result[] => {
    const value = Object.entries(figuresOf(runs, load))
      .filter(([, own]) => isNamed(median(own.map((run) => run[figure]))))
      .map(([row]) => row)
      .join('; ');
    return value === '' ? [] : [{ name, value }];
  };
  const bound = (agents * SLOW.inFlightPerAgent * 1000) / SLOW.workMs;
  return [
    ...rowsWith(
      `Rows at saturation that the agents' CPU usage has limited too (under ${IDLE_PERCENT} % of the machine was idle)`,
      'saturation',
      'idle',
      (idle) => idle < IDLE_PERCENT / 100,
    ),
    ...rowsWith(
      `Rows that did not keep up with ${TITLES.steady}`,
      'steady',
      'perSecond',
      (rate) => rate < NEAR * STEADY_RATE,
    ),
    ...rowsWith(
      'Rows with slow handlers that the requests in flight have limited',
      'slow',
      'perSecond',
      (rate) => rate > NEAR * bound,
    ),
  ];
}

/** The rows that have this load. */
function figuresOf(runs: Runs<Run>, load: LoadName): Runs<Figures> {
  const rows = Object.entries(runs).map(
    ([name, own]) => [name, own.flatMap((run) => run[load] ?? [])] as const,
  );
  return Object.fromEntries(rows.filter(([, own]) => own.length > 0));
}

/** Returns a function for the table row that divides a figure of `row` by a peer's. There is no row if either lacks the load. */
function ratiosOf(runs: Runs<Run>, row: string) {
  return (
    name: string,
    load: LoadName,
    figure: 'cpuUs' | 'perSecond' | 'p50Ms' | 'p99Ms',
    peer: string,
  ): string[][] => {
    const { [row]: own, [peer]: other } = figuresOf(runs, load);
    if (own === undefined || other === undefined) return [];
    return [[name, peer, ranged(own.map((run, round) => run[figure]! / other[round]![figure]!))]];
  };
}

function ratioTable(runs: Runs<Run>): Table {
  const ratio = ratiosOf(runs, AGENTHUB);
  const rabbits = Object.keys(runs).filter(
    (name) => name.startsWith('RabbitMQ') && !name.includes(REPLICATED),
  );
  const queues = [REDIS, JETSTREAM, UNFLUSHED_JETSTREAM, ...rabbits];
  const flushing = [REDIS, JETSTREAM, ...rabbits.filter((name) => name.endsWith('stored answers'))];
  return {
    title: 'Ratios within each round',
    columns: RATIO_COLUMNS,
    rows: [
      ...ratio('CPU per request at saturation', 'saturation', 'cpuUs', BARE),
      ...ratio(`CPU per request at ${TITLES.steady}`, 'steady', 'cpuUs', BARE),
      ...queues.flatMap((peer) => ratio('requests/s at saturation', 'saturation', 'perSecond', peer)),
      ...queues.flatMap((peer) => ratio('requests/s with slow handlers', 'slow', 'perSecond', peer)),
      ...flushing.flatMap((peer) => ratio(`p99 at ${TITLES.steady}`, 'steady', 'p99Ms', peer)),
    ],
  };
}

function replicatedRatioTable(runs: Runs<Run>): Table {
  const ratio = ratiosOf(runs, REPLICATED_AGENTHUB);
  const peers = Object.keys(runs).filter((name) => name.includes(REPLICATED) && name !== REPLICATED_AGENTHUB);
  return {
    title: `Ratios with ${REPLICATED}`,
    columns: RATIO_COLUMNS,
    rows: [
      ...peers.flatMap((peer) => ratio('requests/s at saturation', 'saturation', 'perSecond', peer)),
      ...peers.flatMap((peer) => ratio('CPU per request at saturation', 'saturation', 'cpuUs', peer)),
      ...peers.flatMap((peer) => ratio(`p50 at ${TITLES.light}`, 'light', 'p50Ms', peer)),
      ...peers.flatMap((peer) => ratio(`p99 at ${TITLES.steady}`, 'steady', 'p99Ms', peer)),
    ],
  };
}

function curveTable(curve: readonly Point[]): Table {
  return {
    title: 'CPU and memory of a broker on NATS',
    columns: ['agents', 'requests/s, sent', 'answered', 'cores', 'RSS, MiB'],
    rows: curve.map(({ agents, offered, perSecond, cores, rssMib }) =>
      [agents, offered, perSecond, cores, rssMib].map((cell) =>
        typeof cell === 'number' ? short(cell) : cell,
      ),
    ),
  };
}
