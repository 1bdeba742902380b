import type { Item } from '../../core/erasure/sweep.ts';
import { Sweeper } from '../../core/erasure/sweeper.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import type { EndedRecord } from '../../core/shard/pending-records.ts';
import type { ShardState } from '../../core/shard/state.ts';
import { Kind, sequenceOf, State } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Sliced } from '../../std/slices.ts';
import {
  itemOfCleanup,
  itemOfEntry,
  itemOfName,
  itemOfRecord,
  itemOfTask,
  itemsOfMovedCleanups,
} from '../../wire/erasure/items.ts';
import { splitRecord } from '../../wire/records/offloaded.ts';
import type { Owner } from '../owner/owner.ts';
import { addresseeOf, bodyOf, entryOf } from '../owner/base/task-fields.ts';

/** The work between two turns of the event loop, and in one page. Visiting a small item is one unit, of about 10 µs. */
const SLICE_WORK = 150;
const PAGE_WORK = 2000;
/** The work of an entry that is only skipped, and of each header, ledger node or finding of an item. */
const SKIP_WORK = 0.01;
const DIGEST_WORK = 0.3;

/** Visits what the local shards hold for one page of a scan, and deletes what the sweeper selects. */
export class ShardScan {
  readonly #sweeper: Sweeper;
  readonly #clock: Clock;
  #work = 0;
  #sliceEnd = SLICE_WORK;

  constructor(sweeper: Sweeper, clock: Clock) {
    this.#sweeper = sweeper;
    this.#clock = clock;
  }

