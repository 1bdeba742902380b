import type { DeadLetterIndex, IndexedGroup } from '../../owner/tasks/dead-letter-index.ts';
import type { Scoped } from '../../rpc/method.ts';
import { deadMailbox } from '../../../core/mailbox-name.ts';
import { TopList } from '../../../std/collections/top-list.ts';
import type { Sliced } from '../../../std/slices.ts';
import { readFailure } from '../../../wire/records/failure-text.ts';
import type { DeadLetterGroup, GroupList } from './group-list.ts';
import { largestFirst, mergeGroups } from './group-list.ts';

/** How many groups are examined per turn of the event loop. */
const SLICE = 20_000;
/** Keeps a list within one message between brokers. */
const MAX_ERROR_CHARS = 1000;

interface Part {
  readonly index: DeadLetterIndex;
  readonly group: IndexedGroup;
}

/** A group with its parts in the partitions of its mailbox. */
interface Candidate {
  readonly key: string;
  readonly rank: number;
  count: number;
  readonly parts: Part[];
}

/** Finds the `size` largest groups in the indexes of some shards. The request is a mailbox, or '' for all. */
export function* scanGroups(
  indexes: readonly DeadLetterIndex[],
  { namespace, request: mailbox }: Scoped<string>,
  size: number,
): Sliced<GroupList> {
  const largest = new TopList<Candidate>(size, largestFirst);
  const partitioned = new Map<string, Candidate>();
  const heldIn = deadMailbox(mailbox);
  let [examined, total, groupCount] = [0, 0, 0];
  for (const index of indexes) {
    for (const group of yield* index.groups()) {
      const isWanted =
        mailbox === '' ? group.namespace === namespace : group.mailbox === mailbox || group.heldIn === heldIn;
      if (isWanted) {
        const { key, rank, count } = group;
        total += count;
        if (group.isPartition) {
          const candidate = partitioned.get(key) ?? { key, rank, count: 0, parts: [] };
          candidate.count += count;
          candidate.parts.push({ index, group });
          partitioned.set(key, candidate);
        } else {
          groupCount++;
          const { bound } = largest;
          if (!bound || count > bound.count || (count === bound.count && rank <= bound.rank))
            largest.offer({ key, rank, count, parts: [{ index, group }] });
        }
      }
      if (++examined % SLICE === 0) yield;
    }
  }
  for (const candidate of partitioned.values()) largest.offer(candidate);
  const chosen = largest.finish();
  const allParts = chosen.flatMap(({ parts }) => parts);
  const described: DeadLetterGroup[] = [];
  for (const parts of Map.groupBy(allParts, ({ index }) => index).values()) {
    described.push(...parts.flatMap((part) => describe(part) ?? []));
    yield;
  }
  const omittedGroups = groupCount + partitioned.size - chosen.length;
  return { groups: mergeGroups(described), total, omittedGroups };
}

function describe({ index, group }: Part): DeadLetterGroup | undefined {
  const ends = index.endsOf(group);
  if (!ends) return undefined;
  const { key, mailbox, reason, count } = group;
  const text = readFailure(ends.newest.error).error;
  const error = text.length > MAX_ERROR_CHARS ? `${text.slice(0, MAX_ERROR_CHARS).toWellFormed()}…` : text;
  return { key, mailbox, reason, error, count, firstAt: ends.oldest.at, lastAt: ends.newest.at };
}
