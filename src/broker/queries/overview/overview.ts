import { poolOf } from '../../../core/placement/pools.ts';
import type { Latency } from '../../../obs/sliding-histogram.ts';
import { slowest } from '../../../obs/sliding-histogram.ts';
import { whenSettled } from '../../../std/done.ts';
import { SharedResults } from '../../../std/shared-results.ts';
import { callAll } from '../../rpc/call-all.ts';
import type { BrokerResponse, BrokerRpc } from '../../rpc/broker-rpc.ts';
import { poolsWithoutBrokers } from '../../rpc/unavailable.ts';
import { sumCounts } from './counts.ts';
import { FLOW_WINDOW_MS, mergeFlows } from './flows.ts';
import type { BrokerReport, FlowList } from './messages.ts';
import { REPORT_FLOWS, REPORT_OVERVIEW } from './messages.ts';
import type { Problem } from './problems.ts';
import { clusterProblems } from './problems.ts';
import type { ReporterOptions } from './reporter.ts';
import { Reporter } from './reporter.ts';
import { mergeSamples } from './samples.ts';

/** How long the callers of one namespace share a result, in milliseconds. */
const OVERVIEW_MAX_AGE_MS = 500;
const FLOWS_MAX_AGE_MS = 1000;

/** The state of a namespace in the whole cluster, with unqualified names. */
export interface Overview extends Omit<BrokerReport, 'shards' | 'problems' | 'departures'> {
  readonly problems: Problem[];
  readonly missingPools: string[];
  /** The brokers that did not respond, or whose shards no broker has counted. */
  readonly missingBrokers: string[];
}

/** Who has sent tasks to whom in the last `windowMs` milliseconds. */
export interface Flows extends FlowList {
  readonly windowMs: number;
}

/** Gathers overviews and flows from all brokers. A broker that does not respond makes them partial, not fail. */
export class ClusterOverview {
  readonly #options: ReporterOptions;
  readonly #overviewRpc: BrokerRpc<string, BrokerReport>;
  readonly #flowsRpc: BrokerRpc<string, FlowList>;
  readonly #overviews: SharedResults<Overview>;
  readonly #flows: SharedResults<Flows>;

  constructor(options: ReporterOptions) {
    const { broker, clock } = options;
    const reporter = new Reporter(options);
    this.#options = options;
    this.#overviews = new SharedResults(clock, OVERVIEW_MAX_AGE_MS);
    this.#flows = new SharedResults(clock, FLOWS_MAX_AGE_MS);
    this.#overviewRpc = broker.router.defineBrokerRpc(REPORT_OVERVIEW, (namespace, done) =>
      whenSettled(reporter.overview(namespace), done),
    );
    this.#flowsRpc = broker.router.defineBrokerRpc(REPORT_FLOWS, (namespace, done) =>
      done(undefined, reporter.flows(namespace)),
    );
  }

  overview(namespace: string): Promise<Overview> {
    return this.#overviews.get(namespace, async () => {
      const responses = await callAll(this.#overviewRpc, namespace);
      const reports = responses.flatMap(({ response }) => response ?? []);
      const { hasOwnerless, ...missing } = this.#missing(responses);
      return {
        ...sumCounts(reports),
        latency: mergeLatencies(reports.flatMap(({ latency }) => latency ?? [])),
        samples: mergeSamples(reports.map(({ samples }) => samples)),
        problems: clusterProblems(this.#options, namespace, responses, hasOwnerless),
        ...missing,
      };
    });
  }

  flows(namespace: string): Promise<Flows> {
    return this.#flows.get(namespace, async () => {
      const responses = await callAll(this.#flowsRpc, namespace);
      return { ...mergeFlows(responses.map(({ response }) => response)), windowMs: FLOW_WINDOW_MS };
    });
  }

  #missing(
    responses: readonly BrokerResponse<BrokerReport>[],
  ): Pick<Overview, 'missingPools' | 'missingBrokers'> & { hasOwnerless: boolean } {
    const { cluster, shards } = this.#options.broker;
    const pools = poolsWithoutBrokers(cluster);
    const counted = new Set(responses.flatMap(({ response }) => response?.shards ?? []));
    const brokers = new Set(responses.filter(({ response }) => !response).map(({ broker }) => broker));
    let hasOwnerless = false;
    for (let shard = 0; shard < shards.count; shard++) {
      if (counted.has(shard) || poolOf(pools, shard)) continue;
      const responsible = cluster.claim(shard) ?? cluster.assigned(shard);
      if (responsible) brokers.add(responsible.broker);
      else hasOwnerless = true;
    }
    return { missingPools: pools.map(({ name }) => name), missingBrokers: [...brokers].sort(), hasOwnerless };
  }
}

type Latencies = NonNullable<BrokerReport['latency']>;

function mergeLatencies(brokers: readonly Latencies[]): Latencies | undefined {
  if (brokers.length === 0) return undefined;
  const merged = (stage: keyof Latencies): Latency => slowest(brokers.map((latencies) => latencies[stage]));
  return { wait: merged('wait'), processing: merged('processing'), endToEnd: merged('endToEnd') };
}
