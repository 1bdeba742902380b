import type { BrokerClusterSpec } from '../../api/spec.ts';

/** `spec.durability` with all its defaults. */
export type Durability = BrokerClusterSpec['durability'] & { readonly sync: 'interval' | 'always' };

/** Adds the default of `sync`. The CRD can't, because it would also apply to external servers, which may not flush. */
export function durabilityOf({ durability, nats }: BrokerClusterSpec): Durability {
  return { ...durability, sync: durability.sync ?? (nats.external === undefined ? 'always' : 'interval') };
}
