import { Lease, LEASE_BYTES } from '../../wire/native/frames/lease.ts';
import type { Delivery } from '../connection/delivery.ts';

/**
 * The namespace in the idempotency keys of a task that has no journal yet. An earlier delivery may have begun a step of replay
 * version 1 without a record, whose key had no namespace.
 */
export function newKeyNamespace(namespace: string, delivery: Delivery, wasReplayed: boolean): string {
  if (namespace === '' || delivery.attempt > 1 || wasReplayed) return '';
  const lease = new Lease();
  lease.read(delivery.leaseBytes, 0, LEASE_BYTES);
  return lease.delivery === 1 ? namespace : '';
}
