import type { CostGroup, CostSum, GroupRange } from '../core/cost/sums.ts';
import type { Period } from './period.ts';
import { mergePeriods } from './period.ts';

/** A validated request for sums of cost. It reaches the indexer as JSON. Names are qualified. */
export interface CostQuery extends GroupRange {
  readonly namespace: string;
  readonly groupBy: 'fairnessKey' | 'mailbox';
  readonly mailbox?: string | undefined;
  readonly fairnessKey?: string | undefined;
  readonly requester?: string | undefined;
  /** The period includes `sinceMs` and excludes `untilMs`. By default, it begins where the history does. */
  readonly sinceMs?: number | undefined;
  readonly untilMs: number;
}

/** See `agenthub.v1.CostGap.cause`. */
export type CostGapCause =
  | 'not_started'
  | 'deleted'
  | 'erased'
  | 'lost'
  | 'worker_lost'
  | 'old_version'
  | 'lagging';

/** A period for which sums may be too low. */
export interface CostGap extends Period {
  readonly cause: CostGapCause;
}

/** The sums of the newest part of a query's period, which is as long as the index could read in about a second. */
export interface CostPart {
  readonly groups: readonly CostGroup[];
  readonly total: CostSum;
  /** May overlap each other, and exceed the period. */
  readonly gaps: readonly CostGap[];
  /** The start of the whole period. */
  readonly sinceMs: number;
  /** The `untilMs` of the rest of the period; `undefined` if there is none. */
  readonly restUntilMs?: number | undefined;
}

/** The parts of these gaps that are in a period, oldest first. Close gaps with the same cause become one. */
export function gapsWithin(gaps: readonly CostGap[], sinceMs: number, untilMs: number): CostGap[] {
  const clipped = gaps
    .map((gap) => ({
      ...gap,
      sinceMs: Math.max(gap.sinceMs, sinceMs),
      untilMs: Math.min(gap.untilMs, untilMs - 1),
    }))
    .filter((gap) => gap.sinceMs <= gap.untilMs);
  return [...Map.groupBy(clipped, ({ cause }) => cause)]
    .flatMap(([cause, periods]) => mergePeriods(periods).map((period) => ({ ...period, cause })))
    .sort((a, b) => a.sinceMs - b.sinceMs);
}
