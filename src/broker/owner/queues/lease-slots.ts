import type { ShardState } from '../../../core/shard/state.ts';
import { limitReached } from '../../../std/errors.ts';
import type { LeaseTable } from './lease-table.ts';
import type { Throttling } from './throttling.ts';

/** How often a handler asks whether its slot is free, in milliseconds. */
const RETRY_MS = 50;

/** Options of {@link LeaseSlots}. */
export interface LeaseSlotsOptions {
  readonly state: ShardState;
  readonly leaseTable: LeaseTable;
  readonly throttling: Throttling;
  /** Has the mailbox dispatched. */
  readonly mark: (mailbox: number) => void;
}

/** Takes leases out of credit windows and concurrency throttles while their handlers wait for sub-tasks. */
export class LeaseSlots {
  private readonly options: LeaseSlotsOptions;

  constructor(options: LeaseSlotsOptions) {
    this.options = options;
  }

  /** The handler of a held task begins to wait. */
  release(slot: number): void {
    const { state, leaseTable, throttling, mark } = this.options;
    leaseTable.setWaiting(slot, true);
    throttling.releaseSlot(slot);
    mark(state.tasks.mailbox[slot]!);
  }

  /**
   * The handler of a held task continues.
   *
   * @throws HubError `exhausted`, with a retry delay, until the throttles of its mailbox have a free slot, and room for
   * the task's cost.
   */
  acquire(slot: number): void {
    const { leaseTable, throttling } = this.options;
    if (!throttling.acquireSlot(slot))
      throw limitReached('throttles', 'the mailbox runs as much as its throttles allow', RETRY_MS);
    leaseTable.setWaiting(slot, false);
  }

  /** Call for a lease that this owner has not granted. The holder's last write says whether its handler waits. */
  restore(slot: number): void {
    const { state, leaseTable } = this.options;
    const writer = state.streams.get(slot)?.writer;
    // After a crash, two owners may have given one session the same delivery number. The epoch tells them apart.
    if (writer?.isWaiting && leaseTable.isHolder(slot, writer.session, writer)) this.release(slot);
  }
}
