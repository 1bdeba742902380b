import type { Random } from '../../std/clock.ts';

/** A gateway divides the new tasks of a capability into this many equal shares. */
export const SHARES = 32;

/** A broker below this load keeps its shares, even if all others are idle: local work costs less in total. */
const MIN_TARGET_LOAD = 0.7;
/** A broker gives shares away only when its load exceeds the target by this much. */
const TOLERANCE = 0.15;

/** A broker that owns a partition with room for new tasks. */
export interface PartitionOwner {
  readonly broker: string;
  /** The number of that partition. */
  readonly partition: number;
  /** From 0 (idle) to 1 (full). */
  readonly load: number;
  /** Whether workers of the capability are connected to the broker. */
  readonly hasWorkers: boolean;
}

/** Where one gateway sends the new tasks of one capability. */
export interface Distribution {
  /** The brokers that get the tasks as long as their load allows it, in equal parts. */
  readonly preferred: readonly string[];
  /** The broker that gets each of the {@link SHARES} shares. Empty if there are no owners. */
  readonly shares: readonly string[];
}

/** The distribution before any owner is known. */
export const NO_DISTRIBUTION: Distribution = { preferred: [], shares: [] };

/**
 * Adapts a distribution to the current owners. Tasks preferably go to the gateway itself. If the gateway owns no
 * partition, or all workers are elsewhere, they go to the brokers of the workers.
 */
export function withOwners(
  current: Distribution,
  gateway: string,
  owners: readonly PartitionOwner[],
): Distribution {
  const withWorkers = owners.filter(({ hasWorkers }) => hasWorkers);
  const eligible = (withWorkers.length > 0 ? withWorkers : owners).map(({ broker }) => broker).sort();
  const preferred = eligible.includes(gateway) ? [gateway] : eligible;
  const even = evenShares(preferred);
  if (preferred.join() !== current.preferred.join()) return { preferred, shares: even };
  const brokers = new Set(owners.map(({ broker }) => broker));
  return {
    preferred,
    shares: current.shares.map((broker, at) => (brokers.has(broker) ? broker : even[at]!)),
  };
}

/**
 * Moves shares from overloaded brokers to those with room, and back to the preferred brokers when these have room. The
 * loads must show the effect of the previous call.
 *
 * All gateways decide at once, from the same loads. So each moves only the fraction of its shares that the broker's
 * excess is of its load, and divides them by the room of the others. Together they then don't overshoot.
 */
export function rebalanced(
  { preferred, shares: before }: Distribution,
  owners: readonly PartitionOwner[],
  random: Pick<Random, 'float'>,
): Distribution {
  const mean = owners.reduce((sum, { load }) => sum + load, 0) / owners.length;
  const target = Math.max(MIN_TARGET_LOAD, mean);
  const shares = [...before];
  const held = (broker: string): number[] => indexesOf(before, broker);
  const overloaded = owners.filter(
    ({ broker, load }) => load > target + TOLERANCE && before.includes(broker),
  );
  for (const { broker, load } of overloaded) {
    const own = held(broker);
    const count = Math.floor((own.length * (load - target)) / load + random.float());
    for (const at of own.slice(0, count)) shares[at] = pickByRoom(owners, target, random.float());
  }
  if (overloaded.length > 0) return { preferred, shares };

  // No share causes more load than this, because each broker's load includes that of its shares.
  const shareLoad = Math.min(
    ...owners.flatMap(({ broker, load }) => (before.includes(broker) ? [load / held(broker).length] : [])),
  );
  const even = evenShares(preferred);
  for (const { broker, load } of owners) {
    if (load > target) continue;
    const count = Math.floor((target + TOLERANCE / 2 - load) / shareLoad);
    const away = indexesOf(even, broker).filter((at) => before[at] !== broker);
    for (const at of away.slice(0, count)) shares[at] = broker;
  }
  return { preferred, shares };
}

/** The partitions that consecutive new tasks should name, in turn. Equal ones are adjacent, which keeps batches large. */
export function partitionsOf({ shares }: Distribution, owners: readonly PartitionOwner[]): number[] {
  const partitions = owners.flatMap(({ broker, partition }) =>
    indexesOf(shares, broker).map(() => partition),
  );
  return partitions[0] === partitions.at(-1) ? partitions.slice(0, 1) : partitions;
}

function evenShares(brokers: readonly string[]): string[] {
  const length = brokers.length === 0 ? 0 : SHARES;
  return Array.from({ length }, (_, at) => brokers[at % brokers.length]!);
}

function indexesOf(shares: readonly string[], broker: string): number[] {
  return shares.flatMap((holder, at) => (holder === broker ? [at] : []));
}

/** Picks a broker below the target, weighted by its distance from the target. */
function pickByRoom(owners: readonly PartitionOwner[], target: number, random01: number): string {
  const below = owners.filter(({ load }) => load < target);
  let at = random01 * below.reduce((sum, { load }) => sum + target - load, 0);
  return (below.find(({ load }) => (at -= target - load) < 0) ?? below.at(-1)!).broker;
}
