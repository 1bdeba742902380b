import type { BrokerCluster } from '../../api/brokercluster.ts';
import type { BrokerClusterStatus } from '../../api/status.ts';
import type { BackupState } from '../backup/state.ts';
import type { ConditionResult } from './merge-conditions.ts';
import { defaultPool, PAUSE } from '../context.ts';
import { isLost } from '../pools/drain.ts';
import type { LostPod, PodHealth } from './pod-health.ts';
import { OUT_OF_MEMORY, UNSCHEDULABLE } from '../pod-view.ts';
import type { PodView, PodProblem } from '../pod-view.ts';
import type { PoolPlan } from '../pools/pool.ts';
import { missedDeadline, NOT_READY } from '../pools/rollout.ts';
import type { Rollout } from '../pools/rollout.ts';
import type { HotShard } from '../autoscale/metrics.ts';
import { pluralize, formatList } from '../format.ts';

/** The input of all conditions. Their messages must avoid volatile values, because each change is a status write. */
export interface ConditionInput {
  /** Unix ms. */
  readonly now: number;
  readonly cluster: BrokerCluster;
  readonly pools: readonly PoolPlan[];
  readonly nats: NatsState | undefined;
  readonly health: PodHealth;
  readonly backup?: BackupState | undefined;
  /** What the rotation of the brokers' credential for managed NATS is waiting for, if one is in progress. */
  readonly rotating: string | undefined;
  /** Problems that the user must fix, each with its remedy. */
  readonly blockers: readonly Blocker[];
  /** Why the placement rules of the spec are not in force yet, and their status. */
  readonly placement: {
    readonly pending: string | undefined;
    readonly status: BrokerClusterStatus['placement'];
  };
  /** The brokers' warnings about throttles. Known only if the operator manages the placement rules. */
  readonly throttleWarnings: readonly string[];
  /** Pools that were removed from the spec, but still have brokers. */
  readonly leaving: readonly string[];
  /** Remaining objects of a deleted cluster with the same name. */
  readonly former: readonly string[];
  /** Names of HorizontalPodAutoscalers that target this cluster. */
  readonly foreignAutoscalers: readonly string[];
}

const NODE_LOST = 'NodeLost';
/** The reason of the condition `Degraded`, and of the Event, when a pod that was ready has failed. */
export const POD_LOST = 'PodLost';
/** The maximum number of hot mailboxes in a message. */
const MAX_HOT_MAILBOXES = 5;
const MAX_THROTTLE_WARNINGS = 3;

/** The state of the managed NATS servers. */
export interface NatsState {
  readonly servers: number;
  readonly revision: string;
  readonly pods: readonly PodView[];
  readonly rollout: Rollout;
}

/** A problem that only the user can fix. */
export interface Blocker {
  readonly reason: string;
  readonly message: string;
}

/** The updates of all pools and of the managed NATS servers. */
export function rolloutsOf({ pools, nats }: Pick<ConditionInput, 'pools' | 'nats'>): readonly Rollout[] {
  return [...pools, ...(nats === undefined ? [] : [nats])].map(({ rollout }) => rollout);
}

/** Whether agents are served, which needs a ready broker in every pool. */
export function available({ pools, blockers }: ConditionInput): ConditionResult {
  const type = 'Available';
  const without = pools.filter(({ pods, desired }) => desired > 0 && !pods.some(({ ready }) => ready));
  if (pools.every(({ desired }) => desired === 0)) {
    return {
      type,
      status: 'False',
      reason: 'NoBrokers',
      message: 'the cluster is scaled to 0 brokers',
    };
  }
  if (without.length === 0) {
    return { type, status: 'True', reason: 'BrokersReady', message: 'every pool has a ready broker' };
  }
  const names = formatList(without.map(({ pool }) => pool.name));
  const hint = blockers.length > 0 ? ', see Degraded' : '';
  const message = `no broker is ready in pool ${names}${hint}`;
  return { type, status: 'False', reason: 'NoBrokerReady', message };
}

