import type { IncomingTask, DeadLetterReason } from '../../../core/shard/state.ts';
import type { IdKey } from '../../../std/hash/id-hash.ts';
import { broadcastMailboxFor } from '../../../core/namespace.ts';
import { Outcome, outranks, type ShardState } from '../../../core/shard/state.ts';
import {
  FIRST_DIRECT_INDEX,
  Flag,
  ENTRY_FLAGS,
  Kind,
  NONE,
  orderOf,
  sequenceOf,
  State,
} from '../../../core/shard/task-table.ts';
import type { Subject } from '../../../log/log.ts';
import type { HubError } from '../../../std/errors.ts';
import { ByteReader } from '../../../wire/codec/bytes.ts';
import { isDecodeError } from '../../../wire/codec/decode.ts';
import { withoutLabels } from '../../../wire/native/tasks/task-labels.ts';
import { isSameSchedule } from '../../../wire/native/tasks/schedule.ts';
import { rehashed, taskHash } from '../../../wire/native/tasks/task-scan.ts';
import {
  Entry,
  entryBody,
  entryFingerprint,
  entryHash,
  entryKind,
  entryLength,
} from '../../../wire/records/entry.ts';
import type { MovedTask } from '../../../wire/records/moved-entry.ts';
import { readMoved } from '../../../wire/records/moved-entry.ts';
import type {
  CopiedTask,
  OwnerOperations,
  OutboxMessageFields,
  TaskEnding,
} from '../../../wire/records/owner-record.ts';
import type { CheckpointPart } from '../../../wire/records/owner-record-reader.ts';
import { readOwner, readOwnerHead } from '../../../wire/records/owner-record-reader.ts';
import type { TasksVisitor } from '../../../wire/records/tasks-record.ts';
import { readTasks } from '../../../wire/records/tasks-record.ts';
import type { TextCache } from '../../../wire/codec/text-cache.ts';
import { CheckpointParts, readCheckpointHead } from './checkpoint.ts';
import { addIds, matchRestoredId } from './foreign-ids.ts';
import { checkRecord } from './record-check.ts';
import type { StateListener } from './state-listener.ts';
import { NO_LISTENER } from './state-listener.ts';
import { SCHEDULE_FINGERPRINT } from '../../../core/shard/chosen-ids.ts';
import { decodeIdGroup } from '../../../wire/records/id-group.ts';
import { placedIdOf } from '../base/id-groups.ts';
import type { EndedRecord } from '../../../core/shard/pending-records.ts';
import type { Extensions } from '../../../wire/records/task-snapshot.ts';
import {
  addFailures,
  applyOffloading,
  extendStream,
  restoreSnapshot,
} from '../../../wire/records/task-snapshot.ts';
import { rangesOf } from '../../../core/shard/packs.ts';
import { resultOutcome, splitRecord } from '../../../wire/records/offloaded.ts';
import { decodeLedger } from '../../../wire/records/tree-ledger.ts';
import { readTreeMessage } from '../../../wire/records/tree-message.ts';
import { bodyOf, buildRecord, parentOf } from '../base/task-fields.ts';
import { isEarlierRun } from '../base/membership.ts';

/** Applies the records of a shard's log to its state. Pure: the same records always give the same state. */
export class StateMachine implements TasksVisitor, OwnerOperations {
  listener: StateListener = NO_LISTENER;
  /** The latest timestamp in an owner record, in Unix milliseconds. In the future if the clock was set back. */
  latest = 0;
  private readonly state: ShardState;
  private readonly textCache: TextCache;
  private readonly key: IdKey;
  private readonly scratch = new Entry();
  private readonly incoming: IncomingTask = {
    order: 0,
    tag: 0,
    mailbox: 0,
    type: 0,
    kind: 0,
    priority: 0,
    flags: 0,
    a: 0,
    b: 0,
    c: 0,
    d: 0,
    fingerprint: 0,
    accepted: 0,
    notBefore: 0,
    deadline: 0,
    batch: 0,
    offset: 0,
    length: 0,
  };
  private sequence = 0;
  private bytes: Uint8Array = new Uint8Array(0);
  private batch = NONE;
  private tag = 0;
  private now = 0;
  private names: readonly string[] = [];
  /** The mailbox and type ids of the record's names, looked up lazily. */
  private mailboxIds: number[] = [];
  private typeIds: number[] = [];
  /** Number of tasks that the current owner record has fanned out so far. */
  private fanoutCount = 0;
  /** Number of direct entries in the current owner record so far. */
  private directCount = 0;
  /** The latest outbox message or direct entry in the current record. */
  private posted: Uint8Array | undefined;
  /** The parts of the checkpoint that is being applied. */
  private readonly parts = new CheckpointParts();
  /** Whether an earlier record was lost or unreadable. */
  private hasGap = false;

