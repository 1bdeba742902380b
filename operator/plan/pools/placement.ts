import { isDeepStrictEqual } from 'node:util';
import { resolveRules } from '../../../src/core/placement/requested-rules.ts';
import type { PlacementRules, RequestedRule } from '../../../src/core/placement/rules.ts';
import { DEFAULT_POOL } from '../../../src/core/placement/pools.ts';
import type { PlacementDocument } from '../../../src/wire/documents/placement-document.ts';
import type { BrokerCluster } from '../../api/brokercluster.ts';
import type { KubeObject } from '../../api/object.ts';
import type { PoolSpec } from '../../api/spec.ts';
import type { BrokerClusterStatus } from '../../api/status.ts';
import { brokerPool, defaultPool, shardsOf } from '../context.ts';
import { orphanedSets } from './orphaned.ts';
import type { Blocker } from '../status/conditions.ts';
import { pluralize, formatList } from '../format.ts';

/** The planned change of the placement rules. */
export interface PlacementPlan {
  /** New rules for the brokers, with the version that they replace. */
  readonly change: PlacementRules | undefined;
  /** Whether the brokers use the rules of the spec. False if no broker responded. */
  readonly inForce: boolean;
  /** Why the rules are not in force yet. */
  readonly pending: string | undefined;
  readonly blockers: readonly Blocker[];
  /** For the status. */
  readonly status: BrokerClusterStatus['placement'];
}

/**
 * Whether the operator manages the placement rules. It does from the first rule in the spec until the brokers have
 * dropped the last one. Otherwise, manually set rules are kept.
 */
function managesPlacement(cluster: BrokerCluster, children: readonly KubeObject[]): boolean {
  return cluster.status.placement !== undefined || needsPlacement(cluster, children);
}

function needsPlacement(cluster: BrokerCluster, children: readonly KubeObject[]): boolean {
  return (
    cluster.spec.pools.some(({ rules }) => rules.length > 0) || orphanedSets(cluster, children).length > 0
  );
}

/** Plans how the brokers get the rules of the spec. `known` is the latest report of a broker. */
export function planPlacement(
  cluster: BrokerCluster,
  children: readonly KubeObject[],
  known: PlacementDocument | undefined,
): PlacementPlan {
  const { status } = cluster;
  const nothing = { change: undefined, blockers: [], status: status.placement };
  if (!managesPlacement(cluster, children)) {
    const blockers = known === undefined ? [] : unservedPools(known);
    return { ...nothing, blockers, inForce: true, pending: undefined };
  }
  if (known === undefined) {
    const pending = isStopped(cluster) ? undefined : 'no broker has reported its placement rules yet';
    return { ...nothing, inForce: false, pending };
  }
  const existing = new Set(known.pools.map(({ name }) => name));
  const absent = cluster.spec.pools.filter((pool) => !existing.has(brokerPool(cluster, pool)));
  // A pool exists only once it has had a broker, and rules that name an unknown pool are rejected.
  const neverStarted = new Set(
    absent.filter((pool) => isScaledToZero(cluster, pool)).map(({ name }) => name),
  );
  const blockers = shardCountMismatches(cluster, known);
  const awaited = absent.map(({ name }) => name).filter((name) => !neverStarted.has(name));
  if (awaited.length > 0) {
    const pending = `the placement rules wait for the first broker of pool ${formatList(awaited)}`;
    return { ...nothing, blockers, inForce: false, pending };
  }
  const rules = desiredRules(cluster).filter(({ pool }) => !neverStarted.has(pool));
  // Resolved here, to compare them with the stored rules.
  const desired = resolveRules({ version: known.version, defaultPool: DEFAULT_POOL, rules }, known.pools);
  const kept = { version: known.version, rules: known.rules.length };
  if (isDeepStrictEqual(known.rules, desired.rules) && known.defaultPool === DEFAULT_POOL) {
    return {
      change: undefined,
      blockers,
      inForce: true,
      pending: undefined,
      status: needsPlacement(cluster, children) ? kept : undefined,
    };
  }
  return {
    change: desired,
    blockers,
    inForce: false,
    pending: 'sending the placement rules to the brokers',
    status: kept,
  };
}

/** Reports the pools without brokers to which stored rules, such as those of a former cluster, send mailboxes. */
function unservedPools(known: PlacementDocument): readonly Blocker[] {
  const used = new Set([known.defaultPool, ...known.rules.map(({ pool }) => pool)]);
  return known.pools
    .filter(({ name, brokers }) => name !== DEFAULT_POOL && brokers === 0 && used.has(name))
    .map(({ name, shards }) => ({
      reason: 'PoolWithoutBrokers',
      message:
        `the stored placement rules send mailboxes to pool ${name}, which has no broker, so their tasks wait: add the ` +
        `pool to spec.pools with its rules and shards: ${shards}, or remove its rules with agenthub placement set, ` +
        'which moves the tasks to the default pool',
    }));
}

/** Whether the spec asks for no broker at all. */
export function isStopped(cluster: BrokerCluster): boolean {
  return cluster.spec.pools.every((pool) => isScaledToZero(cluster, pool));
}

/** Whether the pool is scaled to zero. */
function isScaledToZero(cluster: BrokerCluster, pool: PoolSpec): boolean {
  const { spec } = cluster;
  const replicas = pool.name === defaultPool(cluster).name ? spec.replicas : pool.replicas;
  return replicas === 0 && spec.autoscaling.mode !== 'Auto';
}

/** The rules of all pools, in the brokers' format and in the order of the spec. */
export function desiredRules(cluster: BrokerCluster): readonly RequestedRule[] {
  return cluster.spec.pools.flatMap((spec) => {
    const pool = brokerPool(cluster, spec);
    return spec.rules.map(({ agents, range, region, taskTypes, spread }): RequestedRule => {
      if (agents !== undefined) return { pool, agents };
      if (range !== undefined) {
        const { prefix, first, last } = range;
        return { pool, range: { prefix, first, last } };
      }
      if (region !== undefined) return { pool, region };
      return {
        pool,
        taskTypes: taskTypes ?? '',
        ...(spread === undefined || spread === 1 ? {} : { spread }),
      };
    });
  });
}

/** Reports pools that already exist with a different shard count, which is immutable. */
function shardCountMismatches(cluster: BrokerCluster, { pools }: PlacementDocument): readonly Blocker[] {
  return cluster.spec.pools.flatMap((pool): Blocker[] => {
    const known = pools.find(({ name }) => name === brokerPool(cluster, pool));
    const desired = shardsOf(cluster, pool);
    if (known === undefined || known.shards === desired) return [];
    const message =
      `pool ${pool.name} was created with ${pluralize(known.shards, 'shard')}, which can't be changed, and the spec says ` +
      `${desired}: rename the pool, or add it again with shards: ${known.shards}`;
    return [{ reason: 'PoolShardsFixed', message }];
  });
}
