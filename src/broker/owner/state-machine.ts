import type { Arrival, DeathReason } from '../../core/shard/state.ts';
import type { IdKey } from '../../std/hash/id-hash.ts';
import { broadcastBeside } from '../../core/namespace.ts';
import { outranks, type ShardState } from '../../core/shard/state.ts';
import { Flag, Kind, NONE, orderOf, State } from '../../core/shard/task-table.ts';
import type { Subject } from '../../log/log.ts';
import { HubError } from '../../std/errors.ts';
import { ByteReader } from '../../wire/codec/bytes.ts';
import { isSameSchedule, rehashed, taskHash } from '../../wire/native/task-scan.ts';
import { Entry, entryBody, entryLength } from '../../wire/records/entry.ts';
import { readMoved } from '../../wire/records/moved-entry.ts';
import type {
  CheckpointPart,
  CopiedTask,
  OwnerOperations,
  OutboxMessageFields,
} from '../../wire/records/owner-record.ts';
import { readOwner, readOwnerHead } from '../../wire/records/owner-record.ts';
import type { TasksVisitor } from '../../wire/records/tasks-record.ts';
import { readTasks } from '../../wire/records/tasks-record.ts';
import type { TextCache } from '../../wire/codec/text-cache.ts';
import { CheckpointParts, readCheckpointHead } from './checkpoint.ts';

/** Notifies the serving owner of the changes that each record makes. A replay has no listener. */
export interface StateListener {
  /** A new task or result has arrived in its mailbox. */
  arrived(slot: number): void;
  /** A task or result has been migrated here from another shard. */
  movedHere(slot: number): void;
  /** A task is back in its mailbox, because it was released or redriven. */
  queued(slot: number): void;
  /** A broadcast waits to be fanned out. */
  broadcast(slot: number): void;
  /** The lease of the task is committed. */
  leased(slot: number): void;
  /** The task has become a dead letter, or has been replaced by its kept result. */
  died(slot: number): void;
  /** The slot is about to be freed. */
  ending(slot: number): void;
  /** A task with a known id has arrived. The owner must write a `drop` for it. */
  duplicate(order: number, tag: number): void;
  /** The outbox has a new message for that shard. */
  posted(destination: number): void;
  /** An owner has begun a later epoch: this one, or another. */
  epochBegan(): void;
}

type Past = Pick<CopiedTask, 'attempts' | 'deliveries' | 'death'>;

/** The listener during a replay. */
export const IGNORED: StateListener = {
  arrived() {},
  movedHere() {},
  queued() {},
  broadcast() {},
  leased() {},
  died() {},
  ending() {},
  duplicate() {},
  posted() {},
  epochBegan() {},
};

