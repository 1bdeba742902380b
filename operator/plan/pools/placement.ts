import { isDeepStrictEqual } from 'node:util';
import type { PlacementRule, PlacementRules } from '../../../src/core/placement/rules.ts';
import { DEFAULT_POOL } from '../../../src/core/placement/pools.ts';
import type { PlacementDocument } from '../../../src/wire/documents/placement-document.ts';
import type { BrokerCluster } from '../../api/brokercluster.ts';
import type { KubeObject } from '../../api/object.ts';
import type { PoolSpec } from '../../api/spec.ts';
import type { BrokerClusterStatus } from '../../api/status.ts';
import { brokerPool, shardsOf } from '../context.ts';
import { leftoverSets } from './orphaned.ts';
import type { Blocker } from '../status/conditions.ts';
import { counted, listed } from '../format.ts';

/** The planned change of the placement rules. */
export interface PlacementPlan {
  /** New rules for the brokers, with the version that they replace. */
  readonly change: PlacementRules | undefined;
  /** Whether the brokers use the rules of the spec. False if no broker responded. */
  readonly inForce: boolean;
  /** Why the rules are not in force yet. */
  readonly pending: string | undefined;
  readonly obstacles: readonly Blocker[];
  /** For the status. */
  readonly status: BrokerClusterStatus['placement'];
}

/**
 * Whether the operator manages the placement rules. It does not if the cluster has never had more than one pool, so
 * that manually set rules are kept.
 */
export function managesPlacement(cluster: BrokerCluster, children: readonly KubeObject[]): boolean {
  const { spec, status } = cluster;
  return (
    spec.pools.length > 1 || status.placement !== undefined || leftoverSets(cluster, children).length > 0
  );
}

/** Plans how the brokers get the rules of the spec. `known` is the latest report of a broker. */
export function planPlacement(
  cluster: BrokerCluster,
  children: readonly KubeObject[],
  known: PlacementDocument | undefined,
): PlacementPlan {
  const { status } = cluster;
  const nothing = { change: undefined, obstacles: [], status: status.placement };
  if (!managesPlacement(cluster, children)) return { ...nothing, inForce: true, pending: undefined };
  if (known === undefined) {
    return { ...nothing, inForce: false, pending: 'no broker has reported its placement rules yet' };
  }
  const there = new Set(known.pools.map(({ name }) => name));
  const absent = cluster.spec.pools.filter((pool) => !there.has(brokerPool(cluster, pool)));
  // A pool exists only once it has had a broker, and rules that name an unknown pool are rejected.
  const unmade = new Set(absent.filter((pool) => isIdle(cluster, pool)).map(({ name }) => name));
  const rules = wishedRules(cluster).filter(({ pool }) => !unmade.has(pool));
  const obstacles = otherShards(cluster, known);
  const kept = { version: known.version, rules: known.rules.length };
  if (isDeepStrictEqual(known.rules, rules) && known.defaultPool === DEFAULT_POOL) {
    const over = cluster.spec.pools.length === 1 && leftoverSets(cluster, children).length === 0;
    return {
      change: undefined,
      obstacles,
      inForce: true,
      pending: undefined,
      status: over ? undefined : kept,
    };
  }
  const awaited = absent.map(({ name }) => name).filter((name) => !unmade.has(name));
  if (awaited.length > 0) {
    const pending = `the placement rules wait for the first broker of pool ${listed(awaited)}`;
    return { ...nothing, obstacles, inForce: false, pending };
  }
  return {
    change: { version: known.version, defaultPool: DEFAULT_POOL, rules },
    obstacles,
    inForce: false,
    pending: 'sending the placement rules to the brokers',
    status: kept,
  };
}

/** Whether the pool is scaled to zero. */
function isIdle({ spec }: BrokerCluster, { replicas }: PoolSpec): boolean {
  return replicas === 0 && spec.autoscaling.mode !== 'Auto';
}

/** The rules of all pools, in the brokers' format and in the order of the spec. */
export function wishedRules(cluster: BrokerCluster): readonly PlacementRule[] {
  return cluster.spec.pools.flatMap((spec) => {
    const pool = brokerPool(cluster, spec);
    return spec.rules.map(({ agents, range, region, taskTypes, spread }): PlacementRule => {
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
function otherShards(cluster: BrokerCluster, { pools }: PlacementDocument): readonly Blocker[] {
  return cluster.spec.pools.flatMap((pool): Blocker[] => {
    const known = pools.find(({ name }) => name === brokerPool(cluster, pool));
    const wished = shardsOf(cluster, pool);
    if (known === undefined || known.shards === wished) return [];
    const message =
      `pool ${pool.name} was created with ${counted(known.shards, 'shard')}, which can't be changed, and the spec says ` +
      `${wished}: rename the pool, or add it again with shards: ${known.shards}`;
    return [{ reason: 'PoolShardsFixed', message }];
  });
}
