import type { Report } from '../../../core/cost/account.ts';
import type { DeliverySums } from '../../../wire/native/frames/client-batch.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import type { OwnerParts } from './owner-parts.ts';

// The cost of a delivery counts in three places: in the throttles of its mailbox, in the ledger of its task, and in the history.

/** The report in a write or a settlement, if it has one. */
export function reportIn({ cost, estimatedCost = 0 }: DeliverySums): Report | undefined {
  return cost === undefined ? undefined : { cost, estimated: estimatedCost };
}

/** Counts the sum that the holder of a task has reported so far. */
export function reportCost(owner: OwnerParts, slot: number, lease: LeaseId, report: Report): void {
  owner.queues.throttling.reported(slot, report.cost);
  owner.tasks.costEntries.add({
    slot,
    lease,
    report,
    increase: owner.trees.costs.report(slot, lease, report),
  });
  owner.delivery.dispatcher.mark(owner.state.tasks.mailbox[slot]!);
}

/** Counts the sum that a lease reports, if the lease was aborted. */
export function reportLateCost({ queues, trees, tasks }: OwnerParts, lease: LeaseId, report: Report): void {
  queues.throttling.reportedLate(lease, report.cost);
  tasks.costEntries.addLate({ lease, report, increase: trees.costs.reportLate(lease, report) });
}

/** Returns what these steps of the holder of a task have reserved. */
export function endSteps(owner: OwnerParts, slot: number, lease: LeaseId, ids: readonly string[]): void {
  owner.queues.throttling.stepsEnded(slot, ids);
  owner.trees.costs.endSteps(slot, lease, ids);
  owner.delivery.dispatcher.mark(owner.state.tasks.mailbox[slot]!);
}