/** Applies the records of a shard's log to its state. Pure: the same records always give the same state. */
export class StateMachine implements TasksVisitor, OwnerOperations {
  applied: StateListener = IGNORED;
  /** The latest timestamp in an owner record, in Unix milliseconds. In the future if the clock was set back. */
  latest = 0;
  private readonly state: ShardState;
  private readonly known: TextCache;
  private readonly key: IdKey;
  private readonly scratch = new Entry();
  private readonly arrival: Arrival = {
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
  private fanned = 0;
  /** The parts of the checkpoint that is being applied. */
  private readonly parts = new CheckpointParts();

  /** `textCache` may be shared by all shards of a broker. `key` is the log's key for id hashes. */
  constructor(state: ShardState, known: TextCache, key: IdKey) {
    this.state = state;
    this.key = key;
    this.known = known;
  }

  /**
   * Applies a record.
   *
   * @throws HubError `corrupt` if it is unreadable, or `precondition` if a later version wrote it. The part before the
   * unreadable position has been applied.
   */
  apply(sequence: number, subject: Subject, bytes: Uint8Array): void {
    const { state } = this;
    state.sequence = sequence;
    this.sequence = sequence;
    this.bytes = bytes;
    this.batch = NONE;
    // An empty record is the placeholder that a repair writes for a lost one.
    if (bytes.length === 0) return;
    try {
      if (subject === 'tasks') readTasks(bytes, this.scratch, this.known, this);
      else this.applyOwner();
    } catch (error) {
      if (error instanceof HubError) throw error;
      throw new HubError('corrupt', `record ${sequence} can't be read`, { cause: error });
    } finally {
      for (const id of this.mailboxIds) if (id !== undefined) state.mailboxes.release(id);
      for (const id of this.typeIds) if (id !== undefined) state.types.release(id);
      this.mailboxIds = [];
      this.typeIds = [];
      if (this.batch !== NONE) state.batches.release(this.batch);
    }
  }

  /**
   * Registers the id of a task that was added before the deduplication window was restored. Drops the task if it is a
   * duplicate.
   */
  know(slot: number): void {
    const { tasks, batches, mailboxes } = this.state;
    this.scratch.read(new ByteReader(batches.bytes(tasks.batch[slot]!)), tasks.offset[slot]!);
    const { a, b, c, d } = this.scratch;
    // A copy of a broadcast stores the entry of the broadcast, with the broadcast's hash.
    const copy = (tasks.flags[slot]! & Flag.once) !== 0;
    const first = copy ? copied(a, mailboxes.name(tasks.mailbox[slot]!)) : a;
    const other = this.slotOf(first, b, c, d);
    const isNewer = tasks.kind[slot] === Kind.schedule && this.isOutdated(other, this.bodyOf(slot));
    // Without a checkpoint, no record has decided yet which of the two to drop.
    if (isNewer) this.giveWay(other);
    if (isNewer || other === NONE) this.state.know(slot, first, b, c, d);
    else this.giveWay(slot);
  }

  private applyOwner(): void {
    const { state } = this;
    const head = readOwnerHead(this.bytes);
    state.ownerSequence = this.sequence;
    if (outranks(state.epoch, head.epoch)) return;
    const begins = outranks(head.epoch, state.epoch);
    state.epoch = head.epoch;
    if (begins) this.applied.epochBegan();
    this.tag = head.tag;
    this.now = head.now;
    this.latest = Math.max(this.latest, head.now);
    this.fanned = 0;
    readOwner(this.bytes, this.known, this);
  }

  begin(tag: number, accepted: number, entries: number, names: readonly string[]): void {
    this.tag = tag;
    this.arrival.accepted = accepted;
    this.names = names;
    this.batch = this.state.batches.open(this.sequence, this.bytes, entries);
  }

  entry(entry: Entry, index: number, source: number, number: number): void {
    const { arrival, state } = this;
    arrival.order = orderOf(this.sequence, index);
    arrival.tag = this.tag;
    this.fill(entry);
    if (source >= 0 && state.knowing && !state.outbox.receive(source, number)) {
      this.duplicate();
      return;
    }
    arrival.batch = this.batch;
    arrival.mailbox = this.mailboxIds[entry.mailbox] ??= state.mailboxes.acquire(this.name(entry.mailbox));
    arrival.type = this.typeIds[entry.type] ??= state.types.acquire(this.name(entry.type));
    if (entry.kind === Kind.moved) return this.moved(entry);
    if (entry.kind === Kind.schedule) this.replace(entry);
    const slot = state.enqueue(arrival);
    if (slot === NONE) {
      this.duplicate();
      return;
    }
    if (arrival.kind === Kind.broadcast) this.applied.broadcast(slot);
    else this.applied.arrived(slot);
  }

  /** Drops the existing schedule with the same id, if the new one differs from it. */
  private replace({ a, b, c, d, offset }: Entry): void {
    const slot = this.slotOf(a, b, c, d);
    if (this.isOutdated(slot, entryBody(this.bytes, offset))) this.giveWay(slot);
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
    return !isSameSchedule(this.bodyOf(slot), schedule);
  }

  private bodyOf(slot: number): Buffer {
    const { tasks, batches } = this.state;
    return entryBody(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
  }

  /** Drops a task that has the id of another one. The owner must write a `drop` for it. */
  private giveWay(slot: number): void {
    const { state } = this;
    const [order, tag] = [state.tasks.order[slot]!, state.tasks.tag[slot]!];
    this.applied.ending(slot);
    state.undropped.set(order, tag);
    state.drop(slot);
    this.applied.duplicate(order, tag);
  }

  /** Adds a task that another shard has migrated here with its state. */
  private moved({ offset }: Entry): void {
    const { arrival, state } = this;
    const { task, start } = readMoved(this.bytes, offset);
    const { accepted } = arrival;
    arrival.kind = task.kind;
    arrival.flags = task.flags;
    arrival.accepted = task.accepted;
    arrival.notBefore = task.notBefore;
    arrival.deadline = task.deadline;
    arrival.offset = start;
    arrival.length = entryLength(this.bytes, start);
    const slot = state.enqueueMigrated(arrival);
    arrival.accepted = accepted;
    if (slot === NONE) return this.duplicate();
    this.restore(slot, task);
    this.applied.movedHere(slot);
  }

  /** Restores the state of a copied or migrated task. */
  private restore(slot: number, { attempts, deliveries, death }: Past): void {
    const { tasks } = this.state;
    tasks.attempts[slot] = attempts;
    tasks.deliveries[slot] = deliveries;
    if (death) this.state.markDead(slot, death);
  }

  lease(session: string, order: number, tag: number, hint: number, resumes: boolean): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    const id = this.state.sessions.acquire(session);
    this.state.lease(slot, id, this.now, resumes);
    this.state.sessions.release(id);
    this.applied.leased(slot);
  }

  finish(order: number, tag: number, hint: number, outcome: number): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.applied.ending(slot);
    this.state.finish(slot, outcome);
  }

