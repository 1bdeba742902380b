import { MAX_SPREAD } from '../../../src/core/placement/rules.ts';
import type { Capacity, LoadSources } from '../../../src/wire/documents/capacity.ts';
import type { ShardReport } from './shard-cpu.ts';
import { cpuOfShards } from './shard-cpu.ts';

/** The shards of a pool and their loads. All lists are by position in the pool. */
export interface ShardLoads {
  /** Undefined for a shard that no broker has reported. */
  readonly reports: readonly (ShardReport | undefined)[];
  /** The member that owns each shard; '' if unknown. */
  readonly owners: readonly string[];
  readonly tasksPerSecond: readonly number[];
  /**
   * The estimated CPU cores that stay with each shard, whichever broker owns it. This omits capabilities that have a
   * partition in every shard, because any number of brokers can share them evenly.
   */
  readonly cpu: readonly number[];
}

/**
 * The loads of the `count` shards of a pool. Only the reports in `warm` count for CPU.
 *
 * The tasks of a split capability are divided evenly among its partitions. A broker prefers one partition of its own,
 * whose shard looks hot, but further brokers would take their part of its tasks.
 */
export function shardLoads(
  documents: readonly Capacity[],
  warm: readonly Capacity[],
  count: number,
): ShardLoads {
  const positions = positionsOf(documents, count);
  const owned = Array<{ report: ShardReport; document: Capacity } | undefined>(count).fill(undefined);
  for (const document of documents) {
    for (const report of document.shards) {
      const position = positions.get(report.shard)!;
      // While a shard moves, two brokers may report it.
      if (position < count && report.tasksPerSecond >= (owned[position]?.report.tasksPerSecond ?? 0))
        owned[position] = { report, document };
    }
  }
  const reports = owned.map((each) => each?.report);
  const cores = cpuOfShards(warm);
  const tasks = reports.map((report) => report?.tasksPerSecond ?? 0);
  const cpu = reports.map((report) => (report && cores.get(report)) ?? 0);
  const cpuSources = reports.map((report) => report?.work);
  return {
    reports,
    owners: owned.map((each) => (each ? memberOf(each.document.broker, each.report.worker) : '')),
    tasksPerSecond: dividePartitions(tasks, reports, Infinity),
    cpu: dividePartitions(cpu, cpuSources, Math.min(count, MAX_SPREAD)),
  };
}

/** The member id of a broker process. The first process has the id of its broker. */
export function memberOf(broker: string, worker = 1): string {
  return worker === 1 ? broker : `${broker}/${worker}`;
}

/** Divides the load of each partition among its capability's shards. Drops it if there are `omitFrom` partitions. */
function dividePartitions(
  loads: readonly number[],
  sources: readonly (LoadSources | undefined)[],
  omitFrom: number,
): number[] {
  const count = loads.length;
  const divided = [...loads];
  sources.forEach((source, position) => {
    for (const { number, spread, share } of source?.partitions ?? []) {
      const load = loads[position]! * share;
      divided[position]! -= load;
      if (spread >= omitFrom) continue;
      // The partitions of a capability are in consecutive shards.
      const first = position + count - (number % count);
      for (let each = 0; each < spread; each++) divided[(first + each) % count]! += load / spread;
    }
  });
  return divided;
}

/**
 * Maps each reported shard number to its position in the pool. The shards of additional pools are numbered after those
 * of the default pool.
 */
function positionsOf(documents: readonly Capacity[], count: number): ReadonlyMap<number, number> {
  const reported = new Set(documents.flatMap(({ shards }) => shards.map(({ shard }) => shard)));
  const first = [...reported].every((shard) => shard < count);
  return new Map([...reported].sort((a, b) => a - b).map((shard, at) => [shard, first ? shard : at]));
}