  /** `textCache` may be shared by all shards of a broker. `key` is the log's key for id hashes. */
  constructor(state: ShardState, textCache: TextCache, key: IdKey) {
    this.state = state;
    this.key = key;
    this.textCache = textCache;
  }

  /**
   * Applies a record. Returns `corrupt` if it is unreadable, or `precondition` if a later version wrote it. The part
   * before the unreadable position has been applied then.
   *
   * After an exception, the state and the listener must be discarded.
   */
  apply(sequence: number, subject: Subject, bytes: Uint8Array): HubError | undefined {
    const { state } = this;
    state.sequence = sequence;
    this.sequence = sequence;
    this.bytes = bytes;
    this.batch = NONE;
    try {
      // An empty record is the placeholder that a repair writes for a lost one.
      if (bytes.length === 0) this.hasGap = true;
      else if (subject === 'tasks') readTasks(bytes, this.scratch, this.textCache, this);
      else this.applyOwner();
      return undefined;
    } catch (error) {
      return this.unreadableOrThrow(subject, error);
    } finally {
      for (const id of this.mailboxIds) if (id !== undefined) state.mailboxes.release(id);
      for (const id of this.typeIds) if (id !== undefined) state.types.release(id);
      this.mailboxIds = [];
      this.typeIds = [];
      this.posted = undefined;
      if (this.batch !== NONE) state.batches.release(this.batch);
    }
  }

  /** Returns why the current record is unreadable. Throws `error` if it is not safe to continue with the next one. */
  private unreadableOrThrow(subject: Subject, error: unknown): HubError {
    const unreadable = isDecodeError(error) && checkRecord(subject, this.bytes, this.textCache);
    if (!unreadable) throw error;
    // The listener may have missed a change, or may have thrown this error. A replay has no listener, and skips the record.
    const isPartlyApplied = this.batch !== NONE || this.state.ownerSequence === this.sequence;
    if (unreadable.code === 'corrupt' && isPartlyApplied && this.listener !== NO_LISTENER) throw error;
    this.hasGap = true;
    return unreadable;
  }

  /**
   * Registers the id of a task that was added before the deduplication window was restored. Drops the task if it is a
   * duplicate.
   */
  registerId(slot: number): void {
    const { tasks, batches, mailboxes } = this.state;
    this.scratch.read(new ByteReader(batches.bytes(tasks.batch[slot]!)), tasks.offset[slot]!);
    const { a, b, c, d } = this.scratch;
    // A copy of a broadcast stores the entry of the broadcast, with the broadcast's hash.
    const copy = (tasks.flags[slot]! & Flag.once) !== 0;
    const first = copy ? copyHash(a, mailboxes.name(tasks.mailbox[slot]!)) : a;
    const fingerprint = copy ? 0 : this.scratch.fingerprint;
    const other = this.slotOf(first, b, c, d);
    const isNewer =
      other !== NONE &&
      (tasks.kind[slot] === Kind.schedule
        ? this.isOutdated(other, bodyOf(this.state, slot))
        : this.isContinuedBy(other, tasks.flags[slot]!, bodyOf(this.state, slot)));
    // Without a checkpoint, no record has decided yet which of the two to drop.
    if (isNewer) this.dropDuplicate(other);
    if (isNewer || other === NONE) this.state.registerId(slot, { a: first, b, c, d, fingerprint });
    else this.dropDuplicate(slot);
  }

