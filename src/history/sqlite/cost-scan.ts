import type { CostSum } from '../../core/cost/sums.ts';
import { CostSums } from '../../core/cost/sums.ts';
import type { Clock } from '../../std/clock.ts';
import type { CostGap, CostPart, CostQuery } from '../cost-query.ts';
import { SLICE_MS } from './search.ts';
import type { CostEntry, Summary } from './summary.ts';
import type { ScanStep } from './summary-table.ts';

/** A part ends after this many slices, so that other searches get their turn, and the indexer answers in time. */
const SLICES_PER_PART = 100;
/** Reading the clock takes about as long as adding a summary. */
const STEPS_PER_CHECK = 16;

/** `agenthub.v1.Outcome.FAILED` and `EXPIRED`. Loading generated code would delay every start of the thread. */
const FAILURES = [2, 4];

/** Sums the first steps of a scan, in bounded time, and without blocking the thread for long. */
export async function sumPart(
  scan: Iterable<ScanStep>,
  query: CostQuery,
  clock: Clock,
): Promise<Omit<CostPart, 'sinceMs'>> {
  const sums = new CostSums(query);
  let unknown: CostGap | undefined;
  let restUntilMs: number | undefined;
  let lastMs = query.untilMs;
  let [steps, slices] = [0, 0];
  let sliceEnd = clock.elapsed() + SLICE_MS;
  for (const { summary, endedMs } of scan) {
    // A part has whole milliseconds, so that the rest is a period too.
    if (slices >= SLICES_PER_PART && endedMs < lastMs) {
      restUntilMs = lastMs;
      break;
    }
    lastMs = endedMs;
    if (summary && summary.costEntry === undefined)
      unknown = { cause: 'old_version', sinceMs: endedMs, untilMs: unknown?.untilMs ?? endedMs };
    if (summary) sums.add(summary[query.groupBy], sumOf(summary, summary.costEntry));
    if (++steps % STEPS_PER_CHECK !== 0 || clock.elapsed() < sliceEnd) continue;
    slices++;
    await new Promise<void>((resolve) => clock.soon(resolve));
    sliceEnd = clock.elapsed() + SLICE_MS;
  }
  return { groups: sums.groups(), total: sums.total, gaps: unknown ? [unknown] : [], restUntilMs };
}

function sumOf({ outcome }: Summary, entry: CostEntry | undefined): CostSum {
  return {
    tasks: entry?.isAlone ? 0 : 1,
    failures: FAILURES.includes(outcome) ? 1 : 0,
    cost: entry?.cost,
    estimatedCost: entry?.estimatedCost ?? 0,
  };
}
