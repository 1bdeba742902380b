import { bareName, nameOfNamespace, namespaceOf } from '../../../core/namespace.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Logger } from '../../../std/logger.ts';

/** A shard logs each kind of loss and limit at most this often, in milliseconds. */
const LOG_EVERY_MS = 60_000;

/** The maximum number of mailboxes that are counted separately for one log line. */
const MAX_MAILBOXES = 100;

/** What a limit can delete, and how to keep that from happening. */
const REMEDIES = {
  'dead letters': 'replay or purge dead letters sooner',
  'unread results': 'read the results, or publish without a requester',
  'kept results': 'keep fewer results',
  'copies of broadcasts': 'keep the recipients connected until they have their copies',
  'reply addresses':
    'send a result for each task, publish without a requester, or use a worker instead of a listener',
} as const;

/** The limit on the tasks that listeners have received and not answered. It has no configuration key. */
export const PENDING_REPLIES = 'pendingReplies';

/** What a limit can delete. */
export type Loss = keyof typeof REMEDIES;

/** The deletions of one kind by one limit since their last log line. */
interface Tally {
  readonly loss: Loss;
  readonly limit: string;
  readonly byMailbox: Map<string, number>;
  count: number;
  loggedAt: number;
}

/** Options of {@link LostWork}. */
export interface LostWorkOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
}

/** Counts and logs the acknowledged work that limits delete in a shard. */
export class LostWork {
  readonly #options: LostWorkOptions;
  readonly #tallies = new Map<string, Tally>();

  constructor(options: LostWorkOptions) {
    this.#options = options;
  }

  /** Counts one deletion by the limit with this configuration key. {@link log} reports it. */
  add(loss: Loss, limit: string, mailbox: string): void {
    const { metrics } = this.#options;
    metrics.discarded.of(limit).add();
    metrics.lostWork.of(limit).add();
    const key = `${loss} ${limit}`;
    let tally = this.#tallies.get(key);
    if (!tally)
      this.#tallies.set(key, (tally = { loss, limit, byMailbox: new Map(), count: 0, loggedAt: -Infinity }));
    tally.count++;
    const { byMailbox } = tally;
    if (byMailbox.size < MAX_MAILBOXES || byMailbox.has(mailbox))
      byMailbox.set(mailbox, (byMailbox.get(mailbox) ?? 0) + 1);
  }

  /** Logs the deletions whose last line is at least `everyMs` old, with the mailbox that has lost the most. */
  log(everyMs = LOG_EVERY_MS): void {
    const { clock, logger } = this.#options;
    for (const tally of this.#tallies.values()) {
      const { loss, limit, byMailbox, count } = tally;
      if (count === 0 || clock.elapsed() - tally.loggedAt < everyMs) continue;
      const [mailbox, deleted] = [...byMailbox].reduce((most, other) => (other[1] > most[1] ? other : most));
      const remedy = limit === PENDING_REPLIES ? REMEDIES[loss] : `${REMEDIES[loss]}, or raise ${limit}`;
      const namespace = nameOfNamespace(namespaceOf(mailbox));
      logger.warn(
        { namespace, mailbox: bareName(mailbox), limit, deleted, deletedElsewhere: count - deleted },
        `a limit has deleted ${loss}; ${remedy}`,
      );
      byMailbox.clear();
      tally.count = 0;
      tally.loggedAt = clock.elapsed();
    }
  }
}
