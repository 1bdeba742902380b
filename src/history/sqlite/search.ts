import type { Clock } from '../../std/clock.ts';
import type { Query, SummaryKey } from './query.ts';
import { matches } from './query.ts';
import { readSummary } from './summary.ts';
import type { ScanStep } from './summary-table.ts';

/** How long a search runs before it lets writes through, in milliseconds. */
const SLICE_MS = 10;
/** A page ends after this many slices, even if it is empty. */
const SLICES_PER_PAGE = 25;
/** A page takes no further summaries once it has this size. The page must fit into a NATS message. */
const PAGE_BYTES = 512 * 1024;

/** The matches of a query, newest first. */
export interface Page {
  /** Serialized `agenthub.v1.TaskRecord`s. */
  readonly summaries: readonly Uint8Array[];
  /** The key below which the next page begins; `undefined` if there are no more matches. */
  readonly next: SummaryKey | undefined;
}

/** Collects one page of matches from a scan, in bounded time, and without blocking the thread for long. */
export async function collectPage(scan: Iterable<ScanStep>, query: Query, clock: Clock): Promise<Page> {
  const summaries: Uint8Array[] = [];
  let bytes = 0;
  let reached: SummaryKey | undefined;
  let slices = 0;
  let sliceEnd = clock.elapsed() + SLICE_MS;
  for (const { summary, endedMs, serial } of scan) {
    if (summary !== undefined && matches(readSummary(summary), query)) {
      if (summaries.length === query.limit || bytes >= PAGE_BYTES) return { summaries, next: reached };
      summaries.push(summary);
      bytes += summary.length;
    }
    reached = { endedMs, serial };
    if (clock.elapsed() < sliceEnd) continue;
    if (++slices === SLICES_PER_PAGE) return { summaries, next: reached };
    await new Promise<void>((resolve) => clock.soon(resolve));
    sliceEnd = clock.elapsed() + SLICE_MS;
  }
  return { summaries, next: undefined };
}
