import type { Capacity } from '../../../src/wire/documents/capacity.ts';

/** A shard in a capacity report. */
export type ShardReport = Capacity['shards'][number];

/** A pod, or one of its processes. */
type Process = Pick<Capacity, 'cpu' | 'shards'>;

/** A measure of a shard's load. CPU time beyond its bounds is for sessions, queries and relaying. */
interface Measure {
  readonly of: (report: ShardReport) => number;
  /** The most that one unit can cost, in CPU seconds. */
  readonly maxCost: number;
  /** The most that one unit can cost, as a multiple of the pool's average. */
  readonly maxRelativeCost: number;
}

/** Work is estimated for full batches. An estimated microsecond takes up to 50 when each record has only one token. */
const WORK: Measure = { of: ({ work }) => work?.perSecond ?? 0, maxCost: 100e-6, maxRelativeCost: 2 };
/** Brokers up to release 0.4.0 report no work. */
const TASKS: Measure = { of: ({ tasksPerSecond }) => tasksPerSecond, maxCost: 0.05, maxRelativeCost: 1 };

/**
 * The CPU cores that each shard uses: the usage of its process, divided among that process's shards by their work.
 *
 * A broker with one quiet shard may be busy because its sessions use the shards of other brokers. That shard must not
 * look hot, so the cost of its work is bounded.
 */
export function cpuOfShards(documents: readonly Capacity[]): ReadonlyMap<ShardReport, number> {
  const measured = documents.filter(({ shards }) => shards.every(({ work }) => work !== undefined));
  // An estimate from work replaces the one from tasks.
  return new Map([...divideCpu(documents, TASKS), ...divideCpu(measured.flatMap(processesOf), WORK)]);
}

function processesOf({ cpu, shards }: Capacity): Process[] {
  const byWorker = Map.groupBy(shards, ({ worker }) => worker);
  return [...byWorker.values()].map((own) => ({ cpu: own[0]!.workerCpu ?? cpu, shards: own }));
}

function divideCpu(processes: readonly Process[], measure: Measure): (readonly [ShardReport, number])[] {
  const maxCost = Math.min(measure.maxCost, measure.maxRelativeCost * costOf(processes, measure));
  return processes.flatMap((each) => {
    const cost = Math.min(maxCost, costOf([each], measure));
    return each.shards.map((report) => [report, measure.of(report) * cost] as const);
  });
}

/** The CPU seconds of these processes for each unit of load in their shards. */
function costOf(processes: readonly Process[], { of }: Measure): number {
  const cpu = processes.reduce((sum, each) => sum + each.cpu, 0);
  const load = processes.flatMap(({ shards }) => shards).reduce((sum, report) => sum + of(report), 0);
  return load === 0 ? 0 : cpu / load;
}
