import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { namedPartition } from '../../../core/placement/partition-id.ts';
import { parsePartition } from '../../../core/placement/rules.ts';
import { SCHEDULE_FINGERPRINT } from '../../../core/shard/chosen-ids.ts';
import type { IdHome } from '../../../core/shard/id-homes.ts';
import { Outcome } from '../../../core/shard/state.ts';
import type { StateView } from '../../../core/shard/state-view.ts';
import { Flag, NONE } from '../../../core/shard/task-table.ts';
import { partitionWord } from '../../../wire/native/tasks/task-keys.ts';
import { rehashed } from '../../../wire/native/tasks/task-scan.ts';
import type { IdGroup } from '../../../wire/records/id-group.ts';
import { isInAllPartitions } from '../../../wire/records/id-group.ts';
import { addresseeOf, fieldsOf, keysOf, treeOf } from './task-fields.ts';

/** The home of a task's id, and the number that selects its partition. */
interface PlacedId {
  readonly home: IdHome;
  readonly word: number;
}

/** Whether the task in this slot has an id that its publisher has chosen, and that no other task has. */
export function hasChosenId({ tasks, dedup }: StateView, slot: number): boolean {
  const entry = tasks.entry[slot]!;
  return entry !== NONE && dedup.fingerprint(entry) > SCHEDULE_FINGERPRINT && dedup.slot(entry) === slot;
}

/** Where the chosen id of this task belongs, if it has one. The id of a sub-task is its tree's concern. */
export function placedIdOf(state: StateView, slot: number): PlacedId | undefined {
  if (!hasChosenId(state, slot) || treeOf(state, slot)) return undefined;
  const { tasks, mailboxes, dedup } = state;
  const mailbox = sourceMailbox(mailboxes.name(tasks.mailbox[slot]!));
  const idWord = namedPartition(fieldsOf(state, slot).id) ?? dedup.hashWord(tasks.entry[slot]!, 1);
  const home = { mailbox, to: addresseeOf(state, slot), generation: '' };
  return { home, word: partitionWord(keysOf(state, slot), idWord) };
}

/**
 * Groups the chosen ids with these entries by their homes, as far as `isWanted`. The id of a live task gets the outcome
 * `moved`, which refuses a repeat and admits the task itself.
 */
export function groupIds(
  state: StateView,
  entries: Iterable<number>,
  isWanted: (home: IdHome, word: number) => boolean,
): IdGroup[] {
  const { dedup, tasks } = state;
  const groups = new Map<string, IdGroup>();
  for (const entry of entries) {
    const slot = dedup.homes.get(entry) ? NONE : dedup.slot(entry);
    const placed = slot === NONE ? endedId(state, entry) : liveId(slot, entry);
    if (!placed || !isWanted(placed.home, placed.word)) continue;
    const { mailbox, to, generation } = placed.home;
    const hash = dedup.hash(entry);
    hash[0] = rehashed(hash[0]!, mailbox, to);
    const outcome = slot === NONE ? dedup.outcome(entry) : Outcome.moved;
    const id = { hash, outcome, fingerprint: dedup.fingerprint(entry), word: placed.word };
    // The first partition speaks for all that have the id.
    if (isInAllPartitions(generation, id) && mailbox !== to && parsePartition(mailbox)!.number > 0) continue;
    const key = `${to}\n${generation}`;
    if (!groups.has(key)) groups.set(key, { to, generation, ids: [] });
    groups.get(key)!.ids.push(id);
  }
  return [...groups.values()];

  /** The entry may have been freed since it was listed. A task that its busy policy may refuse has no id yet. */
  function liveId(slot: number, entry: number): PlacedId | undefined {
    const isLive = dedup.fingerprint(entry) > 0 && tasks.entry[slot] === entry;
    return isLive && !(tasks.flags[slot]! & Flag.busyPolicy) ? placedIdOf(state, slot) : undefined;
  }
}

function endedId({ dedup }: StateView, entry: number): PlacedId | undefined {
  const [home, outcome] = [dedup.homes.get(entry), dedup.outcome(entry)];
  const hasEnded = home && outcome !== Outcome.moved && outcome !== Outcome.rejected;
  return hasEnded ? { home, word: dedup.homes.word(entry) } : undefined;
}
