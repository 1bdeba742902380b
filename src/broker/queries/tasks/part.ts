import { toBinary } from '@bufbuild/protobuf';
import type { TaskView } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskViewSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Match } from './first-tasks.ts';
import { stillMatches } from './first-tasks.ts';
import type { Position } from './order.ts';
import type { Selection } from './selection.ts';

/** The size limit of a part with more than one task, in bytes, so that the part fits into one message between brokers. */
const PART_BYTES = 3 * 1024 * 1024;

/** A task in a page. */
export interface PageEntry {
  readonly view: TaskView;
  /** The size of the whole payload if the view has only its beginning, as in a search. Otherwise 0. */
  readonly payloadBytes: number;
}

/** A task with its position. */
export type Row = Position & PageEntry;

/** One broker's part of a page: the first matching tasks of its shards. */
export interface Part {
  readonly rows: readonly Row[];
  /** The position after which there are more rows, or `undefined` if there are no more. */
  readonly until: Position | undefined;
  /** The tasks of a search that may have the text in a part that was not searched. */
  readonly partlySearched?: readonly Position[] | undefined;
}

/** Makes a part from the first `size` of the sorted matches, without the tasks that have changed since the scan. */
export async function fillPart(
  matches: readonly Match[],
  size: number,
  entryOf: (match: Match) => Promise<PageEntry>,
): Promise<Part> {
  const rows: Row[] = [];
  let bytes = 0;
  for (const match of matches.slice(0, size)) {
    if (!stillMatches(match)) continue;
    const { acceptedAt, shard, order } = match;
    const entry = await entryOf(match);
    bytes += toBinary(TaskViewSchema, entry.view).length;
    if (bytes > PART_BYTES && rows.length > 0) return { rows, until: rows.at(-1) };
    rows.push({ acceptedAt, shard, order, ...entry });
  }
  return { rows, until: matches.length > size ? matches[size - 1] : undefined };
}

/** Merges the parts of several brokers into one page. */
export function mergeParts(parts: readonly Part[], { pageSize, order: { compare } }: Selection): Part {
  // A truncated part may have more rows before those that other parts list, so the page ends at the first truncation.
  const [until] = parts.flatMap((part) => (part.until ? [part.until] : [])).sort(compare);
  const rows = parts
    .flatMap((part) => part.rows)
    .filter((row) => !until || compare(row, until) <= 0)
    .sort(compare);
  return { rows: rows.slice(0, pageSize), until: rows.length > pageSize ? rows[pageSize - 1] : until };
}
