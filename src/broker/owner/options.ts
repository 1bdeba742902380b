import type { HubError } from '../../std/errors.ts';
import type { DeliveryGroupOptions } from './delivery/delivery-group.ts';
import type { LogGroupOptions } from './log/log-group.ts';
import type { TreeGroupOptions } from './trees/tree-group.ts';

/** Options of an `Owner`. Those of the delivery group include those of the tasks, streams, queues and offload groups. */
export interface OwnerOptions extends LogGroupOptions, TreeGroupOptions, DeliveryGroupOptions {
  /** The capacity of the deduplication window; `undefined` for the default of `Dedup`. */
  readonly dedupCapacity: number | undefined;
  /** Called when this owner has stopped because it was fenced or has failed. */
  readonly lost: (error: HubError) => void;
}