  /** Call after {@link registerId}. Forgets the slices of broadcasts whose end the replay could not apply. */
  pruneBroadcasts(): void {
    this.state.partialBroadcasts.prune((hash) => this.broadcastSequence(hash));
  }

  /** The sequence number of the first record of the unfinished broadcast with this id hash, or `Infinity`. */
  private broadcastSequence(hash: Uint32Array): number {
    const { kind, state, order } = this.state.tasks;
    const slot = this.slotOf(hash[0]!, hash[1]!, hash[2]!, hash[3]!);
    const isUnfinished = slot !== NONE && kind[slot] === Kind.broadcast && state[slot] === State.queued;
    return isUnfinished ? sequenceOf(order[slot]!) : Infinity;
  }

  private forgetSlices(slot: number): void {
    const { tasks, batches, partialBroadcasts } = this.state;
    if (tasks.kind[slot] === Kind.broadcast)
      partialBroadcasts.delete(entryHash(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!));
  }

  private applyOwner(): void {
    const { state } = this;
    const head = readOwnerHead(this.bytes);
    state.ownerSequence = this.sequence;
    if (outranks(state.epoch, head.epoch)) return;
    const begins = outranks(head.epoch, state.epoch);
    state.epoch = head.epoch;
    if (begins) this.listener.epochBegan();
    this.tag = head.tag;
    this.now = head.now;
    this.latest = Math.max(this.latest, head.now);
    state.dedup.advance(head.now);
    this.fanoutCount = 0;
    this.directCount = 0;
    readOwner(this.bytes, this.textCache, this);
  }

  begin(tag: number, accepted: number, entries: number, names: readonly string[]): void {
    this.tag = tag;
    this.incoming.accepted = accepted;
    this.names = names;
    this.batch = this.state.batches.open(this.sequence, this.bytes, entries);
  }

  entry(entry: Entry, index: number, source: number, number: number): void {
    const { incoming, state } = this;
    incoming.order = orderOf(this.sequence, index);
    incoming.tag = this.tag;
    this.fill(entry);
    if (source >= 0 && state.dedupRestored && !state.outbox.receive(source, number)) {
      this.duplicate();
      return;
    }
    if (entry.kind === Kind.ids) return this.addIds(entry);
    if (entry.fingerprint > SCHEDULE_FINGERPRINT && state.dedup.homes.generations.size > 0)
      matchRestoredId(state.dedup, this.name(entry.mailbox), entry, entryBody(this.bytes, entry.offset));
    incoming.batch = this.batch;
    incoming.mailbox = this.mailboxIds[entry.mailbox] ??= state.mailboxes.acquire(this.name(entry.mailbox));
    incoming.type = this.typeIds[entry.type] ??= state.types.acquire(this.name(entry.type));
    if (entry.kind === Kind.moved) return this.addMigrated(entry, source >= 0);
    if (entry.kind === Kind.schedule) this.replaceSchedule(entry);
    const slot = state.enqueue(incoming);
    if (slot === NONE) {
      this.duplicate();
      return;
    }
    if (incoming.kind === Kind.broadcast) this.listener.broadcast(slot);
    else this.listener.arrived(slot);
  }

  /** Before the window is restored, the ids are part of a later checkpoint. */
  private addIds({ mailbox, offset }: Entry): void {
    const { dedup, dedupRestored } = this.state;
    if (!dedupRestored) return;
    const group = decodeIdGroup(entryBody(this.bytes, offset));
    dedup.catchUp(this.incoming.accepted);
    for (const entry of addIds(dedup, this.name(mailbox), group)) this.listener.idArrived(entry);
  }

  /** Call before a task leaves its slot. */
  private keepHome(slot: number): void {
    const { dedup, tasks } = this.state;
    const placed = placedIdOf(this.state, slot);
    if (placed) dedup.homes.set(tasks.entry[slot]!, placed.home, placed.word);
  }

  /** Drops the existing schedule with the same id, if the new one differs from it. */
  private replaceSchedule({ a, b, c, d, offset }: Entry): void {
    const slot = this.slotOf(a, b, c, d);
    if (this.isOutdated(slot, entryBody(this.bytes, offset))) this.dropDuplicate(slot);
  }

