import type { Capacity } from '../../../src/wire/documents/capacity.ts';
import { reachableBytes } from './base-usage.ts';
import { worstCaseLoad } from './shard-balance.ts';

type Shard = Capacity['shards'][number];

/**
 * Whether the fullest member would stay within `maxBytes` if the reported shards had that many members, under any
 * assignment. It holds the index of its shards, and their payloads up to the size of its cache.
 *
 * @param workers the number of members in each broker
 */
export function backlogFits(
  documents: readonly Capacity[],
  workers: number,
  members: number,
  maxBytes: number,
): boolean {
  const idle = Math.max(
    0,
    ...documents.map(({ memory, shards }) => {
      const held = shards.reduce((sum, shard) => sum + indexOf(shard) + (shard.cachedBytes ?? 0), 0);
      return (memory - withHeadroom(held, documents.length * workers)) / workers;
    }),
  );
  const worst = (of: (shard: Shard) => number): number => worstCaseLoad(perShard(documents, of), members);
  const index = worst(indexOf);
  const payloads = worst(({ cachedBytes = 0, offloadedBytes = 0 }) => cachedBytes + offloadedBytes);
  // Offloading keeps half of a cache free of unoffloaded payloads, which is the headroom for those of a failed member.
  const cache = Math.max(0, ...documents.map((document) => cacheOf(document) / workers));
  const needed = idle + withHeadroom(index, members) + Math.min(withHeadroom(payloads, members), cache);
  return needed <= reachableBytes(maxBytes, idle);
}

function indexOf({ indexBytes = 0 }: Shard): number {
  return indexBytes;
}

/** The cache is no bound if the broker does not offload, or fails to. */
function cacheOf({ cacheBytes = Infinity, shards }: Capacity): number {
  const cached = shards.reduce((sum, { cachedBytes = 0 }) => sum + cachedBytes, 0);
  return cached > cacheBytes ? Infinity : cacheBytes;
}

/** One value for each shard. While a shard moves, two brokers may report it. */
function perShard(documents: readonly Capacity[], of: (shard: Shard) => number): number[] {
  const values = new Map<number, number>();
  for (const entry of documents.flatMap(({ shards }) => shards))
    values.set(entry.shard, Math.max(values.get(entry.shard) ?? 0, of(entry)));
  return [...values.values()];
}

/** The memory that a member needs for its tasks, including headroom for its share of a failed member's tasks. */
function withHeadroom(held: number, members: number): number {
  return members > 1 ? held + held / (members - 1) : held;
}
