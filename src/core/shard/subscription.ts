import { NONE } from './task-table.ts';

/** A session's subscription to a mailbox, as the owner of the mailbox sees it. */
export interface Attachment {
  /** Unique within the shard. The lease table refers to the holder of a task by this id. */
  readonly id: number;
  readonly mailbox: number;
  readonly listener: boolean;
  /** Whether it is a listener that ends the tasks of a mailbox without workers. */
  readonly consumes: boolean;
  /** The session's key. */
  readonly session: string;
  /** Whether it accepts only tasks of {@link types}. */
  readonly filtered: boolean;
  readonly types: ReadonlySet<string>;
  /** The maximum number of tasks that it may hold at a time. */
  readonly window: number;
  readonly inFlight: number;
  /** Its index among the workers or the listeners of its mailbox. Maintained by {@link Subscriptions}. */
  index: number;
  /**
   * Its neighbours in the round-robin ring of its mailbox, while it is in the ring. Maintained by {@link
   * Subscriptions}.
   */
  next: this | undefined;
  previous: this | undefined;
}

/** How the next worker of a mailbox is chosen among those with free credit. */
export type Balance = 'round-robin' | 'capacity';

interface Receivers<A> {
  workers: A[];
  listeners: A[];
  /**
   * The front of the rotation: a ring of the workers with free credit. Workers without credit are removed lazily, when
   * they reach the front.
   */
  front: A | undefined;
  /** How many receivers accept only some types. */
  filtered: number;
}

/** The shared empty list. Never modified. */
const EMPTY: never[] = [];

/** How many workers `capacity` compares: enough to find a good one, and still fast with 100,000 workers. */
const MAX_COMPARED = 64;

/**
 * The attachments of each mailbox of a shard, and the choice of the worker for the next task. Attaching, detaching and
 * choosing take constant time, however many workers share a mailbox.
 */
export class Subscriptions<A extends Attachment> {
  private readonly byMailbox: (Receivers<A> | undefined)[] = [];
  private readonly byId: (A | undefined)[] = [];
  private readonly free: number[] = [];
  /** How many workers {@link choose} compares. */
  private readonly compared: number;

  constructor(balance: Balance) {
    this.compared = balance === 'capacity' ? MAX_COMPARED : 1;
  }

  /** An unused id for a new attachment. */
  nextId(): number {
    return this.free.pop() ?? this.byId.length;
  }

  add(attachment: A): void {
    this.byId[attachment.id] = attachment;
    const { mailbox, listener, filtered } = attachment;
    let receivers = this.byMailbox[mailbox];
    if (!receivers) {
      receivers = { workers: EMPTY, listeners: EMPTY, front: undefined, filtered: 0 };
      this.byMailbox[mailbox] = receivers;
    }
    if (listener) receivers.listeners = appended(receivers.listeners, attachment);
    else receivers.workers = appended(receivers.workers, attachment);
    if (filtered) receivers.filtered++;
    this.credited(attachment);
  }

  remove(attachment: A): void {
    if (this.byId[attachment.id] !== attachment) return;
    this.byId[attachment.id] = undefined;
    this.free.push(attachment.id);
    const receivers = this.byMailbox[attachment.mailbox]!;
    if (attachment.listener) receivers.listeners = swapRemoved(receivers.listeners, attachment);
    else receivers.workers = swapRemoved(receivers.workers, attachment);
    if (attachment.next) leaveRotation(receivers, attachment);
    if (attachment.filtered) receivers.filtered--;
    if (receivers.workers.length + receivers.listeners.length === 0)
      this.byMailbox[attachment.mailbox] = undefined;
  }

  /** Call when the attachment may have free credit again. */
  credited(attachment: A): void {
    if (attachment.listener || attachment.inFlight >= attachment.window) return;
    if (attachment.next === undefined && this.byId[attachment.id] === attachment)
      enterRotation(this.byMailbox[attachment.mailbox]!, attachment);
  }

  get(id: number): A | undefined {
    return id === NONE ? undefined : this.byId[id];
  }

  workers(mailbox: number): readonly A[] {
    return this.byMailbox[mailbox]?.workers ?? EMPTY;
  }

  /** Whether the mailbox has workers. Avoids reading the list, which usually misses the CPU cache. */
  hasWorkers(mailbox: number): boolean {
    return this.workers(mailbox) !== EMPTY;
  }

  listeners(mailbox: number): readonly A[] {
    return this.byMailbox[mailbox]?.listeners ?? EMPTY;
  }

  /** The listeners of the mailbox that consume. */
  consumingListeners(mailbox: number): readonly A[] {
    return this.listeners(mailbox).filter(({ consumes }) => consumes);
  }

