import type { Broker } from '../../broker/broker.ts';
import type { TypeCounts } from '../../broker/queries/mailboxes/webhook-counts.ts';
import { WebhookCounts } from '../../broker/queries/mailboxes/webhook-counts.ts';
import { qualified, WEBHOOKS_NAMESPACE } from '../../core/namespace.ts';
import type { Metrics } from '../../obs/metrics.ts';
import type { Clock } from '../../std/clock.ts';
import { promised } from '../../std/done.ts';
import { limitReached } from '../../std/errors.ts';
import { SUBSCRIPTIONS_MAILBOX } from './subscription.ts';

const MAILBOX = qualified(WEBHOOKS_NAMESPACE, SUBSCRIPTIONS_MAILBOX);
const LIMIT = 'webhooks.maxPerNamespace';
/** How long a count is used, in milliseconds. Counting scans a shard. */
const COUNT_MS = 1000;

/**
 * Limits the unfinished subscriptions of each namespace, which have a task type of their own. A cluster can exceed the
 * limit by what its other brokers accept in a second.
 */
export class SubscriptionQuota {
  readonly #metrics: Metrics;
  readonly #clock: Clock;
  readonly #limit: number;
  readonly #webhooks: WebhookCounts;
  #cached: { readonly counts: Promise<TypeCounts>; readonly until: number } | undefined;

  /** Every broker needs one, even without webhooks, because it may own the mailbox. */
  constructor(
    { router, shardMap, metrics }: Pick<Broker, 'router' | 'shardMap' | 'metrics'>,
    clock: Clock,
    limit: number,
  ) {
    this.#metrics = metrics;
    this.#clock = clock;
    this.#limit = limit;
    this.#webhooks = new WebhookCounts(router, shardMap, MAILBOX);
  }

  /** Counts one more subscription. Rejects with `exhausted`, or `unavailable` if the mailbox has no owner. */
  async reserve(type: string): Promise<void> {
    const counts = await this.#counts();
    const count = counts.get(type) ?? 0;
    if (count >= this.#limit) {
      this.#metrics.limits.of(LIMIT).add();
      throw limitReached(LIMIT, `the namespace has ${this.#limit} unfinished webhooks already`, COUNT_MS);
    }
    counts.set(type, count + 1);
  }

  #counts(): Promise<TypeCounts> {
    const now = this.#clock.elapsed();
    if (this.#cached && now < this.#cached.until) return this.#cached.counts;
    const counts = promised<TypeCounts>((done) => this.#webhooks.count(done));
    this.#cached = { counts, until: now + COUNT_MS };
    return counts;
  }
}