  drop(order: number, tag: number, hint: number): void {
    this.state.undropped.delete(order);
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.applied.ending(slot);
    this.state.drop(slot);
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
    this.applied.queued(slot);
  }

  kill(
    order: number,
    tag: number,
    hint: number,
    deliveries: number,
    reason: DeathReason,
    error: string,
    counts: boolean,
  ): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.state.deadLetter(slot, deliveries, { reason, error, at: this.now }, counts);
    this.applied.died(slot);
  }

  revive(order: number, tag: number, hint: number): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE || this.state.tasks.state[slot] !== State.dead) return;
    this.applied.ending(slot);
    this.state.revive(slot, this.now);
    this.applied.queued(slot);
  }

  repeat(order: number, tag: number, hint: number, last: number, next: number): void {
    const slot = this.state.find(order, tag, hint);
    if (slot === NONE) return;
    this.state.repeat(slot, last, next);
    this.applied.queued(slot);
  }

  fanout(mailboxes: readonly string[], type: string, bytes: Uint8Array): void {
    const { arrival, state } = this;
    this.openOwnerBatch();
    this.readEntry(bytes);
    const { a } = arrival;
    arrival.kind = Kind.task;
    arrival.tag = this.tag;
    arrival.batch = this.batch;
    const typeId = state.types.acquire(type);
    arrival.type = typeId;
    for (const mailbox of mailboxes) {
      arrival.mailbox = state.mailboxes.acquire(mailbox);
      arrival.order = orderOf(this.sequence, this.fanned++);
      arrival.a = copied(a, mailbox);
      const slot = state.enqueue(arrival);
      if (slot === NONE) this.duplicate();
      else this.applied.arrived(slot);
      state.mailboxes.release(arrival.mailbox);
    }
    state.types.release(typeId);
  }

  copy(task: CopiedTask, bytes: Uint8Array): void {
    const { arrival, state } = this;
    this.openOwnerBatch();
    const offset = bytes.byteOffset - this.bytes.byteOffset;
    const known = state.find(task.order, task.tag);
    if (known !== NONE) {
      state.relocate(known, this.batch, offset);
      return;
    }
    // The log has lost the record that the writer of the copy saw, and another task has or may get the same order. A
    // replay may not see that other task, so the owner must write a `drop` for this one.
    const isTaken = state.knowing && state.at(task.order) !== NONE;
    if (isTaken || task.order >= orderOf(this.sequence, 0)) return this.duplicate(task);
    this.readEntry(bytes);
    // Another schedule replaced this one while the copy was being written. The owner is about to drop it.
    if (arrival.kind === Kind.schedule && this.slotOf(arrival.a, arrival.b, arrival.c, arrival.d) !== NONE)
      return;
    arrival.order = task.order;
    arrival.tag = task.tag;
    arrival.accepted = task.accepted;
    arrival.notBefore = task.notBefore;
    arrival.deadline = task.deadline;
    arrival.flags = task.flags;
    if (task.flags & Flag.once) {
      // A copy of a broadcast stores the entry of the broadcast.
      arrival.kind = Kind.task;
      arrival.a = copied(arrival.a, task.mailbox);
    }
    arrival.batch = this.batch;
    arrival.mailbox = state.mailboxes.acquire(task.mailbox);
    arrival.type = state.types.acquire(task.type);
    const slot = state.adopt(arrival);
    if (task.session !== '') {
      const session = state.sessions.acquire(task.session);
      state.lease(slot, session, task.notBefore);
      state.sessions.release(session);
    }
    this.restore(slot, task);
    if (task.death) this.applied.died(slot);
    state.mailboxes.release(arrival.mailbox);
    state.types.release(arrival.type);
  }

  post(posting: OutboxMessageFields): void {
    const { destination, number, mailbox, type, entry } = posting;
    this.state.outbox.add(destination, { number, mailbox, type, entry, sequence: this.sequence });
    this.applied.posted(destination);
  }

  forwarded(destination: number, upTo: number): void {
    this.state.outbox.forwarded(destination, upTo);
  }

  expect(id: string, mailbox: string, type: string, requester: string): void {
    const { awaiting, dedup, tasks } = this.state;
    const entry = this.entryOf(id, mailbox);
    const slot = entry < 0 ? NONE : dedup.slot(entry);
    const times = slot === NONE ? {} : { acceptedAt: tasks.accepted[slot]!, deliveredAt: this.now };
    awaiting.add(id, { mailbox, type, requester, ...times });
  }

  resolved(id: string, mailbox: string, outcome: number): void {
    const { awaiting, answered, dedup } = this.state;
    awaiting.delete(id, mailbox);
    answered.add(id, { mailbox, type: '', requester: '' });
    const entry = this.entryOf(id, mailbox);
    if (entry >= 0 && dedup.slot(entry) === NONE) dedup.finish(entry, outcome);
  }

  /** The entry in `Dedup` for the task with this id in this mailbox, or -1. */
  private entryOf(id: string, mailbox: string): number {
    const hash = new Uint32Array(4);
    taskHash(this.key, mailbox, id, hash);
    return this.state.dedup.find(hash[0]!, hash[1]!, hash[2]!, hash[3]!);
  }

  checkpoint(...part: CheckpointPart): void {
    if (!this.parts.begun) this.state.checkpointFrom = this.sequence;
    const whole = this.parts.add(part);
    if (!whole) return;
    this.state.checkpointCut = readCheckpointHead(whole[0]!).cut;
    this.state.checkpointEnd = this.sequence;
  }

  private duplicate({ order, tag }: Pick<Arrival, 'order' | 'tag'> = this.arrival): void {
    this.state.undropped.set(order, tag);
    this.applied.duplicate(order, tag);
  }

  private openOwnerBatch(): void {
    if (this.batch === NONE) this.batch = this.state.batches.open(this.sequence, this.bytes, 0);
  }

  /** Reads an entry that is part of the owner record. */
  private readEntry(bytes: Uint8Array): void {
    const offset = bytes.byteOffset - this.bytes.byteOffset;
    this.scratch.read(new ByteReader(this.bytes), offset);
    this.fill(this.scratch);
    this.arrival.accepted = this.now;
    this.arrival.length = entryLength(this.bytes, offset);
  }

  private fill(entry: Entry): void {
    const { arrival } = this;
    arrival.kind = entry.kind;
    arrival.priority = entry.priority;
    arrival.flags = entry.flags;
    arrival.a = entry.a;
    arrival.b = entry.b;
    arrival.c = entry.c;
    arrival.d = entry.d;
    arrival.notBefore = entry.notBefore;
    arrival.deadline = entry.deadline;
    arrival.offset = entry.offset;
    arrival.length = entry.length;
  }

  private name(index: number): string {
    const name = this.names[index];
    if (name === undefined) throw new RangeError(`no name ${index}`);
    return name;
  }
}

/** The first word of the id hash of a broadcast's copy, given that of the broadcast. */
function copied(word: number, mailbox: string): number {
  return rehashed(word, broadcastBeside(mailbox), mailbox);
}
