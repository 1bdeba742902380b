/** The size limit of a partial page with more than one task, in bytes, so that it fits into one message between brokers. */
export const PAGE_BYTES = 3 * 1024 * 1024;

/** The first rows of some shards after a given position. */
export interface PageOfShards<Position, Row extends Position> {
  readonly rows: readonly Row[];
  /** The position after which there are more rows, or `undefined` if there are no more. */
  readonly until: Position | undefined;
}

/** Merges the partial pages of several brokers into one of at most `size` rows. */
export function mergePages<Position, Row extends Position>(
  parts: readonly PageOfShards<Position, Row>[],
  size: number,
  compare: (a: Position, b: Position) => number,
): PageOfShards<Position, Row> {
  // A truncated part may have more rows before those that other parts list, so the page ends at the first truncation.
  const [until] = parts.flatMap((part) => (part.until ? [part.until] : [])).sort(compare);
  const rows = parts
    .flatMap((part) => part.rows)
    .filter((row) => !until || compare(row, until) <= 0)
    .sort(compare);
  return { rows: rows.slice(0, size), until: rows.length > size ? rows[size - 1] : until };
}
