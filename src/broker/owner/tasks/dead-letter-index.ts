import { errorPattern, groupKey, rankOf } from '../../../core/dead-letter-group.ts';
import { deadMailbox } from '../../../core/mailbox-name.ts';
import { namespaceOf } from '../../../core/namespace.ts';
import type { DeadLetterInfo, DeadLetterReason, ShardState } from '../../../core/shard/state.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { Sliced } from '../../../std/slices.ts';
import { addresseeOf } from '../base/task-fields.ts';

/** How many dead letters are indexed per turn of the event loop. */
const SLICE = 1000;

/** The dead letters of one group in one mailbox of a shard. */
export interface IndexedGroup {
  readonly key: string;
  /** See {@link rankOf}. */
  readonly rank: number;
  /** The mailbox that the tasks were sent to. */
  readonly mailbox: string;
  /** The mailbox that holds them: `dead:`, and that mailbox or one of its partitions. */
  readonly heldIn: string;
  readonly isPartition: boolean;
  readonly namespace: string;
  readonly reason: DeadLetterReason;
  readonly count: number;
}

/** The first and the last dead letter of a group. */
export interface GroupEnds {
  readonly oldest: DeadLetterInfo;
  readonly newest: DeadLetterInfo;
}

interface Group extends IndexedGroup {
  readonly name: string;
  count: number;
  /** `undefined` after one of them was removed. */
  ends: GroupEnds | undefined;
}

/**
 * Groups the dead letters of a shard. The index is built when it is first read. From then on, a change only marks its
 * slot, so that neither a failing task nor a poll pays for all dead letters.
 */
export class DeadLetterIndex {
  private readonly state: ShardState;
  private readonly byName = new Map<string, Group>();
  private readonly bySlot = new Map<number, Group>();
  /** The slots that are not indexed yet: those from before the first read, and those added since. */
  private initial: MapIterator<number> | undefined;
  private readonly added = new Set<number>();

  constructor(state: ShardState) {
    this.state = state;
  }

  /** Brings the index up to date, and returns its groups as a live view. */
  *groups(): Sliced<Iterable<IndexedGroup>> {
    let indexed = 0;
    for (const slots of [this.start(), this.added]) {
      for (const slot of slots) {
        this.groupOf(slot);
        if (++indexed % SLICE === 0) yield;
      }
    }
    return this.byName.values();
  }

  /** The key of the group of the task in this slot; `undefined` unless it is a dead letter. */
  keyOf(slot: number): string | undefined {
    this.start();
    return this.groupOf(slot)?.key;
  }

  /** The ends of one of {@link groups}; `undefined` if it has become empty. */
  endsOf(indexed: IndexedGroup): GroupEnds | undefined {
    const group = indexed as Group;
    if (!group.ends && group.count > 0) this.restoreEnds();
    return group.ends;
  }

  private start(): MapIterator<number> {
    if (this.initial) return this.initial;
    this.state.deadLetterObserver = {
      added: (slot) => {
        if (this.isTask(slot)) this.added.add(slot);
      },
      removing: (slot) => this.remove(slot),
    };
    return (this.initial = this.state.deadLetters.keys());
  }

  private isTask(slot: number): boolean {
    const kind = this.state.tasks.kind[slot];
    return kind !== Kind.result && kind !== Kind.broadcast && !this.state.isCutOff(slot);
  }

  /** Indexes the slot if necessary. */
  private groupOf(slot: number): Group | undefined {
    const known = this.bySlot.get(slot);
    if (known) return known;
    const info = this.state.deadLetters.get(slot);
    if (!info || !this.isTask(slot)) return undefined;
    const group = this.groupFor(slot, info);
    if (++group.count === 1 || group.ends) group.ends = widened(group.ends, info);
    this.bySlot.set(slot, group);
    this.added.delete(slot);
    return group;
  }

  private groupFor(slot: number, { reason, error }: DeadLetterInfo): Group {
    const { state } = this;
    const id = state.tasks.mailbox[slot]!;
    const heldIn = state.mailboxes.name(id);
    const mailbox = addresseeOf(state, slot);
    const pattern = errorPattern(error);
    const name = [id, mailbox, reason, pattern].join('\n');
    let group = this.byName.get(name);
    if (group) return group;
    const key = groupKey(mailbox, reason, pattern);
    const [rank, namespace] = [rankOf(key), namespaceOf(mailbox)];
    const isPartition = heldIn !== deadMailbox(mailbox);
    group = { name, key, rank, count: 0, mailbox, heldIn, isPartition, namespace, reason, ends: undefined };
    this.byName.set(name, group);
    return group;
  }

  private remove(slot: number): void {
    this.added.delete(slot);
    const group = this.bySlot.get(slot);
    if (!group) return;
    this.bySlot.delete(slot);
    const { at } = this.state.deadLetters.get(slot)!;
    if (at === group.ends?.oldest.at || at === group.ends?.newest.at) group.ends = undefined;
    if (--group.count === 0) this.byName.delete(group.name);
  }

  /** Finds the ends of all groups that have lost theirs, in one pass. */
  private restoreEnds(): void {
    const found = new Map<Group, GroupEnds>();
    this.bySlot.forEach((group, slot) => {
      if (!group.ends) found.set(group, widened(found.get(group), this.state.deadLetters.get(slot)!));
    });
    for (const [group, ends] of found) group.ends = ends;
  }
}

function widened(ends: GroupEnds | undefined, info: DeadLetterInfo): GroupEnds {
  if (!ends) return { oldest: info, newest: info };
  if (info.at >= ends.newest.at) return { oldest: ends.oldest, newest: info };
  return info.at < ends.oldest.at ? { oldest: info, newest: ends.newest } : ends;
}
