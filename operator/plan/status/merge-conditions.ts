import type { Condition } from '../../api/status.ts';
import { formatTime } from '../format.ts';

/** The types of conditions. */
export type ConditionType =
  | 'Ready'
  | 'Available'
  | 'Progressing'
  | 'Degraded'
  | 'ScalingActive'
  | 'CapacityStale'
  | 'ShardHot'
  | 'Draining'
  | 'DataLost'
  | 'ShardsServed'
  | 'StorageLow'
  | 'MemoryLow'
  | 'NatsColocated'
  | 'PowerFailureUnsafe'
  | 'IndexerUnavailable'
  | 'BackupFailed';

/** Conditions that a stored status may still have, and that nothing would update. */
const RETIRED = ['ThrottlePerPartition'];

/** The current result of a condition, before it is merged with the previous status. */
export interface ConditionResult {
  readonly type: ConditionType;
  readonly status: Condition['status'];
  /** One word in CamelCase. */
  readonly reason: string;
  /** A human-readable explanation, with the remedy if there is one. */
  readonly message: string;
}

/**
 * The conditions to write. `lastTransitionTime` changes only with `status`. Conditions of other controllers are kept.
 */
export function mergeConditions(
  before: readonly Condition[],
  results: readonly ConditionResult[],
  generation: number,
  now: number,
): readonly Condition[] {
  const merged = results.map((result): Condition => {
    const previous = before.find(({ type }) => type === result.type);
    const since = previous?.status === result.status ? previous.lastTransitionTime : formatTime(now);
    return { ...result, observedGeneration: generation, lastTransitionTime: since };
  });
  const own = new Set<string>([...RETIRED, ...results.map(({ type }) => type)]);
  return [...merged, ...before.filter(({ type }) => !own.has(type))];
}
