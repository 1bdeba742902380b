import { ShardLoads } from '../../scans/shard-load.ts';
import { bareName, DEFAULT_NAMESPACE } from '../../../core/namespace.ts';
import { SharedResults } from '../../../std/shared-results.ts';
import { addAffected, emptyCounts, sumCounts } from './counts.ts';
import { countMailboxes } from './mailbox-counter.ts';
import type { BrokerReport, Counts, FlowList } from './messages.ts';
import type { ProblemSources } from './problems.ts';
import { ownProblems } from './problems.ts';
import type { RecorderOptions } from './recorder.ts';
import { Recorder } from './recorder.ts';

/** How long the counts are cached, for all namespaces and all brokers that ask, in milliseconds. */
const COUNTS_MAX_AGE_MS = 1500;

/** The dependencies of a {@link Reporter}. */
export type ReporterOptions = RecorderOptions & ProblemSources;

/** Reports this broker's part of the overview and of the flows. */
export class Reporter {
  readonly #options: ReporterOptions;
  readonly #recorder: Recorder;
  readonly #counts: SharedResults<ReadonlyMap<string, Counts>>;

  constructor(options: ReporterOptions) {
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
    const loads = new ShardLoads();
    this.#addPaused(counts, namespace, loads);
    this.#addGrowing(counts, namespace, loads);
    const report = {
      ...counts,
      shards,
      samples: this.#recorder.samples.of(namespace),
      problems: ownProblems(this.#options),
      departures: [...broker.cluster.departures()],
    };
    if (namespace !== DEFAULT_NAMESPACE) return report;
    const { routing: wait, processing, endToEnd } = latencies.read();
    return { ...report, latency: { wait, processing, endToEnd } };
  }

  flows(namespace: string): FlowList {
    return this.#recorder.flowsOf(namespace);
  }

  #addPaused({ totals, attention }: Counts, namespace: string, loads: ShardLoads): void {
    const { broker, clock } = this.#options;
    const paused = broker.throttles().pausedIn(namespace);
    for (const name of paused.flatMap((mailbox) => broker.shardMap.partitions(mailbox))) {
      const owner = broker.ownerOf(name);
      if (!owner) continue;
      const load = loads.of(owner);
      const id = load.mailboxes.find(name);
      // The list of mailboxes shows a paused one even if its shard does not know it.
      if (id < 0) totals.mailboxes++;
      addAffected(attention.paused, id < 0 ? 0 : load.queued(id), () => ({
        mailbox: bareName(name),
        oldestMs: id < 0 ? undefined : load.oldestMs(id, clock.now()),
      }));
    }
  }

  #addGrowing({ attention }: Counts, namespace: string, loads: ShardLoads): void {
    const { broker, clock } = this.#options;
    const throttles = broker.throttles();
    for (const { mailbox, growthPerMinute } of this.#recorder.backlogs.growing(namespace)) {
      const owner = broker.ownerOf(mailbox);
      if (!owner || throttles.of(mailbox)?.paused) continue;
      const load = loads.of(owner);
      const id = load.mailboxes.find(mailbox);
      const tasks = id >= 0 && load.workers(id) > 0 ? load.ready(id) : 0;
      if (tasks === 0) continue;
      addAffected(attention.growing, tasks, () => ({
        mailbox: bareName(mailbox),
        oldestMs: load.oldestMs(id, clock.now()),
        growthPerMinute,
      }));
    }
  }
}
