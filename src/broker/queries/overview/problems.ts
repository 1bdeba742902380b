import type { Cluster } from '../../../cluster/cluster.ts';
import { DEFAULT_NAMESPACE } from '../../../core/namespace.ts';
import type { Log } from '../../../log/log.ts';
import type { ProblemKind } from '../../../wire/documents/problem-kinds.ts';
import { PROBLEM_KINDS } from '../../../wire/documents/problem-kinds.ts';
import type { Phase } from '../../base/phase.ts';
import type { MemoryWatermark } from '../../ingress/memory-watermark.ts';
import type { OwnerView } from '../../owner/view.ts';
import type { BrokerResponse } from '../../rpc/broker-rpc.ts';
import { logFill } from '../cluster/log-fill.ts';
import { lostBrokers } from '../cluster/lost-brokers.ts';
import type { BrokerStatus } from '../cluster/status.ts';
import type { BrokerReport } from './messages.ts';

/** These stop no task, so they concern only those who run the cluster. */
const DEFAULT_NAMESPACE_ONLY: ReadonlySet<ProblemKind> = new Set(['dataLost', 'natsDegraded', 'lost']);

/** A problem of the cluster, and the brokers that have it. */
export interface Problem {
  readonly kind: ProblemKind;
  readonly brokers: string[];
}

/** What the problems are read from. */
export interface ProblemSources {
  readonly broker: {
    readonly cluster: Cluster;
    readonly log: Log;
    readonly owners: readonly OwnerView[];
    readonly memory: Pick<MemoryWatermark, 'check' | 'exceeded'>;
    readonly phase: Phase;
    readonly isIsolated: boolean;
    readonly stalledShards: number;
  };
  readonly status: Pick<BrokerStatus, 'loss' | 'natsProblems'>;
}

/** The problems that a broker knows of itself. */
export function ownProblems({ broker, status }: ProblemSources): ProblemKind[] {
  // Without a connection, all else that it knows of the log is outdated.
  if (broker.isIsolated) return ['cutOff'];
  const { log, owners, memory } = broker;
  memory.check();
  const has: Partial<Record<ProblemKind, boolean>> = {
    stalled: broker.stalledShards > 0 || log.disk?.isHung === true,
    logFull: logFill(log, owners)?.share === 1 || owners.some(({ deliveryBlocked }) => deliveryBlocked),
    memoryFull: memory.exceeded() !== undefined,
    dataLost: status.loss !== undefined,
    natsDegraded: status.natsProblems().length > 0,
  };
  return PROBLEM_KINDS.filter((kind) => has[kind]);
}

/** The problems of the whole cluster that a namespace may know. `hasOwnerless`: some shard is assigned to no broker. */
export function clusterProblems(
  { broker }: ProblemSources,
  namespace: string,
  responses: readonly BrokerResponse<BrokerReport>[],
  hasOwnerless: boolean,
): Problem[] {
  const { cluster } = broker;
  const reporting = (kind: ProblemKind): string[] =>
    responses.filter(({ response }) => response?.problems.includes(kind)).map(({ broker }) => broker);
  const departures = responses.flatMap(({ response }) => response?.departures ?? []);
  // To a broker that is cut off, all others seem lost.
  const observed: Partial<Record<ProblemKind, string[]>> = broker.isIsolated
    ? {}
    : {
        drained: drainedPools(broker),
        lost: lostBrokers(departures, (id) => cluster.isLive(id)).map(({ id }) => id),
      };
  return PROBLEM_KINDS.filter((kind) => namespace === DEFAULT_NAMESPACE || !DEFAULT_NAMESPACE_ONLY.has(kind))
    .map((kind) => ({ kind, brokers: observed[kind] ?? reporting(kind) }))
    .filter(({ kind, brokers }) => (kind === 'ownerless' ? hasOwnerless : brokers.length > 0));
}

/** The brokers of the pools in which all are draining. */
function drainedPools({ cluster, phase }: ProblemSources['broker']): string[] {
  const pools = Map.groupBy(cluster.members(), ({ pool }) => pool);
  return [...pools.values()]
    .filter((members) =>
      members.every(({ id, draining }) =>
        id === cluster.self ? phase === 'draining' : draining || cluster.loadReport(id)?.draining,
      ),
    )
    .flatMap((members) => members.map(({ id }) => id));
}
