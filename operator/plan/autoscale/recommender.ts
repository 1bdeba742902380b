import type { ScalingStatus } from '../../api/status.ts';
import { backlogFits } from './backlog-memory.ts';
import { dropFutureEntries, applyPolicies, updateHistory, applyStabilization } from './behavior.ts';
import type { HotShard, Metric } from './metrics.ts';
import { computeMetrics, hotShards } from './metrics.ts';
import type { PoolLoad, ScaleInput } from './pool-load.ts';
import { aggregateLoad, maxBrokers } from './pool-load.ts';

/** What kept the replica count from matching the load. */
export type Limit = 'nothing' | 'bounds' | 'shards' | 'stale' | 'backlog' | 'window' | 'rate' | 'unknown';

/** The desired number of brokers, with the reason. */
export interface ScaleDecision {
  readonly replicas: number;
  /** The replica count that the load alone needs, within the bounds. */
  readonly recommended: number;
  readonly limit: Limit;
  /** A human-readable explanation. */
  readonly reason: string;
  readonly metrics: readonly Metric[];
  readonly hot: readonly HotShard[];
  /** Ready brokers that have not reported their load for too long. */
  readonly stale: readonly string[];
  /** The history for the status; the same object as before if nothing changed. */
  readonly history: ScalingStatus;
}

/** The fraction of the memory high-water mark that the backlog may reach after a scale-down. */
const MAX_BACKLOG_FRACTION = 0.9;

/**
 * Decides how many brokers a pool should have. Load that stays with a shard is calculated per shard; the rest follows
 * the HorizontalPodAutoscaler
 * (https://kubernetes.io/docs/concepts/workloads/autoscaling/horizontal-pod-autoscale/#algorithm-details).
 */
export function decideScale(input: ScaleInput): ScaleDecision {
  const { now, spec, pool, current } = input;
  const history = dropFutureEntries(input.history, now);
  const view = aggregateLoad(input);
  const bounds = { min: pool.minReplicas, max: Math.min(pool.maxReplicas, maxBrokers(pool)) };
  const clamp = (replicas: number): number => Math.max(bounds.min, Math.min(bounds.max, replicas));
  const finish = (
    rest: Pick<ScaleDecision, 'replicas' | 'recommended' | 'limit' | 'reason'> & {
      metrics?: readonly Metric[];
    },
  ): ScaleDecision => ({
    metrics: [],
    hot: hotShards(input, view),
    stale: view.stale,
    ...rest,
    history: updateHistory(history, { now, spec, current, ...rest, metrics: [...(rest.metrics ?? [])] }),
  });

  if (current < bounds.min || current > bounds.max) {
    const replicas = clamp(current);
    const bound = current < bounds.min ? `minReplicas is ${bounds.min}` : boundReason(pool);
    return finish({ replicas, recommended: replicas, limit: 'bounds', reason: bound });
  }
  if (view.documents.length === 0) {
    const reason = `stays at ${current}: no broker has reported its load`;
    return finish({ replicas: current, recommended: current, limit: 'unknown', reason });
  }

  const explained = computeMetrics(input, view);
  const metrics = explained.map(({ metric }) => metric);
  if (metrics.length === 0) {
    const reason = `stays at ${current}: no target is set`;
    return finish({ replicas: current, recommended: current, limit: 'nothing', reason });
  }
  const { metric: deciding, why } = explained.toSorted(
    (a, b) => b.metric.replicas - a.metric.replicas || b.ratio - a.ratio,
  )[0]!;
  const bounded = clamp(deciding.replicas);
  const bound: Limit =
    bounded === deciding.replicas ? 'nothing' : bounded === maxBrokers(pool) ? 'shards' : 'bounds';
  const fitting = bounded < current ? replicasForBacklog(input, bounded, current, view) : bounded;
  const recommended = fitting;

  if (recommended < current && view.stale.length > 0) {
    const reason = `stays at ${current}: ${recommended} would be enough, but there is no recent load report from ${view.stale.join(', ')}`;
    return finish({ replicas: current, recommended: current, limit: 'stale', reason, metrics });
  }
  const stable = applyStabilization(recommended, { now, spec, current, history });
  const { replicas, policy } = applyPolicies(stable, { now, spec, current, history });
  const done = { recommended, metrics };
  if (replicas !== stable) {
    const change = replicas === current ? `stays at ${current}` : `${current} → ${replicas}`;
    const reason = `${change}: ${why}; limited by the scaling policy (${policy})`;
    return finish({ ...done, replicas, limit: 'rate', reason });
  }
  if (replicas !== recommended) {
    const [seconds, extreme] =
      recommended < current
        ? [spec.scaleDown.stabilizationWindowSeconds, 'more']
        : [spec.scaleUp.stabilizationWindowSeconds, 'fewer'];
    const change = replicas === current ? `stays at ${current}` : `${current} → ${replicas}`;
    const reason = `${change}: ${recommended} recommended now, but ${extreme} within the stabilization window of ${seconds} s`;
    return finish({ ...done, replicas, limit: 'window', reason });
  }
  if (fitting !== bounded) {
    const change = replicas === current ? `stays at ${current}` : `${current} → ${replicas}`;
    const reason = `${change}: ${bounded} would be enough for the load, but could not hold the backlog in memory`;
    return finish({ ...done, replicas, limit: 'backlog', reason });
  }
  const capped =
    bound === 'nothing'
      ? ''
      : `, but ${deciding.replicas > bounded ? boundReason(pool) : `minReplicas is ${bounds.min}`}`;
  const change = replicas === current ? `stays at ${current}` : `${current} → ${replicas}`;
  return finish({ ...done, replicas, limit: bound, reason: `${change}: ${why}${capped}` });
}

/**
 * The smallest replica count, from `desired` up, whose memory holds the backlog under any shard assignment. It also
 * keeps memory within its target; otherwise a scale-up would soon follow the scale-down.
 */
function replicasForBacklog(
  { spec, pool }: ScaleInput,
  desired: number,
  current: number,
  { documents }: PoolLoad,
): number {
  const { workers = 1 } = pool;
  // Per member, because the processes of a pod don't share memory.
  const highWater = Math.min(...documents.map(({ memoryHighWater }) => memoryHighWater / workers));
  const { memoryPercent } = spec.targets;
  const maxBytes =
    highWater * Math.min(MAX_BACKLOG_FRACTION, memoryPercent > 0 ? memoryPercent / 100 : Infinity);
  let brokers = desired;
  while (brokers < current && !backlogFits(documents, workers, brokers * workers, maxBytes)) brokers++;
  return brokers;
}

function boundReason(pool: ScaleInput['pool']): string {
  const { maxReplicas, shards, workers = 1 } = pool;
  if (maxReplicas <= maxBrokers(pool)) return `maxReplicas is ${maxReplicas}`;
  return workers === 1
    ? `there are only ${shards} shards`
    : `there are only ${shards} shards for ${workers} workers each`;
}
