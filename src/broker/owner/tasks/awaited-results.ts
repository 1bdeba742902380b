import { sessionOfQueue } from '../../../core/mailbox-name.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Subscriptions } from '../../../core/shard/subscription.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Consumer } from '../queues/consumer.ts';
import type { OutboxRelay } from '../log/outbox-relay.ts';

/** How long a direct result waits for credit of its session, in milliseconds. */
const CREDIT_WAIT_MS = 1000;

/** Options of {@link AwaitedResults}. */
export interface AwaitedResultsOptions {
  readonly state: ShardState;
  readonly shardMap: ShardMap;
  readonly clock: Clock;
  readonly subscriptions: Subscriptions<Consumer>;
  readonly outboxRelay: OutboxRelay;
  /** Whether the session is disconnected but may still resume. */
  readonly isAway: (session: string) => boolean;
  /** Whether the result of a sub-task waits until its root has counted the end. */
  readonly isWithheld: (slot: number) => boolean;
  readonly dispatcher: () => { readonly isOpen: boolean; readonly isPaused: boolean };
  /** Passes the results with these orders to the migrator, which asks {@link AwaitedResults.keeps} again. */
  readonly recheck: (orders: readonly number[]) => void;
  /** Schedules a step of the migrator. */
  readonly scheduleStep: () => void;
}

/**
 * Decides how long a direct result without a lease stays in the shard of its task. The `Migrator` moves the other direct
 * results to the shard of their reply mailbox.
 */
export class AwaitedResults {
  private readonly options: AwaitedResultsOptions;
  private kept: number[] = [];
  private hasSessionLeft = false;

  constructor(options: AwaitedResultsOptions) {
    this.options = options;
  }

  /** The orders of the results that wait for {@link reconsider}. Most have ended by then. */
  get orders(): readonly number[] {
    return this.kept;
  }

  /** Whether a direct result stays for now. Remembers the result if so. */
  keeps(slot: number): boolean {
    const { state, shardMap, outboxRelay, isWithheld } = this.options;
    const stays =
      isWithheld(slot) ||
      this.isAwaited(slot) ||
      outboxRelay.isFailing(shardMap.shardOf(state.mailboxes.name(state.tasks.mailbox[slot]!)));
    if (stays) this.kept.push(state.tasks.order[slot]!);
    return stays;
  }

  /** Checks the results that were kept. */
  reconsider(): void {
    const { kept } = this;
    this.hasSessionLeft = false;
    this.clear();
    this.options.recheck(kept);
  }

  /** Call when a consumer has left the mailbox. Many sessions may leave at once, so they share one check. */
  detached(mailbox: number): void {
    const { mailboxes } = this.options.state;
    if (this.kept.length === 0 || !mailboxes.isReplyQueue(mailbox) || mailboxes.queued[mailbox] === 0) return;
    this.hasSessionLeft = true;
    this.options.scheduleStep();
  }

  /** Call before each step of the migrator. */
  beforeStep(): void {
    if (this.hasSessionLeft) this.reconsider();
  }

  /** Forgets all results. Call before all tasks are scanned. */
  clear(): void {
    this.kept = [];
  }

  /** A session that has yet to report its leases may hold the result, and could not settle it after a move. */
  private isAwaited(slot: number): boolean {
    const { state, subscriptions, isAway, dispatcher, clock } = this.options;
    const { isOpen, isPaused } = dispatcher();
    if (!isOpen) return true;
    if (isPaused) return false;
    const queue = state.tasks.mailbox[slot]!;
    if (!subscriptions.hasWorkers(queue)) return isAway(sessionOfQueue(state.mailboxes.name(queue)));
    // The clock may have been set back.
    return Math.abs(clock.now() - state.tasks.accepted[slot]!) < CREDIT_WAIT_MS;
  }
}