/** Whether the cluster is changing towards its desired state. */
export function progressing({ cluster, pools, nats, ...input }: ConditionInput): ConditionResult {
  const type = 'Progressing';
  if (cluster.metadata.annotations[PAUSE] === 'true') {
    return {
      type,
      status: 'False',
      reason: 'Paused',
      message: `nothing is changed while the annotation ${PAUSE} is true`,
    };
  }
  const { rotating, placement, leaving, former } = input;
  if (former[0] !== undefined) {
    const message = `${former[0]} belongs to a deleted BrokerCluster of the same name, and must be removed first`;
    return { type, status: 'True', reason: 'FormerLeaving', message };
  }
  const stuck = rolloutsOf({ pools, nats }).find(
    ({ state }) => state === 'stuck' || state === 'paused' || state === 'manual',
  );
  if (stuck !== undefined && 'reason' in stuck) {
    const reason = { stuck: 'UpdateStuck', paused: 'UpdatePaused', manual: 'UpdateManual' }[
      stuck.state as 'stuck'
    ];
    return { type, status: 'False', reason, message: stuck.reason };
  }
  if (nats !== undefined) {
    const ready = nats.pods.filter((pod) => pod.ready).length;
    if (ready < nats.servers) {
      const message = `${ready} of ${pluralize(nats.servers, 'NATS server')} ready`;
      return { type, status: 'True', reason: 'NatsStarting', message };
    }
    if (nats.rollout.state !== 'done') {
      return { type, status: 'True', reason: 'NatsUpdating', message: nats.rollout.reason };
    }
  }
  for (const { pool, desired, replicas, pods, rollout, step } of pools) {
    const where = pools.length > 1 ? `pool ${pool.name}: ` : '';
    if (rollout.state !== 'done') {
      const message = step === undefined ? ('reason' in rollout ? rollout.reason : '') : stepText(step);
      return { type, status: 'True', reason: 'Updating', message: where + message };
    }
    if (replicas > desired || pods.length > desired) {
      const message = `${where}from ${pods.length} brokers down to ${desired}${step === undefined ? '' : `: ${stepText(step)}`}`;
      return { type, status: 'True', reason: 'ScalingDown', message };
    }
    const ready = pods.filter((pod) => pod.ready).length;
    if (ready < desired) {
      const message = `${where}${ready} of ${pluralize(desired, 'broker')} ready`;
      return { type, status: 'True', reason: 'Starting', message };
    }
  }
  for (const { pool, desired, unsettled } of pools) {
    if (unsettled === undefined || desired === 0) continue;
    const where = pools.length > 1 ? `pool ${pool.name}: ` : '';
    return { type, status: 'True', reason: 'ShardsMoving', message: where + withoutCounts(unsettled) };
  }
  if (placement.pending !== undefined) {
    return { type, status: 'True', reason: 'Placing', message: placement.pending };
  }
  if (leaving.length > 0) {
    const message = `pool ${formatList(leaving)} was removed from the spec, and will be deleted when it is empty`;
    return { type, status: 'True', reason: 'PoolEmptying', message };
  }
  if (rotating !== undefined) {
    const message = `rotating the brokers' NATS credential: ${rotating}`;
    return { type, status: 'True', reason: 'NatsRotating', message };
  }
  return { type, status: 'False', reason: 'Complete', message: 'the cluster matches the spec' };
}

/** Removes the shard counts, which are volatile. */
function withoutCounts(unsettled: string): string {
  return unsettled.replace(/^\d+ of \d+/, 'some');
}

function stepText(step: NonNullable<PoolPlan['step']>): string {
  // The remaining work is volatile, and is reported in status.pools[].drain.
  return step.step === 'wait' && !step.held ? step.reason.replace(/: \d.*$/, '') : step.reason;
}

/** The time for a managed NATS server to become ready, which it is only when all its streams have caught up. */
export function natsDeadlineSeconds({ spec }: BrokerCluster): number {
  return spec.update.progressDeadlineSeconds * 3;
}