  /** The slot of the live task with this id hash, or `NONE`. */
  private slotOf(a: number, b: number, c: number, d: number): number {
    const { dedup } = this.state;
    const entry = dedup.find(a, b, c, d);
    return entry < 0 ? NONE : dedup.slot(entry);
  }

  /** Whether the slot holds a schedule that differs from `schedule`. */
  private isOutdated(slot: number, schedule: Uint8Array): boolean {
    if (slot === NONE || this.state.tasks.kind[slot] !== Kind.schedule) return false;
    return !isSameSchedule(bodyOf(this.state, slot), schedule);
  }

  /** Whether the slot holds a failed or cut-off sub-task, which `task` continues after a replay of their root. */
  private isContinuedBy(slot: number, flags: number, task: Uint8Array): boolean {
    if (slot === NONE || (flags & Flag.child) === 0) return false;
    return this.state.tasks.state[slot] === State.dead && isEarlierRun(parentOf(this.state, slot), task);
  }

  /**
   * Whether a migrated sub-task takes over its id, which has ended here. After a replay, a root frees the id only where
   * the current placement rules put the sub-task, and later rules may bring it back to where its earlier run has ended.
   */
  private takesEndedId({ a, b, c, d }: IncomingTask, { flags, deadLetter }: MovedTask): boolean {
    const { dedup } = this.state;
    const entry = flags & Flag.child ? dedup.find(a, b, c, d) : -1;
    if (entry < 0 || dedup.slot(entry) !== NONE) return false;
    // The dead letter may be the earlier run, which must not hide the success of the later one.
    return !deadLetter || dedup.outcome(entry) !== Outcome.succeeded;
  }

  /** Drops a task that has the id of another task. The owner must then write a `drop`. */
  private dropDuplicate(slot: number): void {
    const { state } = this;
    const [order, tag] = [state.tasks.order[slot]!, state.tasks.tag[slot]!];
    this.listener.removing(slot);
    state.undropped.set(order, tag);
    state.drop(slot);
    this.listener.duplicate(order, tag);
  }

  /** Adds a task with its state. It comes from the outbox of a shard, or from a restore, which may be repeated. */
  private addMigrated({ offset }: Entry, isFromOutbox: boolean): void {
    const { incoming, state } = this;
    const { task, start } = readMoved(this.bytes, offset);
    const { accepted } = incoming;
    incoming.kind = task.kind;
    incoming.flags = task.flags;
    incoming.accepted = task.accepted;
    incoming.notBefore = task.notBefore;
    incoming.deadline = task.deadline;
    incoming.offset = start;
    incoming.length = entryLength(this.bytes, start);
    incoming.fingerprint = task.flags & Flag.once ? 0 : entryFingerprint(this.bytes, start);
    const earlier = this.slotOf(incoming.a, incoming.b, incoming.c, incoming.d);
    const continues = this.isContinuedBy(earlier, task.flags, entryBody(this.bytes, start));
    if (continues) this.dropDuplicate(earlier);
    const takesId = continues || (isFromOutbox && this.takesEndedId(incoming, task));
    const slot = takesId ? state.adopt(incoming) : state.enqueueMigrated(incoming);
    incoming.accepted = accepted;
    if (slot === NONE) return this.duplicate();
    restoreSnapshot(state, slot, task);
    // The publisher was told that the task is accepted, so its busy policy must not reject it here.
    state.admit(slot);
    // This shard may reuse the epoch numbers of the former shard, so no lease here may match the stream's writer.
    const stream = state.streams.get(slot);
    if (stream?.writer) stream.writer = { ...stream.writer, delivery: 0 };
    this.listener.migratedIn(slot);
  }

