import type { PlacementDocument } from '../../../src/wire/documents/placement-document.ts';
import { DEFAULT_POOL } from '../../../src/core/placement/pools.ts';
import type { BrokerCluster } from '../../api/brokercluster.ts';
import type { KubeObject } from '../../api/object.ts';
import { defaultPool, LABEL, nameOf } from '../context.ts';
import type { PodView } from '../pod-view.ts';
import { canTakeOver } from './drain.ts';
import type { PoolPlan, Removal } from './pool.ts';
import type { Blocker } from '../status/conditions.ts';

/** A pool that was removed from the spec, but still has brokers. */
export interface OrphanedPool {
  readonly pool: string;
  /** Whether the pool is known to be empty, and the default pool can take over its shards. */
  readonly empty: boolean;
  /** Why the pool will not become empty without intervention. */
  readonly blocker: Blocker | undefined;
}

interface OrphanedPoolsInput {
  readonly cluster: BrokerCluster;
  readonly children: readonly KubeObject[];
  /** By pool name. */
  readonly pods: Readonly<Record<string, readonly PodView[]>>;
  readonly placement?: PlacementDocument | undefined;
}

/** Finds the orphaned pools. `moved`: whether the brokers' placement rules have stopped using them. */
export function findOrphanedPools(
  { cluster, children, pods, placement }: OrphanedPoolsInput,
  moved: boolean,
  pools: readonly PoolPlan[],
): readonly OrphanedPool[] {
  const successor = pools.find(({ pool }) => pool.name === defaultPool(cluster).name);
  const mayLeave = successor === undefined || successor.desired === 0 || successor.pods.some(canTakeOver);
  return orphanedSets(cluster, children).map((object): OrphanedPool => {
    const set = object.metadata.name;
    const pool = object.metadata.labels?.[LABEL.pool] ?? '';
    const views = pods[pool] ?? [];
    const known = placement?.pools.find(({ name }) => name === pool);
    const empty =
      moved && placement !== undefined && (known === undefined || (mayLeave && holdsNothing(views, known)));
    return { pool, empty, blocker: empty ? undefined : noBrokersBlocker(object.spec, views, pool, set) };
  });
}

/**
 * The next broker to replace because it rejects the admin token and so can't report its contents. Brokers that are not
 * ready come first; a ready one is replaced only while all are ready.
 */
export function unreachablePod(pods: readonly PodView[]): readonly Removal[] {
  if (pods.some(({ deleting }) => deleting)) return [];
  const rejecting = pods.filter(({ reports }) => reports.rejectsToken === true);
  const next =
    rejecting.find(({ ready }) => !ready) ?? (pods.every(({ ready }) => ready) ? rejecting[0] : undefined);
  const reason = 'it was started with a different admin token';
  return next === undefined ? [] : [{ pod: next, force: false, reason }];
}

/** StatefulSets of pools that were removed from the spec. */
export function orphanedSets(cluster: BrokerCluster, children: readonly KubeObject[]): readonly KubeObject[] {
  const kept = new Set(cluster.spec.pools.map(({ name }) => name));
  return children.filter(({ kind, metadata: { name, labels, deletionTimestamp } }) => {
    const pool = labels?.[LABEL.pool];
    if (kind !== 'StatefulSet' || pool === undefined || deletionTimestamp !== undefined) return false;
    return !kept.has(pool) && name === nameOf.pool(cluster, pool);
  });
}

/** Whether the pool is empty. This is certain only if its brokers have reported every shard. */
function holdsNothing(
  views: readonly PodView[],
  { name, shards }: PlacementDocument['pools'][number],
): boolean {
  const remainingByShard = new Map<number, number>();
  for (const { reports } of views) {
    if (reports.failure !== undefined) continue;
    for (const { shard, queued, outbox = 0 } of reports.capacity?.shards ?? []) {
      remainingByShard.set(shard, (remainingByShard.get(shard) ?? 0) + queued + outbox);
    }
  }
  return (
    name !== DEFAULT_POOL &&
    remainingByShard.size >= shards &&
    [...remainingByShard.values()].every((left) => left === 0)
  );
}

function noBrokersBlocker(
  spec: unknown,
  views: readonly PodView[],
  pool: string,
  set: string,
): Blocker | undefined {
  const { replicas } = (spec ?? {}) as { readonly replicas?: number };
  const allFailing = views.length > 0 && views.every(({ problem }) => problem !== undefined);
  if (replicas !== 0 && !allFailing) return undefined;
  const message =
    `pool ${pool} was removed from the spec and has no broker to migrate its remaining tasks: add it again ` +
    `with a replica, or delete StatefulSet ${set} if those tasks may be lost`;
  return { reason: 'PoolWithoutBrokers', message };
}
