import semver from 'semver';
import type { Layout } from './pools.ts';
import { DEFAULT_POOL, shardsOf } from './pools.ts';

/** Which broker should own which shard: one document for the whole cluster. */
export interface Assignment {
  /** The id of the owning broker, by shard; '' if there was no broker to assign. */
  readonly owners: readonly string[];
  /** Manually chosen owners, by shard. */
  readonly pins: Readonly<Record<number, string>>;
}

/** A live broker, as {@link assign} sees it. */
export interface Assignable {
  readonly id: string;
  readonly version: string;
  /** A draining broker gets no shards, and its shards move to other brokers. */
  readonly draining: boolean;
}

/** A live broker, and the pool whose shards it may own. */
export interface PoolMember extends Assignable {
  readonly pool: string;
}

/** The assignment of a new cluster. */
export const UNASSIGNED: Assignment = { owners: [], pins: {} };

/** A broker's state while shards are being distributed. */
interface Allocation {
  readonly id: string;
  readonly version: string;
  readonly pinned: number;
  /** The unpinned shards that it already owns. */
  readonly held: readonly number[];
  /** How many unpinned shards it should own. */
  quota: number;
}

/**
 * Decides which broker should own each of `shards` shards. The result does not depend on the order of `members`, and
 * applying the function to its own result changes nothing.
 *
 * - Shards go to brokers that aren't draining. If all are draining, everything stays where it is, and only shards
 *   without an owner are given to one of them.
 * - A pinned shard goes to its broker, unless that broker is draining. The pin is removed when the broker leaves.
 * - The other shards are distributed as evenly as possible. Without pins, the numbers of shards differ by one at most.
 * - No more shards move than necessary. Where there is a choice, brokers with newer versions get more, so that fewer
 *   shards have to move again during a rolling update.
 */
export function assign(
  previous: Assignment,
  members: readonly Assignable[],
  { shards }: { readonly shards: number },
): Assignment {
  const sorted = members.toSorted((a, b) => (a.id < b.id ? -1 : 1));
  const present = new Set(sorted.map(({ id }) => id));
  const pins = Object.fromEntries(
    Object.entries(previous.pins).filter(([shard, id]) => Number(shard) < shards && present.has(id)),
  );
  const available = sorted.filter(({ draining }) => !draining);
  const owners =
    available.length > 0
      ? balance(previous, available, pins, shards)
      : assignOrphans(
          Array.from({ length: shards }, (_, shard) => previous.owners[shard] ?? ''),
          sorted,
        );
  return { owners, pins };
}

/**
 * Applies {@link assign} to each pool: its shards go to its own brokers, or stay unassigned if it has none.
 *
 * The shards of an abandoned pool, which has no brokers and is not named by any rule, go to the default pool. Otherwise
 * every call that involves all shards would wait for them. Shards of pools that this broker does not know yet keep
 * their owners.
 */
export function assignPools(
  previous: Assignment,
  members: readonly PoolMember[],
  { pools, rules }: Layout,
): Assignment {
  const owners: string[] = [];
  const pins: Record<number, string> = {};
  const used = new Set([...members, ...rules.rules].map(({ pool }) => pool).concat(rules.defaultPool));
  for (const { name, first, shards } of pools) {
    const own = Object.entries(previous.pins).map(([shard, id]) => [Number(shard) - first, id] as const);
    const part = {
      owners: previous.owners.slice(first, first + shards),
      pins: Object.fromEntries(own.filter(([shard]) => shard >= 0 && shard < shards)),
    };
    const servingPool = used.has(name) ? name : DEFAULT_POOL;
    const next = assign(
      part,
      members.filter(({ pool }) => pool === servingPool),
      { shards },
    );
    owners.push(...next.owners);
    for (const [shard, id] of Object.entries(next.pins)) pins[Number(shard) + first] = id;
  }
  owners.push(...previous.owners.slice(shardsOf(pools)));
  return { owners, pins };
}

/** Whether two assignments are equal. */
export function sameAssignment(a: Assignment, b: Assignment): boolean {
  const pins = Object.entries(a.pins);
  return (
    a.owners.length === b.owners.length &&
    a.owners.every((owner, shard) => owner === b.owners[shard]) &&
    pins.length === Object.keys(b.pins).length &&
    pins.every(([shard, broker]) => b.pins[Number(shard)] === broker)
  );
}

function balance(
  { owners: previous }: Assignment,
  members: readonly Assignable[],
  pins: Assignment['pins'],
  shards: number,
): string[] {
  const eligible = new Set(members.map(({ id }) => id));
  const owners = Array.from({ length: shards }, (_, shard) => {
    const pin = pins[shard];
    return pin !== undefined && eligible.has(pin) ? pin : '';
  });
  const unpinned = [...owners.keys()].filter((shard) => owners[shard] === '');
  const allocations = members.map(({ id, version }) => ({
    id,
    version,
    pinned: owners.filter((owner) => owner === id).length,
    held: unpinned.filter((shard) => previous[shard] === id),
    quota: 0,
  }));
  setQuotas(allocations, unpinned.length);
  for (const { id, held, quota } of allocations) for (const shard of held.slice(0, quota)) owners[shard] = id;
  const moving = unpinned.filter((shard) => owners[shard] === '');
  for (const { id, held, quota } of allocations.toSorted(newerFirst)) {
    for (const shard of moving.splice(0, Math.max(0, quota - held.length))) owners[shard] = id;
  }
  return owners;
}

/** Sets the quotas for `count` shards, so that the totals, including pinned shards, are as even as possible. */
function setQuotas(allocations: readonly Allocation[], count: number): void {
  const upTo = (level: number): number =>
    allocations.reduce((sum, { pinned }) => sum + Math.max(0, level - pinned), 0);
  let level = 0;
  while (upTo(level + 1) <= count) level++;
  for (const allocation of allocations) allocation.quota = Math.max(0, level - allocation.pinned);
  // Brokers that can keep a shard thanks to a higher quota go first, which saves a move.
  const keeps = (allocation: Allocation): number => Number(allocation.held.length > allocation.quota);
  allocations
    .filter(({ pinned }) => pinned <= level)
    .toSorted((a, b) => keeps(b) - keeps(a) || newerFirst(a, b))
    .slice(0, count - upTo(level))
    .forEach((allocation) => allocation.quota++);
}

/** Assigns only the shards without an owner, each to the broker that has the fewest at that point. */
function assignOrphans(owners: string[], members: readonly Assignable[]): string[] {
  const counts = new Map(members.map(({ id }) => [id, 0]));
  for (const owner of owners) if (counts.has(owner)) counts.set(owner, counts.get(owner)! + 1);
  return owners.map((owner) => {
    if (counts.has(owner)) return owner;
    const [first, ...others] = counts.keys();
    if (first === undefined) return '';
    const fewest = others.reduce((best, id) => (counts.get(id)! < counts.get(best)! ? id : best), first);
    counts.set(fewest, counts.get(fewest)! + 1);
    return fewest;
  });
}

/** A broker whose version is not valid counts as the oldest. */
function newerFirst(a: { readonly version: string }, b: { readonly version: string }): number {
  return semver.compare(semver.valid(b.version) ?? '0.0.0', semver.valid(a.version) ?? '0.0.0');
}