  lease(session: string, order: number, tag: number, hint: number, resumes: boolean): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    const id = this.state.sessions.acquire(session);
    this.state.lease(slot, id, this.now, resumes);
    this.state.sessions.release(id);
    this.listener.leased(slot);
  }

  finish(order: number, tag: number, hint: number, outcome: number): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.listener.removing(slot);
    this.forgetSlices(slot);
    this.keepHome(slot);
    this.state.finish(slot, outcome);
  }

  drop(order: number, tag: number, hint: number): void {
    const { state } = this;
    state.undropped.delete(order);
    const slot = state.find(order, tag, hint);
    if (slot === NONE) return;
    this.listener.removing(slot);
    this.keepHome(slot);
    state.drop(slot, state.isKept(slot) ? resultOutcome(bodyOf(state, slot)) : 0);
  }

  release(
    order: number,
    tag: number,
    hint: number,
    deliveries: number,
    notBefore: number,
    counts: boolean,
    marks: number,
  ): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.state.release(slot, deliveries, notBefore, counts, marks);
    this.listener.queued(slot);
  }

  deadLetter(
    order: number,
    tag: number,
    hint: number,
    deliveries: number,
    reason: DeadLetterReason,
    error: string,
    counts: boolean,
  ): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.forgetSlices(slot);
    this.state.deadLetter(slot, deliveries, { reason, error, at: this.now }, counts);
    this.listener.deadLettered(slot);
  }

  redrive(order: number, tag: number, hint: number): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE || this.state.tasks.state[slot] !== State.dead) return;
    this.listener.removing(slot);
    this.state.redrive(slot, this.now);
    this.listener.queued(slot);
  }

  repeat(order: number, tag: number, hint: number, last: number, next: number): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.state.repeat(slot, last, next);
    this.listener.queued(slot);
  }

  fanout(mailboxes: readonly string[], type: string, bytes: Uint8Array): void {
    const { incoming, state } = this;
    this.openOwnerBatch();
    this.readEntry(bytes);
    const { a } = incoming;
    const hash = entryHash(bytes, 0);
    if (!state.dedupRestored || this.broadcastSequence(hash) < Infinity)
      state.partialBroadcasts.add(hash, this.sequence, mailboxes);
    incoming.kind = Kind.task;
    // The id of the broadcast stands for those of its copies.
    incoming.fingerprint = 0;
    incoming.tag = this.tag;
    incoming.batch = this.batch;
    const typeId = state.types.acquire(type);
    incoming.type = typeId;
    for (const mailbox of mailboxes) {
      incoming.mailbox = state.mailboxes.acquire(mailbox);
      incoming.order = orderOf(this.sequence, this.fanoutCount++);
      incoming.a = copyHash(a, mailbox);
      const slot = state.enqueue(incoming);
      if (slot === NONE) this.duplicate();
      else this.listener.arrived(slot);
      state.mailboxes.release(incoming.mailbox);
    }
    state.types.release(typeId);
  }

  copy(task: CopiedTask, bytes: Uint8Array): void {
    const { incoming, state } = this;
    this.openOwnerBatch();
    const offset = bytes.byteOffset - this.bytes.byteOffset;
    const existing = state.find(task.order, task.tag);
    if (existing !== NONE) {
      state.relocate(existing, this.batch, offset);
      applyOffloading(state, existing, task, bytes.length);
      return;
    }
    // A sub-task replaced its earlier run while the copy was being written.
    if (task.deadLetter && state.undropped.get(task.order) === task.tag) return;
    // The log has lost the record that the writer of the copy saw, and another task has or may get the same order. A
    // replay may not see that other task, so the owner must write a `drop` for this one.
    const isTaken = state.dedupRestored && state.at(task.order) !== NONE;
    if (isTaken || task.order >= orderOf(this.sequence, 0)) return this.duplicate(task);
    this.readEntry(bytes);
    // Another schedule replaced this one while the copy was being written. The owner is about to drop it.
    if (
      incoming.kind === Kind.schedule &&
      this.slotOf(incoming.a, incoming.b, incoming.c, incoming.d) !== NONE
    )
      return;
    incoming.order = task.order;
    incoming.tag = task.tag;
    incoming.accepted = task.accepted;
    incoming.notBefore = task.notBefore;
    incoming.deadline = task.deadline;
    incoming.flags = task.flags | (incoming.flags & ENTRY_FLAGS);
    if (task.flags & Flag.once) {
      // A copy of a broadcast stores the entry of the broadcast.
      incoming.kind = Kind.task;
      incoming.a = copyHash(incoming.a, task.mailbox);
      incoming.fingerprint = 0;
    }
    incoming.batch = this.batch;
    incoming.mailbox = state.mailboxes.acquire(task.mailbox);
    incoming.type = state.types.acquire(task.type);
    const slot = state.adopt(incoming);
    if (task.session !== '') {
      const session = state.sessions.acquire(task.session);
      state.lease(slot, session, task.notBefore);
      state.sessions.release(session);
    }
    restoreSnapshot(state, slot, task);
    if (task.deadLetter) this.listener.deadLettered(slot);
    state.mailboxes.release(incoming.mailbox);
    state.types.release(incoming.type);
  }

  post(message: OutboxMessageFields): void {
    const { destination, number, mailbox, type, entry } = message;
    this.state.outbox.add(destination, { number, mailbox, type, entry, sequence: this.sequence });
    this.posted = entry;
    this.listener.posted(destination);
  }

  direct(mailbox: string, type: string, bytes: Uint8Array): void {
    const { incoming, state } = this;
    this.openOwnerBatch();
    this.readEntry(bytes);
    if (incoming.kind === Kind.result) incoming.flags |= Flag.direct;
    incoming.order = orderOf(this.sequence, FIRST_DIRECT_INDEX + this.directCount++);
    incoming.tag = this.tag;
    incoming.batch = this.batch;
    incoming.mailbox = state.mailboxes.acquire(mailbox);
    incoming.type = state.types.acquire(type);
    const slot = state.adopt(incoming);
    state.mailboxes.release(incoming.mailbox);
    state.types.release(incoming.type);
    this.posted = bytes;
    this.listener.arrived(slot);
  }

  forwarded(destination: number, upTo: number): void {
    this.state.outbox.forwarded(destination, upTo);
  }

  expect(id: string, mailbox: string, type: string, requester: string): void {
    const { pendingReplies, dedup, tasks } = this.state;
    const entry = this.entryOf(id, mailbox);
    const slot = entry < 0 ? NONE : dedup.slot(entry);
    const times = slot === NONE ? {} : { acceptedAt: tasks.accepted[slot]!, deliveredAt: this.now };
    pendingReplies.add(id, { mailbox, type, requester, ...times });
  }

  resolved(id: string, mailbox: string, outcome: number): void {
    const { pendingReplies, repliedTasks, dedup } = this.state;
    pendingReplies.delete(id, mailbox);
    repliedTasks.add(id, { mailbox, type: '', requester: '' });
    const entry = this.entryOf(id, mailbox);
    if (entry >= 0 && dedup.slot(entry) === NONE) dedup.finish(entry, outcome);
  }

  erased(hash: Uint32Array): void {
    const { dedup } = this.state;
    const entry = dedup.findHash(hash);
    if (entry >= 0) dedup.markErased(entry);
  }

  /** The entry in `Dedup` for the task with this id in this mailbox, or -1. */
  private entryOf(id: string, mailbox: string): number {
    return this.state.dedup.findHash(taskHash(this.key, mailbox, id));
  }

  checkpoint(...part: CheckpointPart): void {
    if (!this.parts.isIncomplete) this.state.checkpointFrom = this.sequence;
    const whole = this.parts.add(part);
    if (!whole) return;
    this.state.checkpointFloor = readCheckpointHead(whole[0]!).floor;
    this.state.checkpointEnd = this.sequence;
  }

  events(order: number, tag: number, hint: number, change: Extensions): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    if (change.serialFlags) return void (this.state.tasks.flags[slot]! |= change.serialFlags & Flag.replayed);
    if (change.failures) {
      addFailures(this.state, slot, change.failures);
      return this.listener.failureAdded(slot);
    }
    // A kept result has the order and the tag of its task, but no events.
    if (change.sealed) return this.state.isKept(slot) ? undefined : extendStream(this.state, slot, change);
    if (this.hasGap && change.ledger && this.lacksNodesBefore(slot, change.ledger)) return;
    extendStream(this.state, slot, change);
    if (change.ledger) this.ledgerChanged(slot);
    else if (change.cleanups) this.listener.cleanupsChanged(slot);
    else this.listener.eventsAdded(slot);
  }

  /** A kept result that has a requester stays after the last survivor of its tree, but needs no ledger then. */
  private ledgerChanged(slot: number): void {
    const { streams } = this.state;
    const { endedRoot, survivors } = streams.get(slot)!.ledger!;
    if (endedRoot?.keepsResult && survivors === 0) streams.delete(slot);
    this.listener.ledgerChanged(slot);
  }

  /** Whether this change of a ledger follows sub-tasks that a lost record has added. It could never be applied. */
  private lacksNodesBefore(slot: number, change: Uint8Array): boolean {
    const count = this.state.streams.get(slot)?.ledger?.nodes.length ?? 0;
    const added = new Set(decodeLedger(change).nodes.flatMap(({ number }) => (number > count ? number : [])));
    return [...added].some((number, index) => number !== count + index + 1);
  }

  suspend(order: number, tag: number, hint: number, deliveries: number): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.state.suspend(slot, deliveries, this.now);
    this.listener.suspended(slot);
  }

  resume(order: number, tag: number, hint: number): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.state.resume(slot, this.now);
    this.listener.queued(slot);
  }

  retain(order: number, tag: number, hint: number, { mailbox, id, startedAt, result }: TaskEnding): void {
    const { state } = this;
    const slot = state.find(order, tag, hint);
    if (slot === NONE) return;
    const bytes = buildRecord(state, slot, result ?? resultIn(this.posted!), startedAt);
    const record = { mailbox, id, sequence: this.sequence, bytes };
    // A replay rebuilds the record from the task's entry and the operations after it.
    state.records.set(record, state.tasks.batch[slot]!, rangesOf(splitRecord(bytes)?.offloaded));
    this.listener.recordAdded(record);
  }

  copyRecord(record: EndedRecord): void {
    const { records } = this.state;
    if ((records.get(record.mailbox, record.id)?.sequence ?? 0) > record.sequence) return;
    this.openOwnerBatch();
    records.set(record, this.batch, rangesOf(splitRecord(record.bytes)?.offloaded));
  }

  archived(mailbox: string, id: string, sequence: number): void {
    this.state.records.delete(mailbox, id, sequence);
  }

  admit(order: number, tag: number, hint: number): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.state.admit(slot);
    this.listener.admitted(slot);
  }

  private duplicate({ order, tag }: Pick<IncomingTask, 'order' | 'tag'> = this.incoming): void {
    this.state.undropped.set(order, tag);
    this.listener.duplicate(order, tag);
  }

  private openOwnerBatch(): void {
    if (this.batch === NONE) this.batch = this.state.batches.open(this.sequence, this.bytes, 0);
  }

  /** Reads an entry that is part of the owner record. */
  private readEntry(bytes: Uint8Array): void {
    const offset = bytes.byteOffset - this.bytes.byteOffset;
    this.scratch.read(new ByteReader(this.bytes), offset);
    this.fill(this.scratch);
    this.incoming.accepted = this.now;
    this.incoming.length = entryLength(this.bytes, offset);
  }

  private fill(entry: Entry): void {
    const { incoming } = this;
    incoming.kind = entry.kind;
    incoming.priority = entry.priority;
    incoming.flags = entry.flags;
    incoming.a = entry.a;
    incoming.b = entry.b;
    incoming.c = entry.c;
    incoming.d = entry.d;
    incoming.fingerprint = entry.fingerprint;
    incoming.notBefore = entry.notBefore;
    incoming.deadline = entry.deadline;
    incoming.offset = entry.offset;
    incoming.length = entry.length;
  }

  private name(index: number): string {
    const name = this.names[index];
    if (name === undefined) throw new RangeError(`no name ${index}`);
    return name;
  }
}

/** The serialized result that an outbox message or a direct entry carries. */
function resultIn(entry: Uint8Array): Uint8Array {
  const body = entryBody(entry, 0);
  return withoutLabels(entryKind(entry, 0) === Kind.treeMessage ? readTreeMessage(body).result : body);
}

/** The first word of the id hash of a broadcast's copy, given that of the broadcast. */
function copyHash(word: number, mailbox: string): number {
  return rehashed(word, broadcastMailboxFor(mailbox), mailbox);
}