  /** Whether the mailbox has a worker, or a listener that consumes. */
  isServed(mailbox: number): boolean {
    return this.hasWorkers(mailbox) || this.listeners(mailbox).some(({ consumes }) => consumes);
  }

  /** Whether some receiver of the mailbox accepts only some types. */
  filtered(mailbox: number): boolean {
    return (this.byMailbox[mailbox]?.filtered ?? 0) > 0;
  }

  /** Whether the mailbox has any attachment. */
  attachedTo(mailbox: number): boolean {
    return this.byMailbox[mailbox] !== undefined;
  }

  /** Visits all attachments. */
  forEach(visit: (attachment: A) => void): void {
    for (const attachment of this.byId) if (attachment) visit(attachment);
  }

  /** The mailboxes that have attachments. */
  *mailboxes(): Generator<number> {
    for (const [mailbox, receivers] of this.byMailbox.entries()) if (receivers) yield mailbox;
  }

  /** Whether some worker of the mailbox has free credit. */
  hasFreeWorker(mailbox: number): boolean {
    const receivers = this.byMailbox[mailbox];
    while (receivers?.front && receivers.front.inFlight >= receivers.front.window)
      leaveRotation(receivers, receivers.front);
    return receivers?.front !== undefined;
  }

  /** Whether some worker that has free credit accepts the type and is `eligible`. Does not advance the rotation. */
  hasFreeWorkerFor(mailbox: number, type: string, eligible?: (worker: A) => boolean): boolean {
    if (!this.hasFreeWorker(mailbox)) return false;
    const front = this.byMailbox[mailbox]!.front!;
    for (let worker = front; ; worker = worker.next!) {
      if (worker.inFlight < worker.window && acceptsType(worker, type) && eligible?.(worker) !== false)
        return true;
      if (worker.next === front) return false;
    }
  }

  /**
   * Chooses the worker for the next task of that type, among those that have free credit, accept the type, and are
   * `eligible` and `ready`: round-robin, or the one with the largest free share of its window. Workers that are full or
   * not ready are skipped until they are {@link credited} again.
   */
  choose(
    mailbox: number,
    type: string,
    ready: (worker: A) => boolean,
    eligible?: (worker: A) => boolean,
  ): A | undefined {
    const receivers = this.byMailbox[mailbox];
    if (!receivers) return undefined;
    const last = receivers.front?.previous;
    let best: A | undefined;
    let bestShare = 0;
    for (let next = receivers.front, left = this.compared; next && left > 0;) {
      const worker = next;
      next = worker === last ? undefined : worker.next;
      const credit = worker.window - worker.inFlight;
      const fits = acceptsType(worker, type) && (eligible === undefined || eligible(worker));
      if (credit <= 0 || (fits && !ready(worker))) leaveRotation(receivers, worker);
      else if (fits) {
        left--;
        const share = credit / worker.window;
        if (share <= bestShare) continue;
        bestShare = share;
        best = worker;
      }
    }
    if (best && best.next !== best) {
      leaveRotation(receivers, best);
      enterRotation(receivers, best);
    }
    return best;
  }
}

/** Adds a worker at the end of the rotation. */
function enterRotation<A extends Attachment>(receivers: Receivers<A>, worker: A): void {
  const front = (receivers.front ??= worker);
  const last = front.previous ?? worker;
  worker.next = front;
  worker.previous = last;
  last.next = front.previous = worker;
}

function leaveRotation<A extends Attachment>(receivers: Receivers<A>, worker: A): void {
  const { next, previous } = worker;
  next!.previous = previous;
  previous!.next = next;
  if (receivers.front === worker) receivers.front = next === worker ? undefined : next;
  worker.next = worker.previous = undefined;
}

/**
 * Appends to a list. An array literal allocates exactly, whereas pushing to an empty array reserves 17 elements, and
 * most mailboxes have a single receiver.
 */
function appended<A extends Attachment>(list: A[], one: A): A[] {
  one.index = list.length;
  if (list.length === 0) return [one];
  list.push(one);
  return list;
}

/** Removes from a list by moving the last element into the gap. */
function swapRemoved<A extends Attachment>(list: A[], { index }: A): A[] {
  const last = list.pop()!;
  if (index < list.length) {
    list[index] = last;
    last.index = index;
  }
  return list.length === 0 ? EMPTY : list;
}

/** Whether the attachment accepts tasks of that type. */
export function acceptsType(attachment: Attachment, type: string): boolean {
  return !attachment.filtered || attachment.types.has(type);
}
