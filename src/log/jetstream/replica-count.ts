import type { JetStreamManager } from 'nats';
import { DEFAULT_POOL } from '../../core/placement/pools.ts';
import { findStream } from '../../nats/requests.ts';
import { HubError } from '../../std/errors.ts';
import { streamName } from './provision.ts';
import type { JetStreamConnection } from './reader.ts';
import type { OwnPool } from './shard-streams.ts';

/** The fewest replicas that survive the loss of a server. */
const CLUSTERED_REPLICAS = 3;

/** Options of {@link defaultReplicas}. */
export interface DefaultReplicasOptions {
  readonly prefix: string;
  readonly ownPool?: OwnPool;
}

/**
 * The number of replicas if none is configured.
 *
 * @throws HubError `invalid` if existing streams on a cluster have too few. They are not copied unasked: the servers may
 * have no room, and a broker that is configured with fewer could not start again.
 */
export async function defaultReplicas(
  { nats, jsm }: JetStreamConnection,
  options: DefaultReplicasOptions,
): Promise<number> {
  if (nats.info?.cluster === undefined) return 1;
  const replicas = (await storedReplicas(jsm, options)) ?? CLUSTERED_REPLICAS;
  if (replicas >= CLUSTERED_REPLICAS) return replicas;
  throw new HubError(
    'invalid',
    `NATS is clustered, but stores the log ${options.prefix} on only ${replicas} of its servers, so the loss of one can ` +
      `lose or stop it; set nats.replicas to ${CLUSTERED_REPLICAS} on all brokers to copy the log, or to ${replicas} to keep that risk`,
    { field: 'nats.replicas' },
  );
}

async function storedReplicas(
  jsm: JetStreamManager,
  { prefix, ownPool }: DefaultReplicasOptions,
): Promise<number | undefined> {
  // The servers of the default pool may be down, so a broker of another pool asks its own first.
  const pools = ownPool && ownPool.name !== DEFAULT_POOL ? await ownPool.findPools() : [];
  const own = pools.filter(({ name }) => name === ownPool?.name).map(({ first }) => first);
  // Shard 1 is created first, and remains if shard 0 is lost.
  for (const shard of [...own, 0, 1]) {
    const info = await findStream(jsm, streamName(prefix, shard));
    if (info) return info.config.num_replicas;
  }
  return undefined;
}
