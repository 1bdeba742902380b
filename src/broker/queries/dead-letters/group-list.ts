import { peerReader } from '../../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import type { Codec } from '../../rpc/method.ts';

/** The dead letters of one mailbox that have the same reason and the same kind of error. */
export interface DeadLetterGroup {
  readonly key: string;
  readonly mailbox: string;
  readonly reason: string;
  /** The error of the newest one. */
  readonly error: string;
  readonly count: number;
  /** When the first and the last one were dead-lettered, in Unix milliseconds. */
  readonly firstAt: number;
  readonly lastAt: number;
}

/** The largest groups of some shards. */
export interface GroupList {
  readonly groups: readonly DeadLetterGroup[];
  /** The number of dead letters, including those of the omitted groups. */
  readonly total: number;
  readonly omittedGroups: number;
}

/** Sorts groups by size. Ties are broken by key, which keeps their order stable. */
export function largestFirst(a: Pick<DeadLetterGroup, 'key' | 'count'>, b: typeof a): number {
  return b.count - a.count || (a.key < b.key ? -1 : 1);
}

/** Combines the parts of each group, which come from different partitions or shards, and sorts the result. */
export function mergeGroups(parts: readonly DeadLetterGroup[]): DeadLetterGroup[] {
  const merged = Map.groupBy(parts, ({ key }) => key)
    .values()
    .map((same) =>
      same.reduce((a, b) => ({
        ...(a.lastAt >= b.lastAt ? a : b),
        count: a.count + b.count,
        firstAt: Math.min(a.firstAt, b.firstAt),
      })),
    );
  return [...merged].sort(largestFirst);
}

/** `f64 total, omitted | u32 groups`, then for each `key | mailbox | reason | error | f64 count, first, last`. */
export const groupListCodec: Codec<GroupList> = {
  write({ groups, total, omittedGroups }) {
    const writer = new ByteWriter();
    writer.f64(total);
    writer.f64(omittedGroups);
    writer.u32(groups.length);
    for (const { key, mailbox, reason, error, count, firstAt, lastAt } of groups) {
      for (const text of [key, mailbox, reason, error]) writer.longText(text);
      for (const value of [count, firstAt, lastAt]) writer.f64(value);
    }
    return writer.written();
  },
  read(bytes) {
    const reader = peerReader('dead letter groups', bytes);
    const counts = { total: reader.f64(), omittedGroups: reader.f64() };
    const groups: DeadLetterGroup[] = [];
    for (let left = reader.u32(); left > 0; left--) {
      const names = { key: reader.longText(), mailbox: reader.longText() };
      const failure = { reason: reader.longText(), error: reader.longText() };
      groups.push({ ...names, ...failure, count: reader.f64(), firstAt: reader.f64(), lastAt: reader.f64() });
    }
    return { groups, ...counts };
  },
};
