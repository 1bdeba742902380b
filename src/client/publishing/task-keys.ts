import type { KeyFields } from '../../wire/native/task.ts';
import { enumNumber, invalidField, name } from '../checks.ts';

/** In the order of `agenthub.v1.BusyPolicy`. */
export const BUSY_POLICIES = ['queue', 'replace', 'interrupt', 'reject'] as const;
/**
 * What a new task does if an earlier one with its serial key has not ended. `queue`: it waits. `replace`: it cancels
 * the earlier tasks that have not started. `interrupt`: it cancels all of them. `reject`: it is refused as a `conflict`.
 */
export type BusyPolicy = (typeof BUSY_POLICIES)[number];

export const MAX_FAIRNESS_WEIGHT = 1000;

/** The keys that decide when and where a task runs. Each applies within one mailbox; an empty key is no key. */
export interface TaskKeys {
  /**
   * Tasks with the same serial key run one at a time, in the order of their acceptance, and preferably on the worker
   * that had the key last.
   */
  readonly serialKey?: string | undefined;
  /** What to do if the serial key is busy. Default `queue`. */
  readonly ifBusy?: BusyPolicy | undefined;
  /** Within a priority, fairness keys take turns, so the backlog of one does not hold up the others. */
  readonly fairnessKey?: string | undefined;
  /** Deliveries per turn of the fairness key, from 1 to 1,000. Default 1. */
  readonly fairnessWeight?: number | undefined;
  /** Prefers the worker that had this key last, without ordering the tasks. Ignored if there is a serial key. */
  readonly affinityKey?: string | undefined;
}

/** Validates the keys of a task, and converts them for the protocol. @throws HubError `invalid`, naming the field. */
export function keyFieldsOf(keys: TaskKeys): KeyFields {
  const serialKey = name(keys.serialKey ?? '', 'task.serialKey');
  const fairnessKey = name(keys.fairnessKey ?? '', 'task.fairnessKey');
  const affinityKey = name(keys.affinityKey ?? '', 'task.affinityKey');
  const ifBusy = enumNumber(BUSY_POLICIES, keys.ifBusy, 'task.ifBusy');
  const fairnessWeight = weightOf(keys.fairnessWeight);
  if (ifBusy !== 0 && serialKey === '') throw invalidField('task.ifBusy', 'requires a serialKey');
  if (fairnessWeight !== 0 && fairnessKey === '')
    throw invalidField('task.fairnessWeight', 'requires a fairnessKey');
  return { serialKey, ifBusy, fairnessKey, fairnessWeight, affinityKey };
}

function weightOf(weight: number | undefined): number {
  if (weight === undefined) return 0;
  if (!Number.isInteger(weight) || weight < 1 || weight > MAX_FAIRNESS_WEIGHT)
    throw invalidField('task.fairnessWeight', `must be a whole number from 1 to ${MAX_FAIRNESS_WEIGHT}`);
  return weight;
}
