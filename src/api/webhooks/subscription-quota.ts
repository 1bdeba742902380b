import type { Broker } from '../../broker/broker.ts';
import type { Codec } from '../../broker/rpc/method.ts';
import { nothing } from '../../broker/rpc/method.ts';
import type { ShardRpc } from '../../broker/rpc/router.ts';
import { scanTasks } from '../../broker/tasks/views.ts';
import { qualified, WEBHOOKS_NAMESPACE } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import { promised } from '../../std/done.ts';
import { limitReached } from '../../std/errors.ts';
import { SUBSCRIPTIONS_MAILBOX } from './subscription.ts';

const MAILBOX = qualified(WEBHOOKS_NAMESPACE, SUBSCRIPTIONS_MAILBOX);
const LIMIT = 'webhooks.maxPerNamespace';
/** How long a count is used, in milliseconds. Counting scans a shard. */
const COUNT_MS = 1000;

/** Numbers of subscriptions, by task type. */
type Counts = Map<string, number>;

/**
 * Limits the unfinished subscriptions of each namespace, which have a task type of their own. A cluster can exceed the
 * limit by what its other brokers accept in a second.
 */
export class SubscriptionQuota {
  readonly #broker: Broker;
  readonly #clock: Clock;
  readonly #limit: number;
  readonly #rpc: ShardRpc<undefined, Counts>;
  #cached: { readonly counts: Promise<Counts>; readonly until: number } | undefined;

  /** Every broker needs one, even without webhooks, because it may own the mailbox. */
  constructor(broker: Broker, clock: Clock, limit: number) {
    this.#broker = broker;
    this.#clock = clock;
    this.#limit = limit;
    this.#rpc = broker.router.defineShardRpc(
      { name: 'CountWebhooks', request: nothing, response: COUNTS },
      true,
      (_request, [shard], done) => this.#countLocally(shard!, (counts) => done(undefined, counts)),
    );
  }

  /** Counts one more subscription. Rejects with `exhausted`, or `unavailable` if the mailbox has no owner. */
  async reserve(type: string): Promise<void> {
    const counts = await this.#counts();
    const count = counts.get(type) ?? 0;
    if (count >= this.#limit) {
      this.#broker.metrics.limits.of(LIMIT).add();
      throw limitReached(LIMIT, `the namespace has ${this.#limit} unfinished webhooks already`, COUNT_MS);
    }
    counts.set(type, count + 1);
  }

  #counts(): Promise<Counts> {
    const now = this.#clock.elapsed();
    if (this.#cached && now < this.#cached.until) return this.#cached.counts;
    const counts = promised<Counts>((done) => this.#rpc.call(this.#broker.shardOf(MAILBOX), undefined, done));
    this.#cached = { counts, until: now + COUNT_MS };
    return counts;
  }

  #countLocally(shard: number, done: (counts: Counts) => void): void {
    const owner = this.#broker.shards.owner(shard)!;
    const mailbox = owner.state.mailboxes.find(MAILBOX);
    const counts: Counts = new Map();
    if (mailbox < 0) return done(counts);
    const visit = ({ state: { tasks, types } }: typeof owner, slot: number): boolean => {
      if (tasks.mailbox[slot] !== mailbox) return true;
      const type = types.text(tasks.type[slot]!);
      counts.set(type, (counts.get(type) ?? 0) + 1);
      return true;
    };
    scanTasks({ owners: [owner] }, this.#clock, visit, () => done(counts));
  }
}

const COUNTS: Codec<Counts> = {
  write: (counts) => Buffer.from(JSON.stringify([...counts])),
  read: (bytes) => new Map(JSON.parse(bytes.toString()) as [string, number][]),
};
