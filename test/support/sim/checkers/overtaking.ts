import type { LeaseTable, LeaseTableOptions } from '../../../../src/broker/owner/queues/lease-table.ts';
import type { ThrottlingOptions } from '../../../../src/broker/owner/queues/throttling.ts';
import { Flag } from '../../../../src/core/shard/task-table.ts';

/**
 * Whether a task that is about to be leased is a sub-task that overtakes a root at a limit on cost. Such a delivery keeps
 * neither the order of its mailbox nor the turns of fairness keys.
 */
export function overtakesRoot(leaseTable: LeaseTable, slot: number): boolean {
  const { options } = leaseTable as unknown as { options: LeaseTableOptions & ThrottlingOptions };
  const { tasks, mailboxes } = options.state;
  const mailbox = tasks.mailbox[slot]!;
  const isChild = (one: number): boolean => (tasks.flags[one]! & Flag.child) !== 0;
  if (!isChild(slot) || isChild(options.ready.peek(mailbox))) return false;
  const limits = options.throttles().of(mailboxes.name(mailbox))?.limits ?? [];
  return limits.some(({ countsCost }) => countsCost);
}