/** Whether something has failed or needs the user's attention. */
export function degraded({ now, cluster, pools, nats, health, blockers }: ConditionInput): ConditionResult {
  const type = 'Degraded';
  const found = [...blockers];
  for (const { rollout, pods, step } of pools) {
    if (rollout.state === 'stuck') {
      const message = `${rollout.reason}; ${remedy(rollout.problem)}`;
      found.push({ reason: rollout.problem.reason, message });
    } else found.push(...podProblems(pods, now, cluster.spec.update.progressDeadlineSeconds));
    if (step?.step === 'wait' && step.held) found.push({ reason: 'DrainTimedOut', message: step.reason });
  }
  if (nats !== undefined) found.push(...podProblems(nats.pods, now, natsDeadlineSeconds(cluster)));
  // Any other finding is more informative than the loss of a pod.
  if (found.length === 0) found.push(...losses(health.lost));
  const [first] = found;
  if (first === undefined) {
    return { type, status: 'False', reason: 'AsExpected', message: 'no problems detected' };
  }
  const message = [...new Set(found.map((each) => each.message))].slice(0, 5).join('. ');
  return { type, status: 'True', reason: first.reason, message };
}

/** Reports lost pods, starting with those on unreachable nodes, grouped by node. */
function* losses(lost: readonly LostPod[]): Generator<Blocker> {
  const byNode = Map.groupBy(lost, ({ pod }) => (pod?.nodeLostSince === undefined ? undefined : pod.node));
  const names = (pods: readonly LostPod[]): string => formatList(pods.map(({ name }) => name));
  for (const [node, pods] of byNode) {
    if (node === undefined) continue;
    const message = `lost ${names(pods)}: node ${node} is unreachable; ${remedy({ reason: NODE_LOST, message: '' })}`;
    yield { reason: NODE_LOST, message };
  }
  const others = byNode.get(undefined);
  if (others === undefined) return;
  const message = `lost ${names(others)}; Kubernetes restarts lost pods; if this persists, ${remedy({ reason: NOT_READY, message: '' })}`;
  yield { reason: POD_LOST, message };
}

/** Reports failing pods, grouped by problem. */
function* podProblems(pods: readonly PodView[], now: number, deadlineSeconds: number): Generator<Blocker> {
  const bad = pods
    .toSorted((a, b) => a.ordinal - b.ordinal)
    .flatMap((pod) => {
      const problem = problemWith(pod, now, deadlineSeconds);
      return problem === undefined ? [] : [{ name: pod.name, problem }];
    });
  const groups = Map.groupBy(bad, ({ problem }) => `${problem.reason} ${problem.message}`);
  for (const [first, ...others] of groups.values()) {
    const { reason, message } = first!.problem;
    const names = formatList([first!, ...others].map(({ name }) => name));
    const detail = message === '' ? '' : `: ${message}`;
    yield {
      reason,
      message: `${names} ${others.length === 0 ? 'is' : 'are'} failing, ${reason}${detail}; ${remedy(first!.problem)}`,
    };
  }
}

/** Why a pod is failing, even if Kubernetes reports no reason. */
function problemWith(pod: PodView, now: number, progressDeadlineSeconds: number): PodProblem | undefined {
  if (pod.ready) return undefined;
  if (pod.problem !== undefined) return pod.problem;
  if (isLost(pod, now)) return { reason: NODE_LOST, message: `node ${pod.node ?? ''} is unreachable` };
  if (pod.deleting || !missedDeadline(pod, { now, progressDeadlineSeconds })) return undefined;
  return { reason: NOT_READY, message: `not ready within ${progressDeadlineSeconds} s` };
}

