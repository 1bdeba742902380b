import type { RequestedRules } from '../core/placement/rules.ts';
import type { Capacity } from '../wire/documents/capacity.ts';
import type { DrainStatus, Health } from '../wire/documents/health.ts';
import type { PlacementDocument } from '../wire/documents/placement-document.ts';

/** What the operational API reports on and controls: one broker, or all brokers of a pod. Errors are HubErrors. */
export interface OpsTarget {
  readonly health: () => Health | Promise<Health>;
  readonly metrics: { readonly contentType: string; text(): Promise<string> };
  readonly capacity: () => Capacity | Promise<Capacity>;
  /** `start` and `cancel` are idempotent. */
  readonly drain: {
    status(): DrainStatus | Promise<DrainStatus>;
    start(): void | Promise<void>;
    cancel(): void | Promise<void>;
  };
  /** `change` rejects if the rules are invalid or outdated. */
  readonly placement: {
    read(): PlacementDocument | Promise<PlacementDocument>;
    change(rules: RequestedRules): Promise<PlacementDocument>;
  };
}
