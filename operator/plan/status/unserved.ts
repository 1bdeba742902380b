import type { BrokerCluster } from '../../api/brokercluster.ts';
import { parseTime } from '../format.ts';

/** For how long the status has shown the condition `ShardsServed` as false, in milliseconds. */
export function unservedMs({
  cluster,
  now,
}: {
  readonly cluster: BrokerCluster;
  readonly now: number;
}): number {
  const previous = cluster.status.conditions?.find(({ type }) => type === 'ShardsServed');
  return previous?.status === 'False' ? Math.abs(now - (parseTime(previous.lastTransitionTime) ?? now)) : 0;
}
