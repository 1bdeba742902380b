import { z } from 'zod';
import type { Random } from '../../std/clock.ts';

const schema = z.object({
  /** When the mark was written. It grows with each mark. */
  atMs: z.number(),
  /** When the latest deleting sweep began. A write that has waited since before then may hold erased data. */
  sweptSinceMs: z.number(),
  /** The ids of the indexes that have taken part in every erasure. */
  indexes: z.array(z.string()),
  /** When an erasure last went on without an indexer, and when it last deleted messages without overwriting them. */
  missedAtMs: z.number(),
  unwipedAtMs: z.number(),
});

/**
 * What brokers and indexers that were absent must know about the erasures of a cluster. It is in the metadata of the
 * stream of summaries, which nothing evicts. Times are Unix milliseconds by the clock of NATS, or 0 for never.
 */
export type ErasureMark = Readonly<z.output<typeof schema>>;

/** The key of the {@link ErasureMark} in the metadata, where it is JSON. */
export const MARK_KEY = 'agenthub.history.erased';

const NO_MARK: ErasureMark = { atMs: 0, sweptSinceMs: 0, indexes: [], missedAtMs: 0, unwipedAtMs: 0 };

/** The mark in the metadata of a stream. */
export function readMark(metadata: Readonly<Record<string, string>> | undefined): ErasureMark {
  const text = metadata?.[MARK_KEY];
  return text === undefined ? NO_MARK : schema.parse(JSON.parse(text));
}

/** The id of an index that begins empty after this mark, and so can only read what the erasures have left. */
export function newIndexId({ atMs }: ErasureMark, random: Random): string {
  return `${atMs}-${random.token(8)}`;
}

/** Whether the index with this id has missed no erasure. An index without an id has taken part in none. */
export function isClean(index: string | undefined, { atMs, indexes }: ErasureMark): boolean {
  if (index === undefined) return atMs === 0;
  return Number.parseInt(index, 10) >= atMs || indexes.includes(index);
}
