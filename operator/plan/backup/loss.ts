import type { BrokerCluster } from '../../api/brokercluster.ts';

/**
 * Whether the schedule waits until the user accepts a loss of data. New backups would displace those that have the lost
 * data. Memory storage loses its data with every restart of NATS.
 */
export function isSuspendedByLoss({ spec, status }: BrokerCluster): boolean {
  return status.store?.loss?.accepted === false && spec.durability.storage !== 'memory';
}
