import type { Capacity } from '../../../src/wire/documents/capacity.ts';

/** Requests per second, and the cores that they take beyond the base usage. Batches grow with the load. */
const CURVE = [
  [0, 0],
  [13, 0.05],
  [100, 0.35],
  [500, 0.68],
  [2000, 0.95],
] as const;
const CONNECTION_CORES = 42e-6;
const CONNECTION_BYTES = 58 * 2 ** 10;
/** The `work` of a request that shares no record with another. */
const REQUEST_WORK = 140;

/** What a broker uses without load. */
export interface BaseUsage {
  readonly cores: number;
  readonly bytes: number;
}

/** The load of one broker. Each agent has its own connection. */
export interface ModelLoad {
  readonly requestsPerSecond: number;
  readonly agents: number;
  readonly shards: readonly number[];
}

/** The cores that a broker needs for its requests, beyond its base usage. */
export function requestCores(perSecond: number): number {
  const next = CURVE.findIndex(([rate]) => rate > perSecond);
  if (next < 0) return CURVE.at(-1)![1];
  const [[fromRate, from], [toRate, to]] = [CURVE[next - 1]!, CURVE[next]!];
  return from + ((to - from) * (perSecond - fromRate)) / (toRate - fromRate);
}

/** The figures that a broker reports under that load. */
export function modelReport(
  base: BaseUsage,
  { requestsPerSecond, agents, shards }: ModelLoad,
): Partial<Capacity> & Pick<Capacity, 'cpu'> {
  const each = requestsPerSecond / shards.length;
  return {
    cpu: base.cores + agents * CONNECTION_CORES + requestCores(requestsPerSecond),
    memory: base.bytes + agents * CONNECTION_BYTES,
    activeAgents: agents,
    openConnections: agents,
    shards: shards.map((shard) => ({
      shard,
      queued: 0,
      bytes: 0,
      tasksPerSecond: 2 * each,
      work: { perSecond: each * REQUEST_WORK },
    })),
  };
}
