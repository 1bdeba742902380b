import type { BrokerCluster } from '../../api/brokercluster.ts';
import type { BrokerClusterStatus } from '../../api/status.ts';
import type { BackupState, RestoreState } from '../backup/state.ts';
import type { PodView } from '../pod-view.ts';
import type { PoolPlan } from '../pools/pool.ts';
import type { Rollout } from '../pools/rollout.ts';
import type { PodHealth } from './pod-health.ts';
import type { ConditionResult } from './merge-conditions.ts';

/** The input of all conditions. Their messages must avoid volatile values, because each change is a status write. */
export interface ConditionInput {
  /** Unix ms. */
  readonly now: number;
  readonly cluster: BrokerCluster;
  readonly pools: readonly PoolPlan[];
  readonly nats: NatsState | undefined;
  readonly health: PodHealth;
  /** The condition of the indexer; undefined if the cluster has none. */
  readonly indexer?: ConditionResult | undefined;
  readonly backup?: BackupState | undefined;
  readonly restore?: RestoreState | undefined;
  /** What the rotation of the brokers' credential for managed NATS is waiting for, if one is in progress. */
  readonly rotating: string | undefined;
  /** Problems that the user must fix, each with its remedy. */
  readonly blockers: readonly Blocker[];
  /** Why the placement rules of the spec are not in force yet, and their status. */
  readonly placement: {
    readonly pending: string | undefined;
    readonly status: BrokerClusterStatus['placement'];
  };
  /** Pools that were removed from the spec, but still have brokers. */
  readonly leaving: readonly string[];
  /** The claims whose volumes are smaller than the spec says. */
  readonly expanding: readonly string[];
  readonly inEffect: BrokerClusterStatus['inEffect'];
  /** Remaining objects of a deleted cluster with the same name. */
  readonly former: readonly string[];
  /** Names of HorizontalPodAutoscalers that target this cluster. */
  readonly foreignAutoscalers: readonly string[];
}

/** The state of the managed NATS servers. */
export interface NatsState {
  readonly servers: number;
  readonly revision: string;
  readonly pods: readonly PodView[];
  readonly rollout: Rollout;
  /** The server to move to another node. */
  readonly moving?: PodView | undefined;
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
