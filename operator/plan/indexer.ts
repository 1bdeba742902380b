import type { BrokerCluster } from '../api/brokercluster.ts';
import { defaultPool } from './context.ts';
import type { PoolPlan } from './pools/pool.ts';
import { historyOf } from './resources/indexer.ts';

/** What happens to the objects of the indexer. `keep` leaves them as they are, whether they exist or not. */
export type IndexerAction = 'apply' | 'keep' | 'remove';

/** Whether the spec asks for an indexer. */
export function wantsIndexer(cluster: BrokerCluster): boolean {
  return cluster.spec.indexer.enabled && historyOf(cluster).enabled;
}

/**
 * Decides whether the indexer runs. It has the image and the settings of the brokers, so it follows a change of the spec
 * only when a broker of the default pool is ready with that change.
 *
 * @param frozen whether new pods would fail to start
 */
export function planIndexer(
  cluster: BrokerCluster,
  pools: readonly Pick<PoolPlan, 'pool' | 'pods' | 'revision'>[],
  frozen: boolean,
): IndexerAction {
  if (frozen) return 'keep';
  if (!wantsIndexer(cluster)) return 'remove';
  const { pods = [], revision } = pools.find(({ pool }) => pool.name === defaultPool(cluster).name) ?? {};
  return pods.some((pod) => pod.ready && pod.revision === revision) ? 'apply' : 'keep';
}
