import type { TaskTable } from '../../../core/shard/task-table.ts';
import { NONE } from '../../../core/shard/task-table.ts';
import type { Consumer } from './consumer.ts';
import type { Uncommitted } from '../log/uncommitted.ts';

/** The attachments of one session in a shard. */
interface SessionAttachments {
  readonly consumers: Set<Consumer>;
  /** Whether the attachments track their leases, see `Consumer.slots`. */
  tracksSlots: boolean;
}

/** The leases that one session holds in one mailbox, and that count in no window. */
interface UnassignedLeases {
  readonly key: string;
  readonly slots: Set<number>;
  /** The agent of the last worker that had no credit for these leases. */
  agent: string;
}

/** Options of {@link CreditWindows}. */
export interface CreditWindowsOptions {
  readonly tasks: TaskTable;
  readonly uncommitted: Uncommitted;
  /** Slots of the tasks that the session holds. */
  readonly heldBy: (session: string) => readonly number[];
  /** The attachment in whose window the lease counts. */
  readonly consumer: (slot: number) => Consumer | undefined;
}

/**
 * Tracks the attachments of each session, and in whose window each lease counts.
 *
 * A lease counts in the window of the attachment that it was delivered through. If that attachment was removed, or
 * existed at a former owner, the lease is unassigned. A worker fills its window with the unassigned leases of its
 * session and mailbox before it gets new tasks. A session may attach or detach thousands of busy workers at once, so no
 * operation scans all workers or all leases per attachment.
 */
export class CreditWindows {
  private readonly options: CreditWindowsOptions;
  private readonly sessions = new Map<string, SessionAttachments>();
  /** By {@link keyOf} their session and mailbox, and by slot. */
  private readonly unassigned = new Map<string, UnassignedLeases>();
  private readonly unassignedBySlot = new Map<number, UnassignedLeases>();
  /** Slots of the leases that take no credit, because their handlers wait for sub-tasks. */
  private readonly waiting = new Set<number>();

  constructor(options: CreditWindowsOptions) {
    this.options = options;
  }

  /** The attachments of a session. */
  of(session: string): Iterable<Consumer> {
    return this.sessions.get(session)?.consumers ?? [];
  }

  /** Adds an attachment to its session, and fills its window. */
  attach(consumer: Consumer): void {
    let attached = this.sessions.get(consumer.session);
    if (!attached)
      this.sessions.set(consumer.session, (attached = { consumers: new Set(), tracksSlots: false }));
    attached.consumers.add(consumer);
    if (attached.tracksSlots) consumer.slots = new Set();
    this.fill(consumer);
  }

  /**
   * Removes an attachment. Returns the slots of its leases, which become unassigned, or `undefined` if it was unknown.
   */
  detach(consumer: Consumer): readonly number[] | undefined {
    const { session } = consumer;
    const attached = this.sessions.get(session);
    if (!attached?.consumers.has(consumer)) return undefined;
    const mayHoldLeases = consumer.inFlight > 0 || this.waiting.size > 0;
    if (mayHoldLeases && !attached.tracksSlots) this.trackSlots(session, attached);
    attached.consumers.delete(consumer);
    if (attached.consumers.size === 0) this.sessions.delete(session);
    const slots = [...(consumer.slots ?? [])].filter((slot) => this.options.consumer(slot) === consumer);
    for (const slot of slots) {
      this.uncount(slot, consumer);
      if (!this.isWaiting(slot)) consumer.inFlight--;
      this.addUnassigned(slot, session);
    }
    return slots;
  }

  /** Counts a lease in the window of the worker. */
  count(slot: number, worker: Consumer): void {
    this.options.uncommitted.holder[slot] = worker.id;
    worker.slots?.add(slot);
    if (!this.isWaiting(slot)) worker.inFlight++;
  }

  /** Whether the handler of the task waits for sub-tasks. */
  isWaiting(slot: number): boolean {
    return this.waiting.size > 0 && this.waiting.has(slot);
  }

  /** Frees the credit of a lease, or takes it again, even if the window is full. */
  setWaiting(slot: number, isWaiting: boolean): void {
    if (isWaiting === this.isWaiting(slot)) return;
    if (isWaiting) this.waiting.add(slot);
    else this.waiting.delete(slot);
    const worker = this.options.consumer(slot);
    if (worker) worker.inFlight += isWaiting ? -1 : 1;
  }

  /** Removes a lease from the worker's window. The caller restores the credit. */
  uncount(slot: number, worker: Consumer): void {
    this.options.uncommitted.holder[slot] = NONE;
    worker.slots?.delete(slot);
  }

  /** Adds a lease of the session that belongs to none of its attachments. */
  addUnassigned(slot: number, session: string): void {
    const key = keyOf(session, this.options.tasks.mailbox[slot]!);
    let unassigned = this.unassigned.get(key);
    if (!unassigned) this.unassigned.set(key, (unassigned = { key, slots: new Set(), agent: '' }));
    unassigned.slots.add(slot);
    this.unassignedBySlot.set(slot, unassigned);
  }

  /** Removes a lease from the unassigned ones, if it is among them. */
  removeUnassigned(slot: number): void {
    const unassigned = this.unassignedBySlot.size > 0 ? this.unassignedBySlot.get(slot) : undefined;
    if (!unassigned) return;
    this.unassignedBySlot.delete(slot);
    unassigned.slots.delete(slot);
    if (unassigned.slots.size === 0) this.unassigned.delete(unassigned.key);
  }

  /** The agent that presumably works on an unassigned lease, or ''. */
  agentOf(slot: number): string {
    return this.unassignedBySlot.get(slot)?.agent ?? '';
  }

  /** Moves unassigned leases into the window of an attachment while it has credit. Returns false if they fill it. */
  fill(consumer: Consumer): boolean {
    if (this.unassigned.size === 0 || consumer.listener) return true;
    this.fillFromMailbox(consumer);
    if (consumer.sibling) this.fillFromMailbox(consumer.sibling);
    return consumer.free > 0;
  }

  private fillFromMailbox(worker: Consumer): void {
    const unassigned = this.unassigned.get(keyOf(worker.session, worker.mailbox));
    if (!unassigned || !this.sessions.get(worker.session)?.consumers.has(worker)) return;
    unassigned.agent = worker.spec.agent;
    for (const slot of unassigned.slots) {
      // A shared window must learn of all leases, because other partitions would use their credit.
      if (worker.free === 0 && !worker.spec.lender) return;
      this.removeUnassigned(slot);
      this.count(slot, worker);
    }
  }

  private trackSlots(session: string, attached: SessionAttachments): void {
    attached.tracksSlots = true;
    for (const consumer of attached.consumers) consumer.slots = new Set();
    for (const slot of this.options.heldBy(session)) this.options.consumer(slot)?.slots?.add(slot);
  }
}

function keyOf(session: string, mailbox: number): string {
  return `${session} ${mailbox}`;
}
