import { ChurnMap } from '../../std/collections/churn-map.ts';
import { namespaceOf } from '../namespace.ts';

/** A task that was written to a subscriber without acknowledgements. */
export interface Awaited {
  readonly mailbox: string;
  readonly type: string;
  /**
   * The agent that published the task, followed by `#<session>` if the result goes to that session. Empty once the
   * result has arrived.
   */
  readonly requester: string;
  /** Unix milliseconds, if known. Used only for metrics, and not part of checkpoints. */
  readonly acceptedAt?: number;
  readonly deliveredAt?: number;
}

interface Entry {
  readonly id: string;
  readonly awaited: Awaited;
  readonly share: Share;
  /** The earlier task with the same id in another mailbox. */
  other: Entry | undefined;
  known: boolean;
}

/** The entries of one namespace. */
interface Share {
  /** In order of arrival. A Map would have to skip all deleted entries to find the oldest one. */
  queue: Entry[];
  oldest: number;
  count: number;
  text: number;
}

/** The default limit for the total length of all names, in UTF-16 units. Their checkpoint must fit into a record. */
const TEXT = 1_500_000;
/** How many deleted entries the queue may hold before it is compacted. */
const DEAD = 1024;

/**
 * The reply addresses of tasks that were delivered without a lease. Results of such tasks carry only the task id.
 *
 * The last `capacity` tasks are kept, or fewer if their names are very long. Eviction starts in the namespace with the
 * highest usage, so that no namespace can make others lose their results. A broadcast counts as one task in each of its
 * mailboxes.
 */
export class PendingReplies {
  private readonly tasks = new ChurnMap<string, Entry>();
  private readonly shares = new Map<string, Share>();
  private readonly capacity: number;
  private readonly longest: number;
  private count = 0;
  private text = 0;

  constructor(capacity = 16_384, longest = TEXT) {
    this.capacity = capacity;
    this.longest = longest;
  }

  get size(): number {
    return this.count;
  }

  add(id: string, awaited: Awaited): void {
    this.delete(id, awaited.mailbox);
    const share = this.shareOf(awaited.mailbox);
    const entry: Entry = { id, awaited, share, other: this.tasks.get(id), known: true };
    this.tasks.set(id, entry);
    share.queue.push(entry);
    this.change(entry, 1);
    while (this.count > this.capacity) this.forgetOldest('count');
    while (this.text > this.longest) this.forgetOldest('text');
  }

  /** The task with that id in that mailbox, or the latest one in any mailbox if none is given. */
  get(id: string, mailbox?: string): Awaited | undefined {
    return this.find(id, (one) => mailbox === undefined || one === mailbox);
  }

  /** The latest task with that id in a mailbox for which `fits` returns true. */
  find(id: string, fits: (mailbox: string) => boolean): Awaited | undefined {
    let entry = this.tasks.get(id);
    while (entry && !fits(entry.awaited.mailbox)) entry = entry.other;
    return entry?.awaited;
  }

  delete(id: string, mailbox: string): void {
    let later: Entry | undefined;
    let entry = this.tasks.get(id);
    while (entry && entry.awaited.mailbox !== mailbox) {
      later = entry;
      entry = entry.other;
    }
    if (!entry) return;
    if (later) later.other = entry.other;
    else if (entry.other) this.tasks.set(id, entry.other);
    else this.tasks.delete(id);
    entry.known = false;
    this.change(entry, -1);
    const { share } = entry;
    if (share.count === 0) this.shares.delete(namespaceOf(mailbox));
    else if (share.queue.length > 2 * share.count + DEAD) {
      share.queue = share.queue.filter(({ known }) => known);
      share.oldest = 0;
    }
  }

  /** All tasks, the oldest of each namespace first. */
  *entries(): Generator<[string, Awaited]> {
    for (const { queue } of this.shares.values())
      for (const { id, awaited, known } of queue) if (known) yield [id, awaited];
  }

  /** Deletes all entries, before a checkpoint is loaded. */
  clear(): void {
    this.tasks.clear();
    this.shares.clear();
    this.count = 0;
    this.text = 0;
  }

  private shareOf(mailbox: string): Share {
    const namespace = namespaceOf(mailbox);
    let share = this.shares.get(namespace);
    if (!share) this.shares.set(namespace, (share = { queue: [], oldest: 0, count: 0, text: 0 }));
    return share;
  }

  private change(entry: Entry, by: 1 | -1): void {
    const text = by * textOf(entry);
    entry.share.count += by;
    entry.share.text += text;
    this.count += by;
    this.text += text;
  }

  /** Evicts the oldest task of the namespace with the highest usage by this measure. */
  private forgetOldest(most: 'count' | 'text'): void {
    const share = [...this.shares.values()].reduce((one, other) => (other[most] > one[most] ? other : one));
    while (!share.queue[share.oldest]!.known) share.oldest++;
    const { id, awaited } = share.queue[share.oldest++]!;
    this.delete(id, awaited.mailbox);
  }
}

function textOf({ id, awaited: { mailbox, type, requester } }: Entry): number {
  return id.length + mailbox.length + type.length + requester.length;
}