function remedy({ reason, message }: PodProblem): string {
  if (reason === UNSCHEDULABLE && /persistentvolumeclaim/i.test(message)) {
    return (
      'see kubectl get pvc: create the storage class that it names, or a default one if it names none; to use another class, delete ' +
      'the BrokerCluster and that claim, and recreate the BrokerCluster'
    );
  }
  switch (reason) {
    case 'ImagePullBackOff':
    case 'ErrImagePull':
    case 'ErrImageNeverPull':
    case 'InvalidImageName':
      return 'check the image in the spec, and spec.imagePullSecrets';
    case UNSCHEDULABLE:
      return 'give the pool smaller resources or another topology, or add nodes';
    case 'CreateContainerConfigError':
      return 'create the Secret or ConfigMap that it names';
    case OUT_OF_MEMORY:
      return 'raise resources.limits.memory';
    case NODE_LOST:
      return 'restore the node or, if it is permanently lost, remove it with kubectl delete node';
    case NOT_READY:
      return 'see kubectl describe pod and kubectl logs';
    default:
      return 'see kubectl logs --previous of that pod';
  }
}

/** Whether autoscaling decides the number of brokers. */
export function scalingActive({ cluster, pools, foreignAutoscalers }: ConditionInput): ConditionResult {
  const type = 'ScalingActive';
  const { mode } = cluster.spec.autoscaling;
  if (mode === 'Manual') {
    return {
      type,
      status: 'False',
      reason: 'Manual',
      message: 'autoscaling.mode is Manual: replicas decides',
    };
  }
  if (mode === 'Auto' && foreignAutoscalers.length > 0) {
    const message =
      `HorizontalPodAutoscaler ${formatList(foreignAutoscalers)} sets spec.replicas, which is ignored in mode Auto: ` +
      'delete it, or set autoscaling.mode to Manual';
    return { type, status: 'True', reason: 'ForeignAutoscaler', message };
  }
  const unreported = pools.find(({ scale }) => scale?.limit === 'unknown');
  if (unreported !== undefined) {
    const message = `no broker of pool ${unreported.pool.name} has reported its load`;
    return { type, status: 'False', reason: 'CapacityUnknown', message };
  }
  const where = (name: string): string => (pools.length > 1 ? `${name}: ` : '');
  const reasons = pools.map(({ pool, scale }) => where(pool.name) + (scale?.history.reason ?? ''));
  return {
    type,
    status: 'True',
    reason: mode === 'Auto' ? 'Following' : 'Recommending',
    message: [...reasons, ...ignoredReplicasNote({ cluster, pools })].join('; '),
  };
}

/** Explains why `kubectl scale`, or replicas in the spec, has no effect while autoscaling decides. */
function ignoredReplicasNote({
  cluster,
  pools,
}: Pick<ConditionInput, 'cluster' | 'pools'>): readonly string[] {
  const { autoscaling, replicas } = cluster.spec;
  const own = pools.find(({ pool }) => pool.name === defaultPool(cluster).name);
  if (autoscaling.mode !== 'Auto' || own === undefined || own.desired === replicas) return [];
  return [
    `spec.replicas (${replicas}) is only the initial count: set minReplicas and maxReplicas, or autoscaling.mode to Manual`,
  ];
}

/** Whether brokers fail to report their load. */
export function capacityStale({ pools }: ConditionInput): ConditionResult {
  const type = 'CapacityStale';
  const stale = pools.flatMap(({ scale, pods }) => scale?.stale ?? neverReported(pods));
  if (stale.length === 0) {
    return { type, status: 'False', reason: 'Fresh', message: 'every ready broker reports its load' };
  }
  const failures = pools
    .flatMap(({ pods }) => pods)
    .flatMap(({ name, reports }) =>
      stale.includes(name) && reports.failure !== undefined ? [reports.failure] : [],
    );
  const why = failures.length > 0 ? ` (${failures[0]})` : '';
  const message =
    `${formatList(stale)} did not respond to GET /capacity recently${why}: check that the operator can reach the HTTP port, including ` +
    'spec.networkPolicy.http; until then no broker is replaced or scaled down';
  return { type, status: 'True', reason: 'NoAnswer', message };
}

/** Ready brokers that have never responded to the operator. */
function neverReported(pods: readonly PodView[]): readonly string[] {
  return pods
    .filter(({ ready, reports }) => ready && reports.capacity === undefined && reports.failure !== undefined)
    .map(({ name }) => name);
}

