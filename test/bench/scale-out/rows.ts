import type { Figures } from './samples.ts';
import type { Setup } from './testbed.ts';

/** A load, and the sizes of the clusters on which it is measured. */
export interface Scenario extends Omit<Setup, 'brokers' | 'limit'> {
  readonly name: string;
  readonly sizes: readonly number[];
  /** The sizes of a quick run. */
  readonly quickSizes: readonly number[];
  /** The CPU limit of a broker in cores, if it is not the common one. */
  readonly limit?: number;
}

/** The figures of a scenario on a cluster of one size: one run for each round. */
export interface Row {
  readonly scenario: ScenarioKey;
  readonly brokers: number;
  /** The CPU limit of each broker, in cores. */
  readonly limit: number;
  readonly runs: readonly Figures[];
}

const PARTITIONED = { capabilities: 1, spread: 'auto', redirects: true, replicas: 1 } as const;
const REQUESTS = { ...PARTITIONED, workload: 'requests' } as const;
const TURNS = { ...PARTITIONED, workload: 'turns' } as const;

/** The scenarios, in an order in which the runs of each ratio are close in time. */
export const SCENARIOS = {
  several: {
    ...REQUESTS,
    name: 'requests, four capabilities',
    capabilities: 4,
    spread: undefined,
    sizes: [2, 1, 4],
    quickSizes: [1, 4],
  },
  ingress: { ...REQUESTS, name: 'requests, not redirected', redirects: false, sizes: [4], quickSizes: [4] },
  requests: { ...REQUESTS, name: 'requests, one capability', sizes: [1, 4, 2, 6], quickSizes: [1, 4] },
  replicatedRequests: {
    ...REQUESTS,
    name: 'requests, three replicas',
    replicas: 3,
    sizes: [4],
    quickSizes: [],
  },
  streams: { ...PARTITIONED, name: 'streams', workload: 'streams', sizes: [1, 4], quickSizes: [1] },
  turns: { ...TURNS, name: 'agent turns', sizes: [1, 2, 6, 4], quickSizes: [2, 6, 4] },
  replicatedTurns: {
    ...TURNS,
    name: 'agent turns, three replicas',
    replicas: 3,
    sizes: [4],
    quickSizes: [4],
  },
  wholeCore: { ...TURNS, name: 'agent turns, a whole core', limit: 1, sizes: [1], quickSizes: [1] },
} as const satisfies Record<string, Scenario>;

export type ScenarioKey = keyof typeof SCENARIOS;

/** Names a {@link Row}. */
export type RowKey = readonly [scenario: ScenarioKey, brokers: number];

/** The throughput of one row relative to that of another, and the ratio that it should reach. */
export interface Goal {
  readonly name: string;
  readonly of: RowKey;
  readonly against: RowKey;
  readonly atLeast: number;
}

export const GOALS: readonly Goal[] = [
  {
    name: 'Four brokers against one, four capabilities',
    of: ['several', 4],
    against: ['several', 1],
    atLeast: 3.2,
  },
  {
    name: 'Four brokers against one, one capability with `spread: auto`',
    of: ['requests', 4],
    against: ['requests', 1],
    atLeast: 3,
  },
  {
    name: 'Four brokers against one, one capability, clients not redirected',
    of: ['ingress', 4],
    against: ['requests', 1],
    atLeast: 2.4,
  },
  { name: 'Six brokers against two, agent turns', of: ['turns', 6], against: ['turns', 2], atLeast: 2.5 },
];

/** The row with that key, if it was measured. */
export function findRow(rows: readonly Row[], [scenario, brokers]: RowKey): Row | undefined {
  return rows.find((row) => row.scenario === scenario && row.brokers === brokers);
}

/** The ratio of two rows' throughputs in each round, or none if one of them was not measured. */
export function ratios(rows: readonly Row[], of: RowKey, against: RowKey): number[] {
  const [row, base] = [findRow(rows, of), findRow(rows, against)];
  if (row === undefined || base === undefined) return [];
  return row.runs.map(({ perSecond }, round) => perSecond / base.runs[round]!.perSecond);
}
