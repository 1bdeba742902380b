/** A period in Unix milliseconds, including both ends. */
export interface Period {
  readonly sinceMs: number;
  readonly untilMs: number;
}

/** Periods that are at most this far apart are merged, in milliseconds. */
export const MERGE_DISTANCE_MS = 1000;

/**
 * Merges periods that overlap or are close, and returns them oldest first. If more than `max` remain, the oldest ones
 * become one. The result covers every given period, in whole milliseconds.
 */
export function mergePeriods(periods: readonly Period[], max = 100): Period[] {
  const merged: { sinceMs: number; untilMs: number }[] = [];
  for (const { sinceMs, untilMs } of periods.toSorted((a, b) => a.sinceMs - b.sinceMs)) {
    const last = merged.at(-1);
    if (last !== undefined && sinceMs <= last.untilMs + MERGE_DISTANCE_MS)
      last.untilMs = Math.max(last.untilMs, Math.ceil(untilMs));
    else merged.push({ sinceMs: Math.floor(sinceMs), untilMs: Math.ceil(untilMs) });
  }
  if (merged.length <= max) return merged;
  const kept = merged.slice(-max);
  kept[0]!.sinceMs = merged[0]!.sinceMs;
  return kept;
}
