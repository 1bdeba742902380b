import { create } from '@bufbuild/protobuf';
import type { Broker } from '../../broker/broker.ts';
import type { MailboxCounts } from '../../broker/queries/mailboxes/counts.ts';
import { namespaceOf } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import { SearchTasksRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';

/** How long a mailbox counts as in use after it was found to be, in milliseconds. */
const KNOWN_MS = 60_000;
const MAX_KNOWN = 10_000;

/** Tells a mailbox without a card from a misspelt name. */
export class KnownMailboxes {
  readonly #broker: Pick<Broker, 'history'>;
  readonly #counts: MailboxCounts;
  readonly #clock: Clock;
  readonly #foundAt = new BoundedCache<number>(MAX_KNOWN);

  constructor(broker: Pick<Broker, 'history'>, counts: MailboxCounts, clock: Clock) {
    this.#broker = broker;
    this.#counts = counts;
    this.#clock = clock;
  }

  /** Whether {@link isInUse} has lately been true. */
  wasInUse(mailbox: string): boolean {
    return this.#clock.elapsed() - (this.#foundAt.get(mailbox) ?? -Infinity) < KNOWN_MS;
  }

  /** Whether the qualified mailbox has a worker, an unfinished task, or a task in the history. */
  async isInUse(mailbox: string): Promise<boolean> {
    const isInUse = (await this.#hasWorkersOrTasks(mailbox)) || (await this.#hasHistory(mailbox));
    if (isInUse) this.#foundAt.set(mailbox, this.#clock.elapsed());
    return isInUse;
  }

  async #hasWorkersOrTasks(mailbox: string): Promise<boolean> {
    const { views } = await this.#counts.of([mailbox]);
    return views.some(
      ({ workers, queued, running, suspended, schedules }) =>
        workers > 0 || queued + running + suspended + schedules > 0n,
    );
  }

  async #hasHistory(mailbox: string): Promise<boolean> {
    const request = create(SearchTasksRequestSchema, { mailbox, pageSize: 1 });
    // A cluster may have no indexer.
    const page = await this.#broker.history.index
      ?.search(namespaceOf(mailbox), request)
      .catch(() => undefined);
    return page !== undefined && page.records.length > 0;
  }
}
