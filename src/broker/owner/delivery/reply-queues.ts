import { sessionOfQueue } from '../../../core/mailbox-name.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Subscriptions } from '../../../core/shard/subscription.ts';
import type { Consumer } from '../queues/consumer.ts';

const NO_QUEUES: ReadonlySet<number> = new Set();

/** Options of {@link ReplyQueues}. */
export interface ReplyQueuesOptions {
  readonly state: ShardState;
  readonly subscriptions: Subscriptions<Consumer>;
  /** Whether the session is disconnected but may still resume. */
  readonly isAway: (session: string) => boolean;
  readonly dispatcher: () => { readonly isPaused: boolean };
}

/**
 * The reply queues of a shard, each of which holds the results for one session. When that session has ended or stopped
 * reading results, its queue is an orphan, and other sessions of the agent receive the results.
 *
 * A queue may exist in several shards. Outside the shard of the agent's reply mailbox, it has only direct results.
 */
export class ReplyQueues {
  private readonly options: ReplyQueuesOptions;
  /** By the name of the agent's reply mailbox. */
  private readonly queues = new Map<string, Set<number>>();
  /** The names of the tracked queues by mailbox id, because ids are reused. */
  private readonly trackedNames: (string | undefined)[] = [];
  /** Orphans that may hold more results, by the id of the reply mailbox that serves them. */
  private readonly orphans = new Map<number, Set<number>>();

  constructor(options: ReplyQueuesOptions) {
    this.options = options;
  }

  /** Call when a result has arrived. Tracks the mailbox if it is a reply queue, in case its session ends. */
  track(mailbox: number): void {
    const { mailboxes } = this.options.state;
    if (!mailboxes.isReplyQueue(mailbox)) return;
    const name = mailboxes.name(mailbox);
    if (this.trackedNames[mailbox] === name) return;
    this.trackedNames[mailbox] = name;
    const base = baseOf(name);
    const queues = this.queues.get(base);
    if (queues) queues.add(mailbox);
    else this.queues.set(base, new Set([mailbox]));
  }

  /** Whether this is the name of a reply queue whose session is attached to it, and gets deliveries. */
  isServed(name: string): boolean {
    const { state, subscriptions, dispatcher } = this.options;
    const queue = state.mailboxes.find(name);
    if (queue < 0 || !state.mailboxes.isReplyQueue(queue)) return false;
    return subscriptions.hasWorkers(queue) && !dispatcher().isPaused;
  }

  /** The reply queues that belong to this reply mailbox. */
  of(mailbox: number): ReadonlySet<number> {
    if (this.queues.size === 0) return NO_QUEUES;
    return this.queues.get(this.options.state.mailboxes.name(mailbox)) ?? NO_QUEUES;
  }

  /** All reply queues that have results. Stops tracking the others, of which there is one for each session. */
  *all(): Generator<number> {
    const { mailboxes } = this.options.state;
    for (const [base, queues] of this.queues) {
      for (const queue of queues) {
        const hasResults = mailboxes.has(queue) && mailboxes.queued[queue]! + mailboxes.leased[queue]! > 0;
        if (hasResults && mailboxes.isReplyQueue(queue) && baseOf(mailboxes.name(queue)) === base)
          yield queue;
        else {
          queues.delete(queue);
          this.trackedNames[queue] = undefined;
        }
      }
      if (queues.size === 0) this.queues.delete(base);
    }
  }

  /**
   * The mailbox whose attachments receive the contents of this one: itself, or the agent's reply mailbox for an orphan.
   */
  receiversOf(mailbox: number): number {
    const { state, subscriptions, isAway } = this.options;
    const { mailboxes } = state;
    if (!mailboxes.isReplyQueue(mailbox) || subscriptions.hasWorkers(mailbox)) return mailbox;
    const name = mailboxes.name(mailbox);
    const base = mailboxes.find(baseOf(name));
    if (base < 0 || isAway(sessionOfQueue(name))) return mailbox;
    const orphans = this.orphans.get(base);
    if (orphans) orphans.add(mailbox);
    else this.orphans.set(base, new Set([mailbox]));
    return base;
  }

  get hasOrphans(): boolean {
    return this.orphans.size > 0;
  }

  /** Removes and returns the orphans that this reply mailbox has served. */
  takeOrphans(mailbox: number): ReadonlySet<number> {
    const orphans = this.orphans.get(mailbox) ?? NO_QUEUES;
    this.orphans.delete(mailbox);
    return orphans;
  }
}

/** The reply mailbox that a reply queue belongs to. */
function baseOf(queue: string): string {
  return queue.slice(0, queue.indexOf('#'));
}
