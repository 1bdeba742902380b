import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import type { OwnerParts } from './owner-parts.ts';

// The cost of a delivery counts in two places: in the throttles of its mailbox, and in the ledger of its task.

/** Counts the sum that the holder of a task has reported so far. */
export function reportCost(owner: OwnerParts, slot: number, lease: LeaseId, cost: number): void {
  owner.queues.throttling.reported(slot, cost);
  owner.trees.costs.report(slot, lease, cost);
  owner.delivery.dispatcher.mark(owner.state.tasks.mailbox[slot]!);
}

/** Counts the sum that a lease reports, if the lease was aborted. */
export function reportLateCost({ queues, trees }: OwnerParts, lease: LeaseId, cost: number): void {
  queues.throttling.reportedLate(lease, cost);
  trees.costs.reportLate(lease, cost);
}

/** Returns what these steps of the holder of a task have reserved. */
export function endSteps(owner: OwnerParts, slot: number, lease: LeaseId, ids: readonly string[]): void {
  owner.queues.throttling.stepsEnded(slot, ids);
  owner.trees.costs.endSteps(slot, lease, ids);
  owner.delivery.dispatcher.mark(owner.state.tasks.mailbox[slot]!);
}
