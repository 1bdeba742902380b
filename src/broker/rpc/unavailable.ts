import type { Cluster } from '../../cluster/cluster.ts';
import type { Pools } from '../../core/placement/pools.ts';
import { poolOf, noBrokerMessage } from '../../core/placement/pools.ts';
import { HubError } from '../../std/errors.ts';

/** The error for a shard that has no owner, as far as this broker knows. */
export function shardUnavailable(shard: number, cluster: Cluster): HubError {
  const pool = poolOf(poolsWithoutBrokers(cluster), shard);
  if (pool) return new HubError('unavailable', noBrokerMessage(pool.name), { retryAfterMs: 1000 });
  const why = cluster.isCutOff
    ? 'this broker can not reach NATS'
    : `shard ${shard} has no owner at the moment`;
  return new HubError('unavailable', `${why}; try again`, { retryAfterMs: 1000 });
}

/** The pools that have no brokers, and whose shards no live broker serves or is about to acquire. */
export function poolsWithoutBrokers(cluster: Cluster): Pools {
  // Without a connection, this broker's view is stale.
  if (cluster.isCutOff) return [];
  const livePools = new Set(cluster.members().map(({ pool }) => pool));
  const isOwnerless = (shard: number): boolean =>
    !cluster.claim(shard) && !cluster.isLive(cluster.assigned(shard)?.broker ?? '');
  return (cluster.layout()?.pools ?? []).filter(
    ({ name, first, shards }) =>
      !livePools.has(name) && Array.from({ length: shards }, (_, index) => first + index).every(isOwnerless),
  );
}

/** The error for a call to a broker that does not exist. */
export function noSuchBroker(broker: string): HubError {
  return new HubError('unavailable', `there is no broker ${broker}`, { retryAfterMs: 1000 });
}

/** The error for a call that may have been executed. */
export function outcomeUnknown(what: string): HubError {
  return new HubError('unavailable', `${what}; check whether the operation took effect, and try again`, {
    retryAfterMs: 1000,
  });
}
