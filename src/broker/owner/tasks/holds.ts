import type { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Subscriptions } from '../../../core/shard/subscription.ts';
import { acceptsType } from '../../../core/shard/subscription.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import type { Consumer } from '../queues/consumer.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { EventWriter, Holder } from '../streams/event-writer.ts';
import type { TaskTimers } from '../queues/task-timers.ts';

/** The delay before a trial run, as a share of the time since the hold began or a worker attached. */
const DELAY_SHARE = 1 / 2;
/** The delay of a task that waits only for a new worker or a wake. */
const YEAR_MS = 365 * 24 * 3_600_000;
/** A mailbox starts its next trial run this long after one has held its task again, or after a slow one has begun. */
const TRIAL_GAP_MS = 50;
const SLOW_TRIAL_MS = 1000;

interface HeldTask {
  readonly mailbox: MailboxHolds;
  /** The workers that have held the task. */
  readonly tried: WeakSet<Consumer>;
  /** Its turn has come, but it is not in the ready queues yet. */
  isAdmitted: boolean;
}

/** The held tasks of one mailbox or partition. A task is in neither set from its turn until the end of its trial run. */
interface MailboxHolds {
  readonly id: number;
  readonly delayed: Set<number>;
  /** The tasks that wait for their turn, in that order. */
  readonly due: Set<number>;
  count: number;
  /** When the latest worker has attached, in Unix milliseconds. */
  attachedAt: number;
  nextTurn?: Timer | undefined;
}

/** Options of {@link Holds}. */
export interface HoldsOptions {
  readonly state: ShardState;
  readonly ready: ReadyQueues;
  readonly timers: TaskTimers;
  readonly subscriptions: Subscriptions<Consumer>;
  readonly leaseTable: LeaseTable;
  readonly events: EventWriter;
  readonly clock: Clock;
}

/**
 * Schedules the trial runs of held tasks. These tasks are usually the oldest of their mailbox, and would precede all new
 * ones, so they take turns. Only the hold and its delay are in the log: a new owner tries every held task again.
 */
export class Holds {
  private readonly options: HoldsOptions;
  private readonly tasks = new Map<number, HeldTask>();
  private readonly mailboxes = new Map<number, MailboxHolds>();

  constructor(options: HoldsOptions) {
    this.options = options;
  }

  /** The number of held tasks in a mailbox. */
  count(mailbox: number): number {
    return this.mailboxes.get(mailbox)?.count ?? 0;
  }

  /** The workers that have held the task; `undefined` if it is not held. */
  triedBy(slot: number): WeakSet<Consumer> | undefined {
    return this.get(slot)?.tried;
  }

  /** Whether the task is to be tried now, whatever its delay. */
  isAdmitted(slot: number): boolean {
    return this.get(slot)?.isAdmitted === true;
  }

  /** Holds a leased task. Returns the least delay for its requeue, in milliseconds. */
  hold(slot: number, holder: Holder, reason: string, now: number): number {
    const { state, subscriptions, leaseTable, events } = this.options;
    if (state.tasks.kind[slot] !== Kind.task) return 0;
    const since = events.hold(slot, holder, reason, now);
    const known = this.get(slot);
    const { mailbox, tried } = known ?? this.add(slot);
    const worker = leaseTable.consumer(slot);
    if (worker) tried.add(worker);
    mailbox.delayed.add(slot);
    if (known) this.scheduleTurn(mailbox, TRIAL_GAP_MS);
    // Any other worker may have the old code, so the delay grows slowly until all have had the task.
    const type = state.types.text(state.tasks.type[slot]!);
    const untried = subscriptions
      .workers(mailbox.id)
      .filter((one) => !tried.has(one) && acceptsType(one, type));
    // If the output differs between trial runs, each of them stores it again.
    if (untried.length === 0 && known && events.endsWithOutput(slot)) return YEAR_MS;
    return Math.floor((DELAY_SHARE * (now - Math.max(since, mailbox.attachedAt))) / (1 + untried.length));
  }

