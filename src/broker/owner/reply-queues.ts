import type { ShardState } from '../../core/shard/state.ts';
import type { Subscriptions } from '../../core/shard/subscription.ts';
import type { Consumer } from './consumer.ts';

const NO_LANES: ReadonlySet<number> = new Set();

/** Options of {@link ReplyQueues}. */
export interface LanesOptions {
  readonly state: ShardState;
  readonly subscriptions: Subscriptions<Consumer>;
  /** Whether that session is not connected, but may still come back. */
  readonly isAway: (session: string) => boolean;
}

/**
 * The lanes of a shard that hold results, each for one session. When that is gone for good, or does not read results any
 * more, others of its agent get them.
 */
export class ReplyQueues {
  private readonly options: LanesOptions;
  /** By the reply mailbox that they belong to. */
  private readonly lanes = new Map<string, Set<number>>();
  /** The names of these lanes by their numbers, since numbers are used again. */
  private readonly noted: (string | undefined)[] = [];
  /** Lanes that were served by the reply mailbox that they belong to, and may hold more, by the number of that one. */
  private readonly orphans = new Map<number, Set<number>>();

  constructor(options: LanesOptions) {
    this.options = options;
  }

  /** Call this when a result has arrived. If it is in a lane, the lane is remembered, in case its session is gone. */
  note(mailbox: number): void {
    const { mailboxes } = this.options.state;
    if (!mailboxes.isLane(mailbox)) return;
    const name = mailboxes.name(mailbox);
    if (this.noted[mailbox] === name) return;
    this.noted[mailbox] = name;
    const base = baseOf(name);
    const lanes = this.lanes.get(base);
    if (lanes) lanes.add(mailbox);
    else this.lanes.set(base, new Set([mailbox]));
  }

  /** The lanes that belong to this reply mailbox. */
  of(mailbox: number): ReadonlySet<number> {
    if (this.lanes.size === 0) return NO_LANES;
    return this.lanes.get(this.options.state.mailboxes.name(mailbox)) ?? NO_LANES;
  }

  /** All lanes. Forgets those that are gone. */
  *all(): Generator<number> {
    const { mailboxes } = this.options.state;
    for (const [base, lanes] of this.lanes) {
      for (const lane of lanes) {
        if (mailboxes.has(lane) && mailboxes.isLane(lane) && baseOf(mailboxes.name(lane)) === base)
          yield lane;
        else {
          lanes.delete(lane);
          this.noted[lane] = undefined;
        }
      }
      if (lanes.size === 0) this.lanes.delete(base);
    }
  }

  /**
   * The mailbox whose attachments get what is in this one: itself, unless it is a lane that nobody reads. That is an
   * orphan then.
   */
  receiversOf(mailbox: number): number {
    const { state, subscriptions, isAway } = this.options;
    const { mailboxes } = state;
    if (!mailboxes.isLane(mailbox) || subscriptions.hasWorkers(mailbox)) return mailbox;
    const name = mailboxes.name(mailbox);
    const base = mailboxes.find(baseOf(name));
    if (base < 0 || isAway(name.slice(name.indexOf('#') + 1))) return mailbox;
    const orphans = this.orphans.get(base);
    if (orphans) orphans.add(mailbox);
    else this.orphans.set(base, new Set([mailbox]));
    return base;
  }

  /** Whether there are orphans. */
  get hasOrphans(): boolean {
    return this.orphans.size > 0;
  }

  /** Returns the orphans that this reply mailbox has served, and forgets that they are. */
  takeOrphans(mailbox: number): ReadonlySet<number> {
    const orphans = this.orphans.get(mailbox) ?? NO_LANES;
    this.orphans.delete(mailbox);
    return orphans;
  }
}

/** The reply mailbox that a lane belongs to. */
function baseOf(lane: string): string {
  return lane.slice(0, lane.indexOf('#'));
}