  /**
   * Visits the entries and the pending task records of a shard, in the order of the log records that hold them. That order is
   * the same for every owner, and a copy or a kept result only moves an entry towards the end.
   *
   * Begins at the record `from`, and skips the entries that have arrived after the record `until`, or the scan might never end.
   * Returns the record at which the next page continues, if this page is full.
   */
  *entries(owner: Owner, from: number, until: number): Sliced<number | undefined> {
    const { batches } = owner.state;
    for (let next = from; ;) {
      // Also after the last record, because the rest of a shard is visited in one page.
      if (this.#work >= PAGE_WORK) return next;
      const [batch] = batches.inOrder(next);
      if (batch === undefined) return undefined;
      next = batches.sequence(batch) + 1;
      yield* this.#record(owner, batch, until);
    }
  }

  /**
   * Visits the outbox. Its messages are numbered, so they can be deleted only at their destination.
   *
   * @param reportsBlocked whether to report a deletion that waits for a shard that refuses messages
   */
  *outbox(owner: Owner, reportsBlocked: boolean): Sliced<void> {
    const { outbox } = owner.state;
    for (let destination = 0; destination < outbox.shards; destination++) {
      for (const { entry, mailbox } of [...outbox.pending(destination)]) {
        const blocked =
          reportsBlocked && owner.log.outboxRelay.isFailing(destination)
            ? `shard ${destination} is full or unavailable, and refuses messages of shard ${owner.shard}`
            : undefined;
        this.#visit(itemOfEntry(entry, mailbox, this.#clock.now()), blocked);
        for (const cleanup of itemsOfMovedCleanups(entry)) this.#visit(cleanup, blocked);
        yield* this.#pause(owner);
      }
    }
  }

  /** Visits what stays of a task that has ended: its pending reply, and a summary that waits for an offloaded payload. */
  *remains(owner: Owner): Sliced<void> {
    const { eraser, endedTasks } = owner.tasks;
    for (const [id, { mailbox, acceptedAt }] of [...owner.state.pendingReplies.entries()]) {
      if (this.#visit(itemOfName({ mailbox: withoutPartition(mailbox), id }, acceptedAt)))
        eraser.erasePendingReply(id, mailbox, this.#clock.now());
      yield* this.#pause(owner);
    }
    for (const [summary, { to }] of endedTasks.waitingSummaries()) {
      const state = {
        mailbox: to,
        sealed: undefined,
        nodes: [],
        atMs: summary.acceptedAt,
        isUnfinished: false,
      };
      if (this.#visit(itemOfTask(summary.task, state))) endedTasks.dropSummary(summary);
      yield* this.#pause(owner);
    }
    yield* this.#abortedTasks(owner);
  }

  /** A late report of cost would bring such a task back into the index. They are stored nowhere, so they are no findings. */
  *#abortedTasks(owner: Owner): Sliced<void> {
    const { costEntries } = owner.tasks;
    const tasks = costEntries.tasksOfAbortedLeases();
    if (tasks.length === 0) return;
    const sweeper = new Sweeper(this.#sweeper.sweeps);
    for (const { task, mailbox, acceptedAt, leaseKey } of tasks) {
      const state = { mailbox, sealed: undefined, nodes: [], atMs: acceptedAt, isUnfinished: false };
      if (sweeper.visit(itemOfTask(task, state))) costEntries.erase(leaseKey);
      this.#work++;
      yield* this.#pause(owner);
    }
  }

  *#record(owner: Owner, batch: number, until: number): Sliced<void> {
    const { state } = owner;
    const { tasks, batches, records } = state;
    const sequence = batches.sequence(batch);
    const isHere = (slot: number): boolean =>
      tasks.state[slot] !== State.free && batches.sequence(tasks.batch[slot]!) === sequence;
    const slots = [...state.slotsIn(batch)];
    this.#work += SKIP_WORK * slots.length;
    for (const slot of slots.filter((one) => sequenceOf(tasks.order[one]!) <= until)) {
      if (isHere(slot)) this.#cleanups(owner, slot);
      if (isHere(slot) && this.#visit(itemInSlot(state, slot)))
        owner.tasks.eraser.erase(slot, this.#clock.now());
      yield* this.#pause(owner);
    }
    // After the slots, because a task that has ended meanwhile has left its record here.
    const pending = batches.sequence(batch) === sequence ? [...records.inBatch(batch)] : [];
    this.#work += SKIP_WORK * pending.length;
    for (const record of pending.filter((one) => Math.min(sequence, one.sequence) <= until)) {
      if (this.#visit(itemOfPendingRecord(record))) owner.streams.archiver.erase(record);
      yield* this.#pause(owner);
    }
    yield* this.#pause(owner);
  }

  /** A cleanup may have headers and a conversation that its parent lacks. */
  #cleanups({ state, streams }: Owner, slot: number): void {
    for (const cleanup of state.streams.get(slot)?.cleanups ?? [])
      if (this.#visit(itemOfCleanup(cleanup, state.tasks.accepted[slot]!)))
        streams.cleanups.erase(slot, cleanup);
  }

  #visit(item: Item | undefined, blocked?: string): boolean {
    this.#work++;
    if (!item) return false;
    const { found } = this.#sweeper;
    const deletes = this.#sweeper.visit(item, blocked);
    const digests = item.headers.length + item.nodes.length + (item.lineage?.fingerprints.length ?? 0);
    this.#work += DIGEST_WORK * (digests + this.#sweeper.found - found);
    return deletes;
  }

  /** Ends the slice if it is full. @throws HubError `unavailable` if the owner has stopped meanwhile. */
  *#pause(owner: Owner): Sliced<void> {
    if (this.#work >= this.#sliceEnd) {
      this.#sliceEnd = this.#work + SLICE_WORK;
      yield;
    }
    if (!owner.serving) throw new HubError('unavailable', `shard ${owner.shard} is moving to another broker`);
  }
}

function itemInSlot(state: ShardState, slot: number): Item | undefined {
  const { tasks, streams, mailboxes } = state;
  const kind = tasks.kind[slot];
  if (kind === Kind.result || kind === Kind.treeMessage)
    return itemOfEntry(entryOf(state, slot), mailboxes.name(tasks.mailbox[slot]!), tasks.accepted[slot]!);
  const stream = streams.get(slot);
  return itemOfTask(bodyOf(state, slot), {
    mailbox: addresseeOf(state, slot),
    sealed: stream?.sealed[0]?.events.id,
    nodes: stream?.ledger?.nodes ?? [],
    atMs: tasks.accepted[slot]!,
    isUnfinished: tasks.state[slot] !== State.dead,
  });
}

function itemOfPendingRecord({ bytes }: EndedRecord): Item {
  return itemOfRecord(splitRecord(bytes)?.record ?? bytes);
}