/** Whether the load of a single shard exceeds the target of a broker. */
export function shardHot({ pools }: ConditionInput): ConditionResult {
  const type = 'ShardHot';
  const shards = pools.flatMap(({ scale }) => scale?.hot ?? []);
  const hot = shards.map(({ shard }) => String(shard));
  if (hot.length === 0) {
    return { type, status: 'False', reason: 'Even', message: 'no shard exceeds the target of one broker' };
  }
  const target = [...new Set(shards.map((shard) => shard.target))].join(' or ');
  const [which, theirs] =
    hot.length === 1
      ? [`shard ${hot[0]} alone has`, 'its']
      : [`shards ${formatList(hot)} each have`, 'their'];
  const mailboxes = shards.flatMap(busiestMailbox).slice(0, MAX_HOT_MAILBOXES);
  const cause = mailboxes.length === 0 ? '' : ` (${mailboxes.join('; ')})`;
  const message =
    `${which} more than ${target}${cause}, and more brokers don't help: give ${theirs} busiest task type a ` +
    `rule with spread: auto, or ${theirs} agents a pool of their own`;
  return { type, status: 'True', reason: 'AboveTarget', message };
}

function busiestMailbox({ shard, mailbox }: HotShard): readonly string[] {
  if (mailbox === undefined) return [];
  const namespace = mailbox.namespace === undefined ? '' : ` in namespace ${mailbox.namespace}`;
  return [`the busiest mailbox of shard ${shard} is ${JSON.stringify(mailbox.name)}${namespace}`];
}

/** Whether a throttle that is not shared matches a split capability. */
export function throttlePerPartition({ throttleWarnings }: ConditionInput): ConditionResult {
  const type = 'ThrottlePerPartition';
  if (throttleWarnings.length === 0) {
    return { type, status: 'False', reason: 'None', message: 'no throttle is known to count per partition' };
  }
  const message = throttleWarnings.slice(0, MAX_THROTTLE_WARNINGS).join('. ');
  return { type, status: 'True', reason: 'NotShared', message };
}

/** Whether a broker is being drained. */
export function draining({ pools }: ConditionInput): ConditionResult {
  const type = 'Draining';
  const drains = pools.flatMap(({ drain }) => (drain === undefined ? [] : [drain]));
  if (drains.length === 0) return { type, status: 'False', reason: 'None', message: 'no broker is draining' };
  const causes = { ScaleDown: 'the pool is scaling down', Update: 'it is being replaced' };
  const message = drains.map(({ pod, cause }) => `${pod} is draining: ${causes[cause]}`).join('; ');
  return { type, status: 'True', reason: drains[0]!.cause, message };
}

/** The results of all conditions, before they are merged with the previous status. */
export type ConditionResults = readonly ConditionResult[];

/** The reasons of the other conditions if a cluster is in its desired state. */
const HEALTHY_REASONS = { Degraded: 'AsExpected', Available: 'BrokersReady', Progressing: 'Complete' };

/**
 * Whether the cluster is healthy and in its desired state. `kubectl wait`, Helm and GitOps tools rely on this
 * condition.
 */
function ready(results: ConditionResults): ConditionResult {
  const [why] = Object.entries(HEALTHY_REASONS).flatMap(([type, good]) =>
    results.filter((each) => each.type === type && each.reason !== good),
  );
  if (why !== undefined) return { ...why, type: 'Ready', status: 'False' };
  return {
    type: 'Ready',
    status: 'True',
    reason: 'Complete',
    message: 'all brokers are ready and match the spec',
  };
}

/** Evaluates all conditions. */
export function evaluateConditions(input: ConditionInput): ConditionResults {
  const results = [
    available,
    progressing,
    degraded,
    scalingActive,
    capacityStale,
    shardHot,
    throttlePerPartition,
    draining,
  ].map((evaluate) => evaluate(input));
  return [ready(results), ...results, ...(input.backup === undefined ? [] : [input.backup.condition])];
}
