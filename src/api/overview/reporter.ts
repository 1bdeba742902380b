import { bareName, DEFAULT_NAMESPACE } from '../../core/namespace.ts';
import { SharedResults } from '../shared-results.ts';
import { addAffected, emptyCounts, sumCounts } from './counts.ts';
import { ageOf, countMailboxes } from './mailbox-counter.ts';
import type { BrokerReport, Counts, FlowList } from './messages.ts';
import type { RecorderOptions } from './recorder.ts';
import { Recorder } from './recorder.ts';

/** How long the counts are cached, for all namespaces and all brokers that ask, in milliseconds. */
const COUNTS_MAX_AGE_MS = 1500;

/** Reports this broker's part of the overview and of the flows. */
export class Reporter {
  readonly #options: RecorderOptions;
  readonly #recorder: Recorder;
  readonly #counts: SharedResults<ReadonlyMap<string, Counts>>;

  constructor(options: RecorderOptions) {
    this.#options = options;
    this.#recorder = new Recorder(options);
    this.#counts = new SharedResults(options.clock, COUNTS_MAX_AGE_MS);
  }

  async overview(namespace: string): Promise<BrokerReport> {
    const { broker, clock, latencies } = this.#options;
    const shards = broker.owners.map(({ shard }) => shard);
    // After a shard has moved, cached counts would include it twice or not at all.
    const byNamespace = await this.#counts.get(shards.join(), () => countMailboxes(broker, clock));
    const counts = sumCounts([byNamespace.get(namespace) ?? emptyCounts()]);
    this.#addPaused(counts, namespace);
    this.#addGrowing(counts, namespace);
    const report = { ...counts, shards, samples: this.#recorder.samples.of(namespace) };
    if (namespace !== DEFAULT_NAMESPACE) return report;
    const { routing: wait, processing, endToEnd } = latencies.read();
    return { ...report, latency: { wait, processing, endToEnd } };
  }

  flows(namespace: string): FlowList {
    return this.#recorder.flowsOf(namespace);
  }

  #addPaused({ totals, attention }: Counts, namespace: string): void {
    const { broker, clock } = this.#options;
    const paused = broker.throttles().pausedIn(namespace);
    for (const name of paused.flatMap((mailbox) => broker.shardMap.partitions(mailbox))) {
      const owner = broker.ownerOf(name);
      if (!owner) continue;
      const { mailboxes } = owner.state;
      const id = mailboxes.find(name);
      // The list of mailboxes shows a paused one even if its shard does not know it.
      if (id < 0) totals.mailboxes++;
      addAffected(attention.paused, id < 0 ? 0 : mailboxes.queued[id]! - mailboxes.suspended[id]!, () => ({
        mailbox: bareName(name),
        oldestMs: id < 0 ? undefined : ageOf(owner.ready.oldest(id), clock.now()),
      }));
    }
  }

  #addGrowing({ attention }: Counts, namespace: string): void {
    const { broker, clock } = this.#options;
    const throttles = broker.throttles();
    for (const { mailbox, growthPerMinute } of this.#recorder.backlogs.growing(namespace)) {
      const owner = broker.ownerOf(mailbox);
      const id = owner?.state.mailboxes.find(mailbox) ?? -1;
      if (!owner || id < 0 || !owner.subscriptions.hasWorkers(id) || throttles.of(mailbox)?.paused) continue;
      const tasks = owner.ready.count(id);
      if (tasks === 0) continue;
      addAffected(attention.growing, tasks, () => ({
        mailbox: bareName(mailbox),
        oldestMs: ageOf(owner.ready.oldest(id), clock.now()),
        growthPerMinute,
      }));
    }
  }
}
