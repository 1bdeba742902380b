import { MAX_COST } from '../../wire/native/tasks/task-options.ts';
import { count, invalidField } from '../base/checks.ts';
import type { Delivery } from '../connection/delivery.ts';

/** Adds to the reported cost of a delivery, up to {@link MAX_COST}. @throws HubError `invalid`, naming `cost`. */
export function addCost(delivery: Delivery, cost: number, isEstimate = false): void {
  // A usage field that a model's response lacks must not count as 0.
  if (typeof cost !== 'number') throw invalidField('cost', `must be a number, not ${typeof cost}`);
  delivery.cost = Math.min(MAX_COST, (delivery.cost ?? 0) + count(cost, 'cost'));
  if (isEstimate && cost > 0)
    delivery.estimatedCost = Math.min(MAX_COST, (delivery.estimatedCost ?? 0) + cost);
}
