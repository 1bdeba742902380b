import { assign } from '../../../src/core/placement/assignment.ts';
import { evenOut } from '../../../src/core/placement/shard-moves.ts';

/** The shards of a pool, with their loads and owners. */
export interface ShardDistribution {
  /** The load of each shard. */
  readonly loads: readonly number[];
  /** The broker that owns each shard; '' if unknown. */
  readonly owners: readonly string[];
  /** The ids of all brokers. The last one is removed first. */
  readonly brokers: readonly string[];
}

/**
 * The load of the busiest broker if there were `count` brokers. Simulates the coordinator: {@link assign} evens out the
 * numbers of shards with as few moves as possible, and {@link evenOut} their load.
 *
 * A shard above `max` overloads any broker. It is ignored unless its broker has a second such shard, which could move.
 */
export function busiestLoad(
  { loads, owners, brokers }: ShardDistribution,
  count: number,
  max = Infinity,
): number {
  if (count <= 0) return Infinity;
  const ids = Array.from(
    { length: count },
    (_, index) => brokers[index] ?? `~${String(index).padStart(5, '0')}`,
  );
  const members = ids.map((id) => ({ id, version: '', draining: false }));
  const assigned = assign({ owners, pins: {} }, members, { shards: loads.length });
  const next = evenOut(assigned, ids, loads);
  const loadByBroker = new Map<string, number>();
  const hot = new Map<string, number[]>();
  next.owners.forEach((owner, shard) => {
    const load = loads[shard]!;
    if (load > max) hot.set(owner, [...(hot.get(owner) ?? []), load]);
    else loadByBroker.set(owner, (loadByBroker.get(owner) ?? 0) + load);
  });
  for (const [owner, [first = 0, ...others]] of hot) {
    if (others.length === 0) continue;
    loadByBroker.set(owner, others.reduce((sum, load) => sum + load, first) + (loadByBroker.get(owner) ?? 0));
  }
  return Math.max(0, ...loadByBroker.values());
}

/** The highest possible load of one of `count` brokers, under any assignment that balances the number of shards. */
export function worstCaseLoad(loads: readonly number[], count: number): number {
  if (count <= 0) return Infinity;
  const shardsPerBroker = Math.ceil(loads.length / count);
  return [...loads]
    .sort((a, b) => b - a)
    .slice(0, shardsPerBroker)
    .reduce((sum, load) => sum + load, 0);
}
