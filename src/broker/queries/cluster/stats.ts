import { create } from '@bufbuild/protobuf';
import { DEFAULT_NAMESPACE } from '../../../core/namespace.ts';
import type { Log } from '../../../log/log.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { Latency as Percentiles, RecentLatencies } from '../../../obs/sliding-histogram.ts';
import { slowest } from '../../../obs/sliding-histogram.ts';
import type { Clock } from '../../../std/clock.ts';
import { whenSettled } from '../../../std/done.ts';
import type { Latency, StatsRequest, StatsResponse } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin, LatencySchema, StatsResponseSchema } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Phase } from '../../base/phase.ts';
import { durabilityOf } from '../../ingress/durability.ts';
import type { OwnerView } from '../../owner/view.ts';
import { callAll } from '../../rpc/call-all.ts';
import type { Scoped } from '../../rpc/method.ts';
import { scopedRpcMethodOf } from '../../rpc/method.ts';
import type { BrokerRpc } from '../../rpc/broker-rpc.ts';
import type { Router } from '../../rpc/router.ts';
import type { SessionRegistry } from '../../sessions/registry.ts';
import { mailboxTotals } from '../mailboxes/totals.ts';
import type { ShardViews } from './shards.ts';
import type { BrokerStatus } from './status.ts';

/** The fields that are summed over all brokers. */
const SUMS = [
  'tasksPerSecond',
  'resultsPerSecond',
  'progressPerSecond',
  'messagesPerSecond',
  'accepted',
  'completed',
  'failed',
  'dead',
  'redelivered',
  'refused',
  'sessions',
  'agents',
  'queued',
  'running',
  'memoryBytes',
  'cpu',
  'logBytes',
  'brokers',
] as const;

/** What a namespace uses of one broker. `perSecond` is the rate of `accepted`. */
type NamespaceStats = Readonly<Record<'accepted' | 'perSecond' | 'sessions' | 'agents', number>>;

interface StatsBroker {
  readonly id: string;
  readonly router: Router;
  readonly log: Log;
  readonly owners: readonly OwnerView[];
  readonly sessions: SessionRegistry;
  readonly metrics: Metrics;
  readonly phase: Phase;
  readonly startedAt: number;
}

/** The dependencies of {@link Stats}. */
export interface StatsOptions {
  readonly broker: StatsBroker;
  readonly clock: Clock;
  readonly latencies: RecentLatencies;
  readonly status: BrokerStatus;
  readonly namespaceQuotas: { statsOf(namespace: string): NamespaceStats };
  readonly shards: ShardViews;
}

/** The statistics of a broker, or of the whole cluster. */
export class Stats {
  private readonly options: StatsOptions;
  private readonly rpc: BrokerRpc<Scoped<StatsRequest>, StatsResponse>;

  constructor(options: StatsOptions) {
    this.options = options;
    this.rpc = options.broker.router.defineBrokerRpc(
      scopedRpcMethodOf(Admin.method.stats),
      ({ namespace }, done) => whenSettled(this.local(namespace), done),
    );
  }

  /** The statistics of this broker or, if the request says so, of all brokers. */
  async of(scoped: Scoped<StatsRequest>): Promise<StatsResponse> {
    const local = await this.local(scoped.namespace);
    if (!scoped.request.cluster) return local;
    const responses = await callAll(this.rpc, scoped);
    return mergedStats(
      local,
      responses.flatMap(({ broker, response }) => (response && broker !== local.broker ? [response] : [])),
    );
  }

