import type { Clock } from '../../std/clock.ts';
import type { SummaryKey } from '../history.ts';
import { MAX_PAGE_BYTES } from '../history.ts';
import type { Query } from './query.ts';
import { textTestOf } from './query.ts';
import type { ScanStep } from './summary-table.ts';

/** How long a search runs before it lets writes through, in milliseconds. */
export const SLICE_MS = 10;
/** A page ends after this many slices, even if it is empty. */
const SLICES_PER_PAGE = 25;

/** The matches of a query, newest first. */
export interface Page {
  /** Serialized `agenthub.v1.TaskRecord`s. */
  readonly summaries: readonly Uint8Array[];
  /** The key below which the next page begins; `undefined` if there are no more matches. */
  readonly next: SummaryKey | undefined;
  /** How many summaries before `next` lack the text, but don't have their whole payloads. */
  readonly partlySearched: number;
}

/** Collects one page of matches from a scan, in bounded time, and without blocking the thread for long. */
export async function collectPage(scan: Iterable<ScanStep>, query: Query, clock: Clock): Promise<Page> {
  const test = textTestOf(query);
  const summaries: Uint8Array[] = [];
  let bytes = 0;
  let partlySearched = 0;
  /** A full page ends at its last match, because later keys may be those of other namespaces and requesters. */
  let untilLastMatch: Page | undefined;
  let slices = 0;
  let sliceEnd = clock.elapsed() + SLICE_MS;
  for (const { summary, endedMs, serial } of scan) {
    const result = summary && test(summary);
    if (result === 'unknown') partlySearched++;
    if (summary && result === 'match') {
      if (untilLastMatch && (summaries.length === query.limit || bytes >= MAX_PAGE_BYTES))
        return untilLastMatch;
      summaries.push(summary.bytes);
      bytes += summary.bytes.length;
      untilLastMatch = { summaries, next: { endedMs, serial }, partlySearched };
    }
    if (clock.elapsed() < sliceEnd) continue;
    if (++slices === SLICES_PER_PAGE) return { summaries, next: { endedMs, serial }, partlySearched };
    await new Promise<void>((resolve) => clock.soon(resolve));
    sliceEnd = clock.elapsed() + SLICE_MS;
  }
  return { summaries, next: undefined, partlySearched };
}
