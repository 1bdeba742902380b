import type { Cluster } from '../../cluster/cluster.ts';
import type { Pools } from '../../core/placement/pools.ts';
import { poolOf, withoutBroker } from '../../core/placement/pools.ts';
import { HubError } from '../../std/errors.ts';

/** The error for a shard that nobody serves, as far as this broker can know. */
export function unserved(shard: number, cluster: Cluster): HubError {
  const pool = poolOf(poolsWithoutBrokers(cluster), shard);
  if (pool) return new HubError('unavailable', withoutBroker(pool.name), { retryAfterMs: 1000 });
  const why =
    cluster.heardSince() === Infinity
      ? 'this broker does not reach NATS'
      : `shard ${shard} is not served by any broker just now`;
  return new HubError('unavailable', `${why}; try again`, { retryAfterMs: 1000 });
}

/** Pools without brokers, if no live broker serves their shards or is about to take them. */
export function poolsWithoutBrokers(cluster: Cluster): Pools {
  // Without a connection, this broker can't know.
  if (cluster.heardSince() === Infinity) return [];
  const staffed = new Set(cluster.members().map(({ pool }) => pool));
  const waits = (shard: number): boolean =>
    !cluster.claim(shard) && !cluster.isLive(cluster.assigned(shard)?.broker ?? '');
  return (cluster.layout()?.pools ?? []).filter(
    ({ name, first, shards }) =>
      !staffed.has(name) && Array.from({ length: shards }, (_, index) => first + index).every(waits),
  );
}