  /**
   * The statistics of this broker for a namespace. The default namespace sees the whole broker; any other sees only its
   * own usage.
   */
  private async local(namespace: string): Promise<StatsResponse> {
    if (namespace === DEFAULT_NAMESPACE) return this.ofBroker();
    const { broker, namespaceQuotas, status, clock } = this.options;
    const { accepted, perSecond, sessions, agents } = namespaceQuotas.statsOf(namespace);
    const { queued, active } = await mailboxTotals(broker.owners, clock, namespace);
    return create(StatsResponseSchema, {
      broker: broker.id,
      version: status.version,
      uptimeSeconds: (clock.now() - broker.startedAt) / 1000,
      tasksPerSecond: perSecond,
      accepted: BigInt(accepted),
      sessions,
      agents,
      queued: BigInt(queued),
      running: BigInt(active),
      durability: durabilityOf(broker.log.durability),
      draining: broker.phase === 'draining',
      brokers: 1,
    });
  }

  private async ofBroker(): Promise<StatsResponse> {
    const { broker, status, latencies, clock } = this.options;
    const { metrics } = broker;
    const tasks = await status.tasks();
    const capacity = status.capacity(tasks);
    const shards = this.options.shards.local();
    const types = [...metrics.taskTypes.entries()].map(([, typeMetrics]) => typeMetrics);
    const sum = (values: readonly number[]): bigint =>
      BigInt(values.reduce((total, value) => total + value, 0));
    const { routing, processing, endToEnd, append } = latencies.read();
    return create(StatsResponseSchema, {
      broker: broker.id,
      version: capacity.version,
      uptimeSeconds: (clock.now() - broker.startedAt) / 1000,
      ...metrics.rates(),
      accepted: sum(types.map(({ accepted }) => accepted.value)),
      completed: sum(types.map(({ completed }) => completed.value)),
      failed: sum(types.map(({ failed }) => failed.value)),
      dead: sum(types.map(({ dead }) => dead.value)),
      redelivered: BigInt(metrics.redelivered.value),
      refused: sum([...metrics.refused.entries()].map(([, { value }]) => value)),
      routing: latencyMessage(routing),
      processing: latencyMessage(processing),
      endToEnd: latencyMessage(endToEnd),
      append: latencyMessage(append),
      sessions: broker.sessions.size,
      agents: status.activeAgents,
      queued: BigInt(tasks.queued),
      running: BigInt(tasks.active),
      memoryBytes: BigInt(capacity.memory),
      cpu: capacity.cpu,
      eventLoopUtilization: capacity.eventLoopUtilization,
      logBytes: shards.reduce((total, { bytes }) => total + bytes, 0n),
      load: capacity.loadScore,
      durability: durabilityOf(broker.log.durability),
      draining: capacity.draining,
      shards,
      brokers: 1,
    });
  }
}

/** Merges the statistics of several brokers as `admin.proto` describes. `first` is from the broker that responds. */
function mergedStats(first: StatsResponse, others: readonly StatsResponse[]): StatsResponse {
  const all = [first, ...others];
  const sums = SUMS.map((name) => [name, all.map((one) => one[name]).reduce(plus)]);
  const merged = (name: 'routing' | 'processing' | 'endToEnd' | 'append'): Latency => {
    const latencies = all.flatMap((one) => one[name] ?? []);
    return latencyMessage(slowest(latencies.map((one) => ({ ...one, count: Number(one.count) }))));
  };
  return create(StatsResponseSchema, {
    ...first,
    ...(Object.fromEntries(sums) as Pick<StatsResponse, (typeof SUMS)[number]>),
    eventLoopUtilization: Math.max(...all.map((one) => one.eventLoopUtilization)),
    load: Math.max(...all.map((one) => one.load)),
    draining: all.every((one) => one.draining),
    routing: merged('routing'),
    processing: merged('processing'),
    endToEnd: merged('endToEnd'),
    append: merged('append'),
    shards: all.flatMap((one) => one.shards).sort((a, b) => a.shard - b.shard),
  });
}

function plus<T extends number | bigint>(a: T, b: T): T {
  return ((a as number) + (b as number)) as T;
}

function latencyMessage({ count, ...percentiles }: Percentiles): Latency {
  return create(LatencySchema, { ...percentiles, count: BigInt(count) });
}
