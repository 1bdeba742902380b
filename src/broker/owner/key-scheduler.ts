import type { ReadyQueues } from '../../core/shard/ready-queues.ts';
import type { SerialKeys } from '../../core/shard/serial-keys.ts';
import type { ShardState } from '../../core/shard/state.ts';
import { Flag, Kind, NONE, State } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import type { AbortedLeases } from './aborted-leases.ts';
import type { LeaseTable } from './lease-table.ts';
import { PendingTransition, type Uncommitted } from './uncommitted.ts';

/** Options of {@link KeyScheduler}. */
export interface KeySchedulerOptions {
  readonly state: ShardState;
  readonly serialKeys: SerialKeys;
  readonly ready: ReadyQueues;
  readonly leaseTable: LeaseTable;
  readonly uncommitted: Uncommitted;
  readonly abortedLeases: AbortedLeases;
  readonly clock: Clock;
  /** Marks the mailbox for the next dispatch. */
  readonly mark: (mailbox: number) => void;
  /** Dispatches the mailbox. */
  readonly poll: (mailbox: number) => void;
}

/**
 * Passes each serial key from task to task. A key is freed only when the end of its holder is committed. So a new owner
 * finds the same holder, even if the holder's lease has not reached the log.
 */
export class KeyScheduler {
  private readonly options: KeySchedulerOptions;

  constructor(options: KeySchedulerOptions) {
    this.options = options;
  }

  /** Assigns the keys after a replay. Call before the ready queues are rebuilt. */
  rebuild(): void {
    const { tasks } = this.options.state;
    const slots: number[] = [];
    for (const slot of tasks.slots()) if (this.needsKey(slot)) slots.push(slot);
    // A task that has started keeps its key, although a replayed dead letter may be earlier.
    const rank = (slot: number): number => {
      if (tasks.state[slot] === State.leased) return 0;
      return this.hasReturned(slot) ? 1 : 2;
    };
    slots.sort((a, b) => rank(a) - rank(b) || tasks.order[a]! - tasks.order[b]!);
    for (const slot of slots) this.options.serialKeys.add(slot);
  }

  /** Call when a task has entered its mailbox, before it is added to the ready queues. */
  entered(slot: number): void {
    if (this.needsKey(slot)) this.options.serialKeys.add(slot);
  }

  /** Call when it is committed that the busy policy of a task was applied. */
  admitted(slot: number): void {
    this.reconsider(slot);
  }

  /** Call when the end of a task is committed. */
  ended(slot: number): void {
    const { state, serialKeys } = this.options;
    if (state.tasks.flags[slot]! & Flag.serial) this.reconsider(serialKeys.remove(slot));
  }

  /** Call when the holder of a task is told to abort. The key stays busy while the handler may be running. */
  aborted(slot: number): void {
    const { state, serialKeys, leaseTable, abortedLeases, clock, poll } = this.options;
    if (!serialKeys.queueOf(slot)) return;
    const unlock = serialKeys.lock(slot);
    abortedLeases.whenStopped(leaseTable.leaseOf(slot), leaseTable.isReachable(slot), () => {
      const holder = unlock();
      if (holder === NONE) return;
      const mailbox = state.tasks.mailbox[holder]!;
      this.reconsider(holder);
      // Deferred, because the caller may be in the middle of a batch of settlements.
      clock.soon(() => poll(mailbox));
    });
  }

  /** Whether a session may reclaim a queued task: no other task with its key has started and not ended. */
  allowsReclaim(slot: number): boolean {
    const { serialKeys, leaseTable, uncommitted } = this.options;
    const holder = serialKeys.queueOf(slot)?.holder ?? slot;
    if (holder === slot || leaseTable.hasEnded(holder)) return true;
    const isIdle = uncommitted.transition[holder] === PendingTransition.none && !leaseTable.isHeld(holder);
    return isIdle && !this.hasReturned(holder);
  }

  /** Call when a session has reclaimed a task. The task is running, so it takes the key from one that waits. */
  reclaimed(slot: number): void {
    const { serialKeys } = this.options;
    if (serialKeys.queueOf(slot)) this.reconsider(serialKeys.transfer(slot));
  }

  /** Whether the log shows that a task without a lease is between two deliveries. A replayed dead letter starts anew. */
  private hasReturned(slot: number): boolean {
    const { deliveries, flags } = this.options.state.tasks;
    return deliveries[slot]! > 0 && !(flags[slot]! & Flag.replayed);
  }

  private needsKey(slot: number): boolean {
    const { flags, kind, state } = this.options.state.tasks;
    return (flags[slot]! & Flag.serial) !== 0 && kind[slot] === Kind.task && state[slot] !== State.dead;
  }

  /** Blocks or unblocks a task that has lost or gained its key. */
  private reconsider(slot: number): void {
    const { state, ready, mark } = this.options;
    if (!ready.has(slot)) return;
    ready.remove(slot);
    ready.add(slot);
    mark(state.tasks.mailbox[slot]!);
  }
}
