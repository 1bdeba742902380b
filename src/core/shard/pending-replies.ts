import { ChurnMap } from '../../std/collections/churn-map.ts';
import { namespaceOf } from '../namespace.ts';

/** A task that was written to a subscriber without acknowledgements. */
export interface PendingReply {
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
  readonly reply: PendingReply;
  readonly share: NamespaceEntries;
  /** The earlier task with the same id in another mailbox. */
  other: Entry | undefined;
  isLive: boolean;
}

/** The entries of one namespace. */
interface NamespaceEntries {
  /** In order of arrival. A Map would have to skip all deleted entries to find the oldest one. */
  queue: Entry[];
  oldest: number;
  count: number;
  text: number;
}

/** The default limit for the total length of all names, in UTF-16 units. Their checkpoint must fit into a record. */
const MAX_TEXT_LENGTH = 1_500_000;
/** How many deleted entries the queue may hold before it is compacted. */
const MAX_TOMBSTONES = 1024;

/**
 * The reply addresses of tasks that were delivered without a lease. Results of such tasks carry only the task id.
 *
 * The last `capacity` tasks are kept, or fewer if their names are very long. Eviction starts in the namespace with the
 * highest usage, so that no namespace can make others lose their results. A broadcast counts as one task in each of its
 * mailboxes.
 */
export class PendingReplies {
  /** Is called with the mailbox of each task that has to make room. It must not change the state. */
  onEvicted: ((mailbox: string) => void) | undefined;
  private readonly tasks = new ChurnMap<string, Entry>();
  private readonly namespaces = new Map<string, NamespaceEntries>();
  private readonly capacity: number;
  private readonly maxTextLength: number;
  private count = 0;
  private text = 0;

  constructor(capacity = 16_384, maxTextLength = MAX_TEXT_LENGTH) {
    this.capacity = capacity;
    this.maxTextLength = maxTextLength;
  }

  get size(): number {
    return this.count;
  }

  add(id: string, reply: PendingReply): void {
    this.delete(id, reply.mailbox);
    const share = this.entriesOf(reply.mailbox);
    const entry: Entry = { id, reply, share, other: this.tasks.get(id), isLive: true };
    this.tasks.set(id, entry);
    share.queue.push(entry);
    this.account(entry, 1);
    while (this.count > this.capacity) this.evictOldest('count');
    while (this.text > this.maxTextLength) this.evictOldest('text');
  }

  /** The task with that id in that mailbox, or the latest one in any mailbox if none is given. */
  get(id: string, mailbox?: string): PendingReply | undefined {
    return this.find(id, (one) => mailbox === undefined || one === mailbox);
  }

  /** The latest task with that id in a mailbox for which `matches` returns true. */
  find(id: string, matches: (mailbox: string) => boolean): PendingReply | undefined {
    let entry = this.tasks.get(id);
    while (entry && !matches(entry.reply.mailbox)) entry = entry.other;
    return entry?.reply;
  }

  delete(id: string, mailbox: string): void {
    let later: Entry | undefined;
    let entry = this.tasks.get(id);
    while (entry && entry.reply.mailbox !== mailbox) {
      later = entry;
      entry = entry.other;
    }
    if (!entry) return;
    if (later) later.other = entry.other;
    else if (entry.other) this.tasks.set(id, entry.other);
    else this.tasks.delete(id);
    entry.isLive = false;
    this.account(entry, -1);
    const { share } = entry;
    if (share.count === 0) this.namespaces.delete(namespaceOf(mailbox));
    else if (share.queue.length > 2 * share.count + MAX_TOMBSTONES) {
      share.queue = share.queue.filter(({ isLive }) => isLive);
      share.oldest = 0;
    }
  }

  /** All tasks, the oldest of each namespace first. */
  *entries(): Generator<[string, PendingReply]> {
    for (const { queue } of this.namespaces.values())
      for (const { id, reply, isLive } of queue) if (isLive) yield [id, reply];
  }

  /** Deletes all entries, before a checkpoint is loaded. */
  clear(): void {
    this.tasks.clear();
    this.namespaces.clear();
    this.count = 0;
    this.text = 0;
  }

  private entriesOf(mailbox: string): NamespaceEntries {
    const namespace = namespaceOf(mailbox);
    let share = this.namespaces.get(namespace);
    if (!share) this.namespaces.set(namespace, (share = { queue: [], oldest: 0, count: 0, text: 0 }));
    return share;
  }

  private account(entry: Entry, by: 1 | -1): void {
    const text = by * textLength(entry);
    entry.share.count += by;
    entry.share.text += text;
    this.count += by;
    this.text += text;
  }

  /** Evicts the oldest task of the namespace with the highest usage by this measure. */
  private evictOldest(measure: 'count' | 'text'): void {
    const share = [...this.namespaces.values()].reduce((one, other) =>
      other[measure] > one[measure] ? other : one,
    );
    while (!share.queue[share.oldest]!.isLive) share.oldest++;
    const { id, reply } = share.queue[share.oldest++]!;
    this.delete(id, reply.mailbox);
    this.onEvicted?.(reply.mailbox);
  }
}

function textLength({ id, reply: { mailbox, type, requester } }: Entry): number {
  return id.length + mailbox.length + type.length + requester.length;
}