  /** Call for each task from a former owner, another shard or a backup. */
  adopt(slot: number): void {
    const { state, ready, leaseTable } = this.options;
    if (!state.streams.get(slot)?.journal.hold) return;
    const { mailbox } = this.add(slot);
    if (leaseTable.isLeased(slot)) return;
    ready.remove(slot);
    this.makeDue(mailbox, slot);
  }

  /** Call for each new attachment. A new worker may have other code, so the held tasks of its mailbox become due. */
  attached({ mailbox: id, listener }: Consumer): void {
    const mailbox = this.mailboxes.get(id);
    if (!mailbox || listener) return;
    mailbox.attachedAt = this.options.clock.now();
    for (const slot of mailbox.delayed) this.makeDue(mailbox, slot);
    this.scheduleTurn(mailbox, 0);
  }

  /** Call when a task is due. If the result is true, the task's timer fires again when its turn has come. */
  withholds(slot: number): boolean {
    const task = this.get(slot);
    if (!task) return false;
    const { isAdmitted, mailbox } = task;
    task.isAdmitted = false;
    this.options.timers.expiry(slot);
    if (!isAdmitted) this.makeDue(mailbox, slot);
    return !isAdmitted;
  }

  /** Tries a held task now. Returns false if the task is not held. */
  admit(slot: number): boolean {
    const { ready, timers, leaseTable } = this.options;
    const task = this.get(slot);
    if (!task) return false;
    task.mailbox.delayed.delete(slot);
    task.mailbox.due.delete(slot);
    // The timer of a leased task would end its run.
    task.isAdmitted = !leaseTable.isLeased(slot) && !ready.has(slot);
    if (task.isAdmitted) timers.after(slot, 0);
    return true;
  }

  /** Call when the events or the summary of a task have changed. */
  changed(slot: number): void {
    if (this.get(slot) && !this.options.events.journalOf(slot).hold) this.clear(slot);
  }

  /** Call when the slot is about to be freed. */
  clear(slot: number): void {
    const mailbox = this.get(slot)?.mailbox;
    if (!mailbox) return;
    const wasWaiting = [mailbox.delayed.delete(slot), mailbox.due.delete(slot)].includes(true);
    this.tasks.delete(slot);
    // Each task that continues admits two others, so that a rollback soon has the full speed of its workers.
    if (!wasWaiting) for (const next of mailbox.due.values().take(2)) this.admit(next);
    if (--mailbox.count > 0) return;
    mailbox.nextTurn?.cancel();
    this.mailboxes.delete(mailbox.id);
  }

  /** Stops all timers. */
  close(): void {
    for (const { nextTurn } of this.mailboxes.values()) nextTurn?.cancel();
  }

  private get(slot: number): HeldTask | undefined {
    return this.tasks.size === 0 ? undefined : this.tasks.get(slot);
  }

  private add(slot: number): HeldTask {
    const id = this.options.state.tasks.mailbox[slot]!;
    const mailbox: MailboxHolds = this.mailboxes.get(id) ?? {
      id,
      delayed: new Set(),
      due: new Set(),
      count: 0,
      attachedAt: 0,
    };
    const task = { mailbox, tried: new WeakSet<Consumer>(), isAdmitted: false };
    mailbox.count++;
    this.mailboxes.set(id, mailbox);
    this.tasks.set(slot, task);
    return task;
  }

  private makeDue(mailbox: MailboxHolds, slot: number): void {
    mailbox.delayed.delete(slot);
    mailbox.due.add(slot);
    if (!mailbox.nextTurn) this.scheduleTurn(mailbox, 0);
  }

  private scheduleTurn(mailbox: MailboxHolds, ms: number): void {
    const { clock, ready, subscriptions } = this.options;
    mailbox.nextTurn?.cancel();
    mailbox.nextTurn = clock.after(ms, () => {
      mailbox.nextTurn = undefined;
      const [slot] = mailbox.due;
      if (slot === undefined) return;
      // Without workers, one ready task shows the demand. More of them would all run when the first worker attaches.
      if (subscriptions.hasWorkers(mailbox.id) || ready.count(mailbox.id) === 0) this.admit(slot);
      this.scheduleTurn(mailbox, SLOW_TRIAL_MS);
    });
  }
}
