import type { BrokerClusterStatus, PoolStatus } from '../../api/status.ts';
import { storeStatus } from './data-loss.ts';
import { mergeConditions } from './merge-conditions.ts';
import { defaultPool, host, nameOf, selector } from '../context.ts';
import { isUpdating, phaseOf } from './phase.ts';
import type { PoolPlan } from '../pools/pool.ts';
import { survivedFailures } from './fault-tolerance.ts';
import { evaluateConditions, OPTIONAL_CONDITIONS } from './conditions.ts';
import type { ConditionInput } from './input.ts';
import { reachedLevel } from '../feature-level.ts';
import { formatTime } from '../format.ts';

/**
 * Load metrics are updated only when they change by more than this fraction, because each write notifies all watchers.
 */
const MIN_RELATIVE_CHANGE = 0.2;

/** The status to write; equal to the current one if nothing has happened. */
export function statusOf(input: ConditionInput, now: number): BrokerClusterStatus {
  const { cluster, pools, nats, health, placement, backup } = input;
  const { status, metadata, spec } = cluster;
  const results = evaluateConditions(input);
  const updating = isUpdating(input, results);
  const first = pools.find(({ pool }) => pool.name === defaultPool(cluster).name);
  const pods = pools.flatMap((pool) => pool.pods);
  const featureLevel = reachedLevel(cluster, pods);
  const store = storeStatus(input);
  const desired = pools.reduce((sum, pool) => sum + pool.desired, 0);
  const previous = (status.conditions ?? []).filter(
    ({ type }) => !OPTIONAL_CONDITIONS.includes(type) || results.some((result) => result.type === type),
  );
  return {
    observedGeneration: metadata.generation,
    phase: phaseOf(input, results, updating),
    ready: `${pods.filter(({ ready }) => ready).length}/${desired}`,
    brokers: pods.length,
    desiredBrokers: desired,
    replicas: first?.pods.length ?? 0,
    selector: Object.entries(selector(cluster, 'broker', first?.pool.name))
      .map(([name, value]) => `${name}=${value}`)
      .join(','),
    ...loadMetrics(status, pools),
    ...(featureLevel === undefined ? {} : { featureLevel }),
    endpoint: `${host(cluster, nameOf.clients(cluster))}:${spec.service.port}`,
    ...(nats === undefined
      ? {}
      : { natsReady: `${nats.pods.filter(({ ready }) => ready).length}/${nats.servers}` }),
    survives: survivedFailures(input),
    ...(health.ready.length === 0 ? {} : { readyPods: [...health.ready] }),
    ...(health.lost.length === 0 ? {} : { lostPods: health.lost.map(({ name }) => name) }),
    ...(updating ? { updateStartTime: status.updateStartTime ?? formatTime(now) } : {}),
    ...(placement.status === undefined ? {} : { placement: placement.status }),
    ...(backup?.status === undefined ? {} : { backup: backup.status }),
    ...(input.restore?.status === undefined ? {} : { restore: input.restore.status }),
    inEffect: input.inEffect,
    ...(store === undefined ? {} : { store }),
    pools: pools.map((pool) => poolStatus(pool)),
    conditions: [...mergeConditions(previous, results, metadata.generation, now)],
  };
}

function poolStatus({ pool, pods, desired, revision, rollout, scale, update, drain }: PoolPlan): PoolStatus {
  return {
    name: pool.name,
    replicas: pods.length,
    ready: pods.filter(({ ready }) => ready).length,
    updated: rollout.updated,
    desired,
    revision,
    ...(scale === undefined ? {} : { scaling: scale.history }),
    ...(update === undefined ? {} : { update }),
    ...(drain === undefined ? {} : { drain }),
  };
}

type LoadMetrics = Pick<BrokerClusterStatus, 'agents' | 'tasksPerSecond' | 'load'>;

function loadMetrics(before: LoadMetrics, pools: readonly PoolPlan[]): LoadMetrics {
  const documents = pools.flatMap(({ pods }) =>
    pods.flatMap(({ reports }) => (reports.capacity === undefined ? [] : [reports.capacity])),
  );
  if (documents.length === 0) return pick(before);
  const load = Math.max(...documents.map(({ loadScore }) => loadScore));
  const shown = Number.parseInt(before.load ?? '', 10) / 100;
  return {
    agents: dampen(
      before.agents,
      documents.reduce((sum, { activeAgents }) => sum + activeAgents, 0),
    ),
    tasksPerSecond: dampen(
      before.tasksPerSecond,
      documents.reduce((sum, { tasksPerSecond }) => sum + tasksPerSecond, 0),
    ),
    // Ignore changes of less than ten percentage points.
    load: Math.abs(load - shown) < 0.1 ? before.load : `${Math.round(load * 100)}%`,
  };
}

function pick({ agents, tasksPerSecond, load }: LoadMetrics): LoadMetrics {
  return {
    ...(agents === undefined ? {} : { agents }),
    ...(tasksPerSecond === undefined ? {} : { tasksPerSecond }),
    ...(load === undefined ? {} : { load }),
  };
}

/** The previous value if the change is small; otherwise the new value, rounded to two significant digits. */
function dampen(before: number | undefined, now: number): number {
  const rounded = Number(now.toPrecision(2));
  const value = Math.round(rounded);
  if (before === undefined || (before === 0) !== (value === 0)) return value;
  return Math.abs(now - before) <= MIN_RELATIVE_CHANGE * before ? before : value;
}
