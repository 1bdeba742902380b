import type { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import type { IsKeyMoving } from '../../../core/shard/moving-keys.ts';
import type { SerialKeys, SerialQueue } from '../../../core/shard/serial-keys.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Flag, Kind, NONE, State } from '../../../core/shard/task-table.ts';
import type { Clock } from '../../../std/clock.ts';
import type { AbortedLeases } from './aborted-leases.ts';
import type { LeaseTable } from './lease-table.ts';
import { PendingTransition, type Uncommitted } from '../log/uncommitted.ts';
import { hasRunKey } from '../base/serial-key.ts';
import { RunIndex } from './run-index.ts';

/** Options of {@link KeyScheduler}. */
export interface KeySchedulerOptions {
  readonly state: ShardState;
  readonly serialKeys: SerialKeys;
  readonly ready: ReadyQueues;
  readonly leaseTable: LeaseTable;
  readonly uncommitted: Uncommitted;
  readonly abortedLeases: AbortedLeases;
  readonly clock: Clock;
  readonly isKeyMoving: IsKeyMoving;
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
  /** Kept here, because every run has a serial key. */
  readonly runIndex: RunIndex;
  private readonly options: KeySchedulerOptions;
  /** The keys whose earlier tasks are in another shard, each with the function that unlocks it. */
  private readonly awaited = new Map<SerialQueue, () => number>();

  constructor(options: KeySchedulerOptions) {
    this.options = options;
    this.runIndex = new RunIndex(options.state);
  }

  /** Assigns the keys after a replay. Call before the ready queues are rebuilt. */
  rebuild(): void {
    const { state, serialKeys } = this.options;
    const { tasks } = state;
    const slots: number[] = [];
    for (const slot of tasks.slots()) if (this.needsKey(slot)) slots.push(slot);
    // A task that has started keeps its key, although a replayed dead letter may be earlier.
    const rank = (slot: number): number => {
      if (tasks.state[slot] === State.leased) return 0;
      return this.hasReturned(slot) ? 1 : 2;
    };
    slots.sort((a, b) => rank(a) - rank(b) || (serialKeys.precedes(a, b) ? -1 : 1));
    for (const slot of slots) this.add(slot);
  }

  /**
   * Call when a task has entered its mailbox, before it is added to the ready queues. A task that was replayed, imported
   * or migrated takes the key from a later one that has not started, as it would in {@link rebuild}.
   */
  entered(slot: number): void {
    if (!this.needsKey(slot)) return;
    const { serialKeys } = this.options;
    const { holder } = this.add(slot);
    if (holder === slot || this.hasStarted(holder)) return;
    if (this.hasReturned(slot) || serialKeys.precedes(slot, holder))
      this.reconsider(serialKeys.transfer(slot));
  }

  /** Call when the rules have changed. The first tasks of a key may leave before the others, or may be coming back. */
  rulesChanged(): void {
    const { state, serialKeys } = this.options;
    for (const slot of state.tasks.slots()) {
      if (!this.needsKey(slot) || serialKeys.queueOf(slot)?.holder !== slot) continue;
      this.add(slot);
      this.reconsider(slot);
    }
  }

  /** Call when keys may have stopped moving. */
  movesChanged(): void {
    for (const [queue, unlock] of this.awaited) {
      if (this.options.isKeyMoving(queue.mailbox, queue.key)) continue;
      this.awaited.delete(queue);
      this.unlocked(unlock());
    }
  }

  /** Whether a worker has or had the task since it was accepted or replayed, or a transition of the task is pending. */
  hasStarted(slot: number): boolean {
    const { leaseTable, uncommitted } = this.options;
    return (
      uncommitted.transition[slot] !== PendingTransition.none ||
      leaseTable.isLeased(slot) ||
      this.hasReturned(slot)
    );
  }

  /** Whether another task of the key goes first. A task that is ending or migrating does not count. */
  isBehindAnother(slot: number): boolean {
    const { serialKeys, leaseTable } = this.options;
    const holder = serialKeys.queueOf(slot)?.holder ?? slot;
    return holder !== slot && (!leaseTable.hasEnded(holder) || this.firstWaitingBefore(slot) !== NONE);
  }

  /**
   * The first task that waits for the same key and precedes this one, or `NONE`. Removes waiting tasks whose end is not
   * committed yet, so that a burst of tasks with one key takes linear time.
   */
  firstWaitingBefore(slot: number): number {
    const { serialKeys, leaseTable } = this.options;
    const { waiting } = serialKeys.queueOf(slot)!;
    while (waiting.length > 0 && serialKeys.precedes(waiting[0]!, slot)) {
      if (!leaseTable.hasEnded(waiting[0]!)) return waiting[0]!;
      serialKeys.remove(waiting[0]!);
    }
    return NONE;
  }

  /** Call when the log records that the task's busy policy was applied. */
  admitted(slot: number): void {
    this.reconsider(slot);
  }

  /** Call when the end of a task is committed. */
  ended(slot: number): void {
    const { serialKeys } = this.options;
    this.runIndex.remove(slot);
    if (serialKeys.queueOf(slot)) this.reconsider(serialKeys.remove(slot));
  }

  /** Call when the holder of a task is told to abort. The key stays busy while the handler may be running. */
  aborted(slot: number): void {
    const { serialKeys, leaseTable, abortedLeases } = this.options;
    if (!serialKeys.queueOf(slot)) return;
    const unlock = serialKeys.lock(slot);
    abortedLeases.whenStopped(leaseTable.leaseOf(slot), leaseTable.isReachable(slot), () =>
      this.unlocked(unlock()),
    );
  }

  /** Whether a session may reclaim a queued task: no other task with its key has started and not ended. */
  allowsReclaim(slot: number): boolean {
    const { serialKeys, leaseTable } = this.options;
    const holder = serialKeys.queueOf(slot)?.holder ?? slot;
    return holder === slot || leaseTable.hasEnded(holder) || !this.hasStarted(holder);
  }

  /** Call when a session has reclaimed a task. The task is running, so it takes the key from one that waits. */
  reclaimed(slot: number): void {
    const { serialKeys } = this.options;
    if (serialKeys.queueOf(slot)) this.reconsider(serialKeys.transfer(slot));
  }

  /** Adds a task to the queue of its key, which stays locked while the key is moving to this shard. */
  private add(slot: number): SerialQueue {
    const { serialKeys, isKeyMoving } = this.options;
    const queue = serialKeys.add(slot);
    this.runIndex.add(slot);
    if (isKeyMoving(queue.mailbox, queue.key) && !this.awaited.has(queue))
      this.awaited.set(queue, serialKeys.lock(slot));
    return queue;
  }

  /** Delivers the holder of a key that was unlocked, if the key has one. */
  private unlocked(holder: number): void {
    if (holder === NONE) return;
    const { state, clock, poll } = this.options;
    const mailbox = state.tasks.mailbox[holder]!;
    this.reconsider(holder);
    // Deferred, because the caller may be in the middle of a batch of settlements.
    clock.soon(() => poll(mailbox));
  }

  /** Whether the log shows that a task without a lease is between two deliveries. A replayed dead letter starts anew. */
  private hasReturned(slot: number): boolean {
    const { deliveries, flags } = this.options.state.tasks;
    return deliveries[slot]! > 0 && !(flags[slot]! & Flag.replayed);
  }

  private needsKey(slot: number): boolean {
    const { flags, kind, state } = this.options.state.tasks;
    if (kind[slot] !== Kind.task || state[slot] === State.dead) return false;
    return (flags[slot]! & Flag.serial) !== 0 || hasRunKey(this.options.state, slot);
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
