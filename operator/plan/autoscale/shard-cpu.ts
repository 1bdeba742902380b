import type { Capacity } from '../../../src/wire/documents/capacity.ts';

/** A shard in a capacity report. */
export type ShardReport = Capacity['shards'][number];

/** A pod, or one of its processes. */
type Process = Pick<Capacity, 'cpu' | 'shards'>;

/**
 * The most that a unit of work can cost, in CPU seconds. Work is estimated for full batches, and an estimated microsecond
 * takes up to 50 when each record has only one token. CPU time beyond that is for sessions, queries and relaying.
 */
const MAX_COST = 100e-6;
/** The most that a unit of work can cost, as a multiple of the pool's average. */
const MAX_RELATIVE_COST = 2;

/**
 * The CPU cores that each shard uses: the usage of its process, divided among that process's shards by their work.
 *
 * A broker with one quiet shard may be busy because its sessions use the shards of other brokers. That shard must not
 * look hot, so the cost of its work is bounded.
 */
export function cpuOfShards(documents: readonly Capacity[]): ReadonlyMap<ShardReport, number> {
  const processes = documents.flatMap(processesOf);
  const maxCost = Math.min(MAX_COST, MAX_RELATIVE_COST * costOf(processes));
  return new Map(
    processes.flatMap((each) => {
      const cost = Math.min(maxCost, costOf([each]));
      return each.shards.map((report) => [report, workOf(report) * cost] as const);
    }),
  );
}

function processesOf({ cpu, shards }: Capacity): Process[] {
  const byWorker = Map.groupBy(shards, ({ worker }) => worker);
  return [...byWorker.values()].map((own) => ({ cpu: own[0]!.workerCpu ?? cpu, shards: own }));
}

/** The CPU seconds of these processes for each unit of work in their shards. */
function costOf(processes: readonly Process[]): number {
  const cpu = processes.reduce((sum, each) => sum + each.cpu, 0);
  const work = processes.flatMap(({ shards }) => shards).reduce((sum, report) => sum + workOf(report), 0);
  return work === 0 ? 0 : cpu / work;
}

function workOf({ work }: ShardReport): number {
  return work?.perSecond ?? 0;
}
