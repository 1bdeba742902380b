import type { Figures } from './samples.ts';
import type { Setup } from './testbed.ts';
import type { SHAPE } from './workloads.ts';

/** The CPU limit of a broker, in cores. Four such brokers leave enough of two cores to NATS and the clients. */
export const LIMIT = 0.125;

/** The size of the largest cluster. */
export const LARGEST = 4;

/** The requests in flight that saturate a broker. */
export const REQUESTS_PER_BROKER = 128;

/** The highest median delay of a token with which a cluster keeps up with its chats. */
export const MAX_DELAY_MS = 250;

/** The chats of the broker with a whole core. They are not searched, because the clients would fill the machine first. */
export const WHOLE_CORE_CHATS = 300;

/** The figures of a cluster: one run for each round. */
export interface Row extends Setup {
  readonly runs: readonly Figures[];
}

/** The `raw` field of the JSON file. */
export interface ScaleOutData {
  readonly shape: typeof SHAPE;
  readonly rows: readonly Row[];
}

/** The clusters that are measured. */
export const SETUPS: readonly Setup[] = [
  ...(['requests', 'turns'] as const).flatMap((workload): Setup[] => [
    ...comparedSetups(workload),
    { workload, brokers: LARGEST, replicas: 3, limit: LIMIT },
  ]),
  { workload: 'turns', brokers: 1, replicas: 1, limit: 1 },
  ...comparedSetups('keyed-turns'),
];

function comparedSetups(workload: Setup['workload']): Setup[] {
  return [1, 2, LARGEST].map((brokers) => ({ workload, brokers, replicas: 1, limit: LIMIT }));
}

/** The name of a row, which `--match` selects. */
export function nameOf({ workload, brokers, replicas, limit }: Setup): string {
  const size = `${workload} on ${brokers}`;
  if (replicas === 3) return `${size} with three replicas`;
  return limit === LIMIT ? size : `${size} with a whole core`;
}

/** The row of that name, if it was measured. */
export function findRow(rows: readonly Row[], name: string): Row | undefined {
  return rows.find((row) => nameOf(row) === name);
}

/** The throughput of a row relative to that of one broker in the same round, or nothing if that was not measured. */
export function speedups(rows: readonly Row[], { workload, runs }: Row): number[] {
  const single = findRow(rows, `${workload} on 1`);
  return single?.runs.map(({ perSecond }, round) => runs[round]!.perSecond / perSecond) ?? [];
}
