import type { JetStreamManager } from 'nats';
import type { Pool, Pools } from '../../core/placement/pools.ts';
import { DEFAULT_POOL } from '../../core/placement/pools.ts';
import { fromNatsError } from '../../nats/errors.ts';
import { findMessage, findStream } from '../../nats/requests.ts';
import { HubError } from '../../std/errors.ts';
import type { StreamsPlan } from './provision.ts';
import { generationOf, openStreams, streamName } from './provision.ts';
import { StreamView } from './stream-state.ts';

/** Attempts to open the log while NATS is reachable but does not respond. Each takes a few seconds. */
const ATTEMPTS = 4;

/** The only pool whose shards a broker may own. The broker can start while the servers of other pools are down. */
export interface OwnPool {
  readonly name: string;
  /** Reads the pools of the cluster, before the broker has joined it. */
  readonly findPools: () => Promise<Pools>;
}

/** The streams of a pool's shards. */
export interface ShardStreams {
  readonly generation: string;
  readonly views: readonly StreamView[];
  /** Set if the views are {@link unopenedShards}: their pool, and a shard of another pool whose stream has answered. */
  readonly deferred?: { readonly pool: Pool; readonly reachableShard: number };
}

/** Opens the streams of a plan, and finds their last owner records. Rejects like {@link openStreams}. */
export async function openShards(
  jsm: JetStreamManager,
  plan: StreamsPlan,
  beforeChange?: () => Promise<void>,
): Promise<ShardStreams> {
  const infos = await openStreams(jsm, plan, beforeChange);
  const views = infos.map(
    (info, index) => new StreamView(plan.prefix, (plan.pool?.first ?? 0) + index, info),
  );
  await Promise.all(views.map((view) => findOwner(jsm, view)));
  return { generation: generationOf(infos[0]) ?? plan.generation, views };
}

/** Opens the streams of the default pool. If its servers are down, a broker of another pool gets {@link unopenedShards}. */
export async function openDefaultPool(
  jsm: JetStreamManager,
  plan: StreamsPlan,
  ownPool: OwnPool | undefined,
  beforeChange: () => Promise<void>,
): Promise<ShardStreams> {
  try {
    return await withRetry(() => openShards(jsm, plan, beforeChange));
  } catch (error) {
    const streams = mayDefer(DEFAULT_POOL, ownPool, error) && (await withoutDefaultPool(jsm, plan, ownPool));
    if (!streams) throw error;
    return streams;
  }
}

/** Whether a broker goes on without a pool whose streams have failed to open with this error. */
export function mayDefer(pool: string, own: OwnPool | undefined, error: unknown): own is OwnPool {
  return own !== undefined && own.name !== pool && fromNatsError(error, 'opening').code === 'unavailable';
}

/** Views that hold the shard numbers of a pool until its streams are open, and refuse appends. */
export function unopenedShards(prefix: string, { name, first, shards }: Pool): StreamView[] {
  const message = `the NATS servers of the pool ${name} do not answer; try again when they are back`;
  const refusal = new HubError('unavailable', message, { retryAfterMs: 1000 });
  return Array.from({ length: shards }, (_, index) => new StreamView(prefix, first + index, refusal));
}

/**
 * Replaces {@link openShards} for a default pool whose servers are down. The generation comes from a stream of the broker's own
 * pool. Resolves with `undefined` if there is no such stream, or the plan has another number of shards than the cluster.
 */
async function withoutDefaultPool(
  jsm: JetStreamManager,
  { prefix, shards }: StreamsPlan,
  { name, findPools }: OwnPool,
): Promise<ShardStreams | undefined> {
  const pools = await findPools();
  const [pool, own] = [DEFAULT_POOL, name].map((wanted) => pools.find((one) => one.name === wanted));
  if (!own || pool?.shards !== shards) return undefined;
  const generation = generationOf(await findStream(jsm, streamName(prefix, own.first)));
  if (generation === undefined) return undefined;
  return { generation, views: unopenedShards(prefix, pool), deferred: { pool, reachableShard: own.first } };
}

/** Retries while the servers don't respond. Streams that were just created have no leader yet. */
async function withRetry<T>(run: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await run();
    } catch (error) {
      const fault = fromNatsError(error, 'opening the log');
      if (fault.code !== 'unavailable' || attempt === ATTEMPTS) throw fault;
    }
  }
}

async function findOwner(jsm: JetStreamManager, { name, subjects, index }: StreamView): Promise<void> {
  try {
    index.owner = (await findMessage(jsm, name, { last_by_subj: subjects.owner }))?.seq ?? 0;
  } catch (error) {
    throw fromNatsError(error, `reading the stream ${name}`);
  }
}
