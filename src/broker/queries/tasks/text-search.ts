import type { Clock } from '../../../std/clock.ts';
import type { MatchResult } from '../../../wire/native/search/text-matcher.ts';
import type { Match } from './first-tasks.ts';

/** How many tasks that may contain the text one page examines. More than the largest page has. */
export const MAX_TEXT_CANDIDATES = 4096;
/** A page examines no further tasks after this many milliseconds. */
const PAGE_MS = 1000;
/** How many offloaded payloads are read at a time. */
const CONCURRENT_READS = 16;

/** The outcome of {@link searchText}. The lists are in the order of the candidates. */
export interface TextFindings {
  readonly matches: readonly Match[];
  /** The tasks that may have the text in a part that was not searched. */
  readonly partlySearched: readonly Match[];
  /** The last task that was examined, if further tasks may match. */
  readonly until: Match | undefined;
}

/** Examines the candidates of a scan, and reads their offloaded payloads, until more than `size` tasks match. */
export async function searchText(
  candidates: readonly Match[],
  size: number,
  clock: Clock,
): Promise<TextFindings> {
  const deadline = clock.elapsed() + PAGE_MS;
  const matches: Match[] = [];
  const partlySearched: Match[] = [];
  let examined = 0;
  while (examined < candidates.length && matches.length <= size) {
    const group = candidates.slice(examined, examined + CONCURRENT_READS);
    const results = await Promise.all(group.map(examine));
    matches.push(...group.filter((_, at) => results[at] === 'match'));
    partlySearched.push(...group.filter((_, at) => results[at] === 'unknown'));
    examined += group.length;
    if (clock.elapsed() >= deadline) break;
    await new Promise<void>((resolve) => clock.soon(resolve));
  }
  const isComplete = examined === candidates.length && examined < MAX_TEXT_CANDIDATES;
  return { matches, partlySearched, until: isComplete ? undefined : candidates[examined - 1] };
}

function examine({ owner, slot, order, filter }: Match): Promise<MatchResult> {
  if (!owner.state.tasks.holds(slot, order)) return Promise.resolve('mismatch');
  return new Promise((resolve) => filter.examine(slot, resolve));
}
