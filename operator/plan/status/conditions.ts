import { duringRestore } from '../backup/state.ts';
import { available } from './available.ts';
import { dataLost } from './data-loss.ts';
import { degraded } from './degraded.ts';
import { capacityStale, scalingActive, shardHot } from './load.ts';
import { progressing } from './progressing.ts';
import type { ConditionInput } from './input.ts';
import type { ConditionResult } from './merge-conditions.ts';
import { natsColocated, powerFailureUnsafe } from './fault-tolerance.ts';
import { shardsServed } from './shards-served.ts';
import { memoryLow } from './memory.ts';
import { storageLow } from './storage.ts';

export { natsDeadlineSeconds } from './degraded.ts';
export type { Blocker, ConditionInput, NatsState } from './input.ts';

/** Whether a broker is being drained. */
function draining({ pools }: ConditionInput): ConditionResult {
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

/** The conditions that only some clusters have. */
export const OPTIONAL_CONDITIONS: readonly string[] = [
  'StorageLow',
  'MemoryLow',
  'NatsColocated',
  'PowerFailureUnsafe',
  'IndexerUnavailable',
  'BackupFailed',
];

/** Evaluates all conditions. */
export function evaluateConditions(input: ConditionInput): ConditionResults {
  const results = [
    available,
    progressing,
    degraded,
    scalingActive,
    capacityStale,
    shardHot,
    draining,
    shardsServed,
  ].map((evaluate) => duringRestore(evaluate(input), input.restore));
  const optional = [
    storageLow(input),
    memoryLow(input),
    natsColocated(input),
    powerFailureUnsafe(input),
    input.indexer,
    input.backup?.condition,
  ];
  return [
    ready(results),
    ...results,
    ...dataLost(input),
    ...optional.filter((result) => result !== undefined),
  ];
}
