import { grown } from '../../std/collections/typed-array.ts';
import { PendingReplies } from './pending-replies.ts';
import { RetainedRecords } from './retained-records.ts';
import { Dedup } from './dedup.ts';
import { NumberMap } from '../../std/collections/number-map.ts';
import { hasProgressed } from './journal-summary.ts';
import { Mailboxes } from './mailboxes.ts';
import { StringInterner } from '../../std/collections/string-interner.ts';
import { OffloadedEntries } from './offloaded-entries.ts';
import type { Offloaded, PackRange } from './packs.ts';
import { lengthOf, MIN_OFFLOAD_BYTES, PackUsage, rangesOf } from './packs.ts';
import { StreamActivity } from './stream-activity.ts';
import { Outbox } from './outbox.ts';
import { deadMailbox, keptMailbox, sourceMailbox } from '../mailbox-name.ts';
import { Flag, indexOf, Kind, MAX_DELIVERIES, NONE, sequenceOf, State, TaskTable } from './task-table.ts';
import { PartialBroadcasts } from './partial-broadcasts.ts';
import { PendingRecords } from './pending-records.ts';
import { TaskFailures } from './task-failures.ts';
import { TaskStreams } from './task-streams.ts';
import { namespaceOf } from '../namespace.ts';

/**
 * How a task ended, with the numbers of `agenthub.v1.Outcome`. In addition, `moved` means that the task has not ended,
 * but lives in another shard, and `rejected` that its publish was refused because its serial key was busy.
 */
export const Outcome = {
  succeeded: 1,
  failed: 2,
  cancelled: 3,
  expired: 4,
  delivered: 5,
  rejected: 254,
  moved: 255,
} as const;

/** The reasons for dead-lettering a task. For `cancelled`, see `ShardState.isCutOff`. */
export const DEAD_LETTER_REASONS = [
  'attempts',
  'rejected',
  'deadline',
  'retention',
  'unreadable',
  'cancelled',
] as const;
export type DeadLetterReason = (typeof DEAD_LETTER_REASONS)[number];

/** What is stored with a dead letter besides its task. Kept results use only `at`. */
export interface DeadLetterInfo {
  readonly reason: DeadLetterReason;
  readonly error: string;
  /** Unix milliseconds. */
  readonly at: number;
}

/** Is told about the slots that enter and leave `ShardState.deadLetters`. It must not change the state. */
interface DeadLetterObserver {
  added(slot: number): void;
  removing(slot: number): void;
}

/** A task as read from the log. The reader reuses a single object for all tasks. */
export interface IncomingTask {
  order: number;
  tag: number;
  /** Ids in `ShardState.mailboxes` and `ShardState.types`. The state adds its own references. */
  mailbox: number;
  type: number;
  kind: number;
  /** 0 (low) to 4 (urgent). */
  priority: number;
  flags: number;
  /** The 128-bit hash of the id. */
  a: number;
  b: number;
  c: number;
  d: number;
  /** 0 unless the publisher has chosen the id. */
  fingerprint: number;
  accepted: number;
  notBefore: number;
  deadline: number;
  batch: number;
  offset: number;
  length: number;
}

type IdField = 'a' | 'b' | 'c' | 'd' | 'fingerprint';

/** Identifies one period of ownership: the revision of the assignment, then a counter within it. */
export interface Epoch {
  readonly revision: number;
  readonly counter: number;
}

/** Whether `b` is newer than `a`. */
export function outranks(b: Epoch, a: Epoch): boolean {
  return b.revision > a.revision || (b.revision === a.revision && b.counter > a.counter);
}

/**
 * The replicated state of a shard: its tasks, leases, events, dead letters, deduplication window and outbox. It depends only on
 * the retained log, so a replay always gives the same state.
 *
 * The time, connected sessions and delivery order are kept elsewhere, see `ReadyQueues` and `Subscriptions`. Methods
 * take slots, and don't validate the transitions that their callers request.
 */
export class ShardState {
  readonly tasks = new TaskTable();
  readonly mailboxes: Mailboxes;
  readonly batches = new RetainedRecords();
  readonly packs = new PackUsage();
  readonly offloaded = new OffloadedEntries(this.packs);
  readonly activity = new StreamActivity(this.tasks);
  readonly streams = new TaskStreams(
    (slot) => namespaceOf(this.mailboxes.name(this.tasks.mailbox[slot]!)),
    this.packs,
    this.activity,
  );
  readonly failures = new TaskFailures();
  readonly records = new PendingRecords(this.batches, this.packs);
  readonly types = new StringInterner();
  readonly sessions = new StringInterner();
  readonly dedup: Dedup;
  /** Duplicates for which no owner has written a `drop` yet: tags by order. */
  readonly undropped = new Map<number, number>();
  /**
   * Whether the deduplication window is available. It is not until a replay reaches a checkpoint: until then every task
   * is added, and {@link dedup} stays empty until {@link registerId}.
   */
  dedupRestored = true;
  readonly pendingReplies = new PendingReplies();
  /** Tasks that already have their result, so that a second one is not mistaken for the result of an unknown task. */
  readonly repliedTasks = new PendingReplies(4096, 200_000);
  readonly partialBroadcasts = new PartialBroadcasts();
  readonly deadLetters = new Map<number, DeadLetterInfo>();
  deadLetterObserver: DeadLetterObserver | undefined;
  /** Slots of tasks whose bytes are no longer in their original record, by order. */
  private readonly relocated = new NumberMap();
  readonly outbox: Outbox;

  /** The sequence number of the last record that was applied. */
  sequence = 0;
  /** The sequence number of the last owner record, which the next conditional append must expect. */
  ownerSequence = 0;
  /**
   * The log must not be truncated past this sequence number. That way a replay finds all tasks that were live at the
   * last checkpoint, and so has the complete deduplication window from the checkpoint on.
   */
  checkpointFloor = 0;
  /** The first and the last record of the last checkpoint. */
  checkpointFrom = 0;
  checkpointEnd = 0;
  epoch: Epoch = { revision: 0, counter: 0 };
  /** The size of all tasks: their entries with envelopes and payloads, offloaded or not. */
  bytes = 0;
  /** The size of the entries that are worth offloading. */
  offloadableBytes = 0;
  /** The part of {@link liveBytes} that belongs to undelivered results. Kept results are excluded. */
  resultBytes = 0;

  private leaseHead = new Uint32Array(0);

  constructor(shards: number, dedupCapacity?: number, isHome?: (replyQueue: string) => boolean) {
    this.mailboxes = new Mailboxes(isHome);
    this.outbox = new Outbox(shards);
    this.dedup = new Dedup(dedupCapacity);
  }

  /** The size of everything that copy-forward has to keep: tasks, their events and failures, and pending records. */
  get liveBytes(): number {
    return this.bytes - this.offloaded.bytes + this.streams.bytes + this.failures.bytes + this.records.bytes;
  }

  /** The size of the task's entry with its payload. */
  entryBytes(slot: number): number {
    return this.offloaded.lengthOf(slot) || this.tasks.length[slot]!;
  }

  /** Like {@link bytesOf}, with the offloaded parts. */
  wholeBytesOf(slot: number): number {
    const streamBytes = lengthOf(rangesOf(this.streams.get(slot)?.offloaded));
    return this.bytesOf(slot) - this.tasks.length[slot]! + this.entryBytes(slot) + streamBytes;
  }

  /** Whether the entry is worth offloading. The copies of a broadcast share one entry. */
  isOffloadable(slot: number): boolean {
    const { length, kind, flags } = this.tasks;
    return (
      length[slot]! >= MIN_OFFLOAD_BYTES &&
      (kind[slot] === Kind.task || kind[slot] === Kind.result) &&
      (flags[slot]! & Flag.once) === 0 &&
      this.offloaded.lengthOf(slot) === 0
    );
  }

  /** The offloaded parts of the task, if it has any. */
  offloadedOf(slot: number): Offloaded | undefined {
    const entry = this.offloaded.get(slot);
    const stream = this.streams.get(slot)?.offloaded;
    return entry ? { entry, events: stream?.events, state: stream?.state } : stream;
  }

  /** Whether a part of the task is in one of these packs. */
  refersTo(slot: number, packs: ReadonlySet<number>): boolean {
    const stream = this.streams.get(slot)?.offloaded;
    return (
      packs.has(this.offloaded.get(slot)?.pack ?? -1) ||
      (stream !== undefined && rangesOf(stream).some(({ pack }) => packs.has(pack)))
    );
  }

  /** The slots whose entries are in this record of {@link batches}. */
  *slotsIn(batch: number): Generator<number> {
    const { tasks } = this;
    const placed = this.batches.placed(batch);
    for (let index = 0; index < placed.length; index++) {
      const slot = placed[index]!;
      if (slot !== NONE && tasks.state[slot] !== State.free && tasks.batch[slot] === batch) yield slot;
    }
  }

  /** The size in the log of the task in this slot, with its stream and its failures. */
  bytesOf(slot: number): number {
    const extensions = (this.streams.get(slot)?.bytes ?? 0) + (this.failures.get(slot)?.length ?? 0);
    return this.tasks.length[slot]! + extensions;
  }

  /** The slot of the task with that order, or `NONE`. */
  at(order: number): number {
    const slot = this.batches.slotAt(sequenceOf(order), indexOf(order));
    if (slot !== NONE && this.tasks.holds(slot, order)) return slot;
    const relocated = this.relocated.get(order);
    return relocated < 0 ? NONE : relocated;
  }

  /**
   * The slot of the task with that order and tag, or `NONE`. The tag ensures that a reused sequence number never
   * matches another task. `hint` is the slot that the task had when the reference was created.
   */
  find(order: number, tag: number, hint = NONE): number {
    const slot = this.tasks.holds(hint, order) ? hint : this.at(order);
    return slot !== NONE && this.tasks.tag[slot] === tag ? slot : NONE;
  }

  /** Whether the slot holds the kept result of a finished task. */
  isKept(slot: number): boolean {
    return this.tasks.state[slot] === State.dead && this.tasks.kind[slot] === Kind.result;
  }

  /**
   * Whether the slot holds a cancelled sub-task that a replay of its root may continue. It is stored like a dead letter, but
   * among the kept results, so users see a cancelled task.
   */
  isCutOff(slot: number): boolean {
    return this.deadLetters.get(slot)?.reason === 'cancelled';
  }

  /** Whether the slot holds a kept result that exists only for the ledger of its tree. */
  isOnlyLedger(slot: number): boolean {
    return this.streams.get(slot)?.ledger?.endedRoot?.keepsResult === false;
  }

  /** Whether the slot holds a direct result, see `Flag.direct`. */
  isDirect(slot: number): boolean {
    return this.tasks.kind[slot] === Kind.result && (this.tasks.flags[slot]! & Flag.direct) !== 0;
  }

  /** Whether the task has steps, so that only a worker that reads its journal may get it. */
  hasSteps(slot: number): boolean {
    return this.streams.get(slot)?.journal.hasSteps === true;
  }

  /** Adds a task. If its id is already known, and was not rejected, changes nothing and returns `NONE`. */
  enqueue(incoming: IncomingTask): number {
    if (!this.dedupRestored) return this.insert(incoming);
    // A schedule stays out of the ring, so that its id is free when it ends and can be published with other times.
    if (incoming.kind === Kind.schedule) return this.isKnown(incoming) ? NONE : this.adopt(incoming);
    const entry = this.dedup.admit(incoming.a, incoming.b, incoming.c, incoming.d, incoming.fingerprint);
    if (entry < 0) return this.hasEndedAs(incoming, Outcome.rejected) ? this.adopt(incoming) : NONE;
    const slot = this.insert(incoming);
    this.tasks.entry[slot] = entry;
    this.dedup.move(entry, slot);
    return slot;
  }

  /** Like {@link enqueue}, for a task migrated from another shard. A task that was migrated away may return. */
  enqueueMigrated(incoming: IncomingTask): number {
    const wasMigrated = this.dedupRestored && this.hasEndedAs(incoming, Outcome.moved);
    return wasMigrated ? this.adopt(incoming) : this.enqueue(incoming);
  }

  private hasEndedAs({ a, b, c, d }: IncomingTask, outcome: number): boolean {
    const entry = this.dedup.find(a, b, c, d);
    return entry >= 0 && this.dedup.slot(entry) === NONE && this.dedup.outcome(entry) === outcome;
  }

  /** Adds a copy or a direct entry that the owner wrote, without checking for a duplicate. */
  adopt(incoming: IncomingTask): number {
    const slot = this.insert(incoming);
    if (this.dedupRestored) this.registerId(slot, incoming);
    return slot;
  }

  /** Registers the id of a live task, which may have been inserted before {@link dedupRestored}. */
  registerId(slot: number, { a, b, c, d, fingerprint }: Pick<IncomingTask, IdField>): void {
    this.tasks.entry[slot] = this.dedup.adopt(a, b, c, d, slot, fingerprint);
  }

  private isKnown({ a, b, c, d }: IncomingTask): boolean {
    return this.dedup.find(a, b, c, d) >= 0;
  }

  private insert(incoming: IncomingTask): number {
    const { tasks } = this;
    const slot = tasks.allocate(incoming.order);
    tasks.kind[slot] = incoming.kind;
    tasks.priority[slot] = incoming.priority;
    tasks.flags[slot] = incoming.flags;
    tasks.attempts[slot] = 0;
    tasks.deliveries[slot] = 0;
    tasks.mailbox[slot] = incoming.mailbox;
    tasks.type[slot] = incoming.type;
    tasks.batch[slot] = incoming.batch;
    tasks.offset[slot] = incoming.offset;
    tasks.length[slot] = incoming.length;
    tasks.tag[slot] = incoming.tag;
    tasks.entry[slot] = NONE;
    tasks.session[slot] = NONE;
    tasks.next[slot] = NONE;
    tasks.prev[slot] = NONE;
    tasks.accepted[slot] = incoming.accepted;
    tasks.notBefore[slot] = incoming.notBefore;
    tasks.deadline[slot] = incoming.deadline;
    this.mailboxes.retain(incoming.mailbox);
    this.mailboxes.queued[incoming.mailbox]!++;
    this.countSchedule(slot, 1);
    this.countBytes(slot, 1);
    this.types.retain(incoming.type);
    this.batches.retain(incoming.batch);
    if (!this.batches.place(incoming.batch, incoming.order, slot)) this.relocated.set(incoming.order, slot);
    return slot;
  }

  /**
   * Leases the task to a session, given by its id in `sessions`, which received it at `since`. `resumes` means that the
   * session was lost with the task and has reconnected: the last delivery continues, and the loss is not an attempt.
   */
  lease(slot: number, session: number, since: number, resumes = false): void {
    const { tasks } = this;
    this.makeQueued(slot);
    const mailbox = tasks.mailbox[slot]!;
    this.mailboxes.queued[mailbox]!--;
    this.mailboxes.leased[mailbox]!++;
    tasks.state[slot] = State.leased;
    if (!resumes) tasks.deliveries[slot] = Math.min(tasks.deliveries[slot]! + 1, MAX_DELIVERIES);
    else tasks.attempts[slot] = this.attemptsBeforeLoss(slot);
    tasks.session[slot] = session;
    tasks.notBefore[slot] = since;
    this.sessions.retain(session);
    if (session >= this.leaseHead.length) {
      const size = Math.max(16, session * 2);
      const from = this.leaseHead.length;
      this.leaseHead = grown(this.leaseHead, size);
      this.leaseHead.fill(NONE, from);
    }
    const head = this.leaseHead[session]!;
    tasks.prev[slot] = NONE;
    tasks.next[slot] = head;
    if (head !== NONE) tasks.prev[head] = slot;
    this.leaseHead[session] = slot;
  }

  /** The number of failed attempts, excluding the loss of the last worker. A counted loss has set a back-off. */
  attemptsBeforeLoss(slot: number): number {
    const { attempts, notBefore } = this.tasks;
    return Math.max(attempts[slot]! - (notBefore[slot]! > 0 ? 1 : 0), 0);
  }

  /**
   * Requeues the task, to be delivered no earlier than `notBefore`. `deliveries` is its number of deliveries so far,
   * and `counts` says whether the last one counts as an attempt. `addFlags` are added to its flags; `Flag.lost` is
   * cleared first, because it describes only the last worker. So is `Flag.suspect`, if the task has finished a step.
   */
  release(slot: number, deliveries: number, notBefore: number, counts: boolean, addFlags = 0): void {
    // Waking a task requeues it without a delivery.
    const isWoken = this.tasks.state[slot] === State.queued && this.tasks.deliveries[slot] === deliveries;
    const replayed = isWoken ? 0 : Flag.replayed;
    this.makeQueued(slot);
    const journal = this.streams.get(slot)?.journal;
    const suspect = journal && hasProgressed(this.tasks.attempts[slot]!, journal) ? Flag.suspect : 0;
    this.tasks.flags[slot] = (this.tasks.flags[slot]! & ~(Flag.lost | replayed | suspect)) | addFlags;
    this.tasks.deliveries[slot] = deliveries;
    this.tasks.notBefore[slot] = notBefore;
    if (counts && this.tasks.attempts[slot]! < 255) this.tasks.attempts[slot]!++;
  }

  /** Suspends the task until {@link resume}. Like {@link release}, but its worker has not failed or crashed. */
  suspend(slot: number, deliveries: number, now: number): void {
    const { tasks } = this;
    this.release(slot, deliveries, now, false);
    tasks.flags[slot] = tasks.flags[slot]! & ~Flag.suspect;
    tasks.state[slot] = State.suspended;
    this.mailboxes.suspended[tasks.mailbox[slot]!]!++;
  }

  /** Requeues a suspended task. Its retention time starts again. */
  resume(slot: number, now: number): void {
    this.makeQueued(slot);
    this.tasks.notBefore[slot] = now;
  }

  /** Records that the busy policy of the task was applied. */
  admit(slot: number): void {
    this.tasks.flags[slot] = this.tasks.flags[slot]! & ~Flag.busyPolicy;
  }

  /** Sets the times of a schedule: its last run was due at `last`, and its next one is due at `next`. */
  repeat(slot: number, last: number, next: number): void {
    this.tasks.accepted[slot] = last;
    this.tasks.notBefore[slot] = next;
  }

  /** Ends the task and frees its slot. Its id stays known, with that outcome. */
  finish(slot: number, outcome: number): void {
    const entry = this.tasks.entry[slot]!;
    if (entry !== NONE) this.dedup.finish(entry, outcome);
    this.remove(slot);
  }

  /**
   * Removes a duplicate, or deletes a task. A chosen id gets `outcome`, because a replay may not know its previous one.
   */
  drop(slot: number, outcome = 0): void {
    const { dedup } = this;
    const entry = this.tasks.entry[slot]!;
    // A copy of the first task with that id may have arrived since, and is live.
    if (entry !== NONE && dedup.slot(entry) === slot)
      dedup.finish(entry, dedup.fingerprint(entry) === 0 ? dedup.outcome(entry) : outcome);
    this.remove(slot);
  }

  /** Makes the task a dead letter in `dead:<mailbox>`. Its failures are left to the history. */
  deadLetter(slot: number, deliveries: number, info: DeadLetterInfo, counts: boolean): void {
    const { tasks } = this;
    this.makeQueued(slot);
    tasks.deliveries[slot] = deliveries;
    if (counts && tasks.attempts[slot]! < 255) tasks.attempts[slot]!++;
    const source = this.mailboxes.name(tasks.mailbox[slot]!);
    this.moveToMailbox(slot, info.reason === 'cancelled' ? keptMailbox(source) : deadMailbox(source));
    tasks.state[slot] = State.dead;
    this.deadLetters.set(slot, info);
    this.deadLetterObserver?.added(slot);
    this.failures.delete(slot);
  }

  /** Marks a newly added task as a dead letter, or a newly added result as kept. */
  markDead(slot: number, info: DeadLetterInfo): void {
    const { tasks } = this;
    tasks.state[slot] = State.dead;
    this.deadLetters.set(slot, info);
    this.deadLetterObserver?.added(slot);
    if (tasks.kind[slot] === Kind.result) this.resultBytes -= tasks.length[slot]!;
  }

  /**
   * Returns a dead letter to its original mailbox, with no attempts. A tree with steps continues: its root keeps the ledger, its
   * time of acceptance, from which its sub-tasks' ids derive, and the rest of a sleep. Any other task starts at `now`. Only a
   * former sub-task keeps a deadline, unless that has passed.
   */
  redrive(slot: number, now: number): void {
    const { tasks } = this;
    this.moveToMailbox(slot, sourceMailbox(this.mailboxes.name(tasks.mailbox[slot]!)));
    tasks.state[slot] = State.queued;
    tasks.attempts[slot] = 0;
    const ledger = this.streams.get(slot)?.ledger;
    const hasSteps = this.hasSteps(slot) || ledger?.mustStay === true;
    // The handler has to request its sub-tasks again.
    if (ledger?.awaitsSubtasks) tasks.notBefore[slot] = now;
    if (!hasSteps) tasks.accepted[slot] = now;
    tasks.notBefore[slot] = hasSteps ? Math.max(now, tasks.notBefore[slot]!) : 0;
    if (!ledger?.formerRoots || tasks.deadline[slot]! <= now) {
      tasks.deadline[slot] = 0;
      tasks.flags[slot]! &= ~Flag.deadline;
    }
    tasks.flags[slot] = tasks.flags[slot]! & ~(Flag.lost | Flag.suspect | Flag.busyPolicy);
    if (tasks.flags[slot] & Flag.serial) tasks.flags[slot] |= Flag.replayed;
    if (!hasSteps && this.streams.get(slot))
      this.streams.update(slot, (stream) => {
        stream.ledger = undefined;
        stream.cleanups = [];
      });
    this.deleteDeadLetter(slot);
  }

  /** Records that the bytes of the task are now in another record. */
  relocate(slot: number, batch: number, offset: number): void {
    this.batches.retain(batch);
    this.batches.release(this.tasks.batch[slot]!);
    this.batches.place(batch, this.tasks.order[slot]!, slot);
    this.relocated.set(this.tasks.order[slot]!, slot);
    this.tasks.batch[slot] = batch;
    this.tasks.offset[slot] = offset;
  }

  /** Records that the whole entry of the task is in a pack, and that the entry in its record has that length. */
  offloadEntry(slot: number, range: PackRange, length: number): void {
    this.countBytes(slot, -1);
    this.offloaded.delete(slot, this.tasks.length[slot]!);
    this.tasks.length[slot] = length;
    this.offloaded.add(slot, range, length);
    this.countBytes(slot, 1);
  }

  /** The slots leased by that session, newest first. The yielded task may be changed while iterating. */
  *leasesOf(session: number): Generator<number> {
    let slot = session < this.leaseHead.length ? this.leaseHead[session]! : NONE;
    while (slot !== NONE) {
      const next = this.tasks.next[slot]!;
      yield slot;
      slot = next;
    }
  }

  /** Whether a new checkpoint would allow the log to be truncated further. */
  get heldByCheckpoint(): boolean {
    const oldest = this.batches.oldest();
    const needed = oldest === NONE ? Infinity : this.batches.sequence(oldest);
    // If nothing has followed the last checkpoint, a new one would only free the last one, which is not worth it.
    const lastOwnerRecord =
      this.ownerSequence === this.checkpointEnd ? this.checkpointFrom : this.ownerSequence;
    return (
      this.checkpointFloor <
      Math.min(needed, this.outbox.oldest(), this.partialBroadcasts.oldest(), lastOwnerRecord)
    );
  }

  /** The {@link checkpointFloor} of a checkpoint made now. */
  get floor(): number {
    const oldest = this.batches.oldest();
    return Math.min(this.sequence + 1, oldest === NONE ? Infinity : this.batches.sequence(oldest));
  }

  /** The sequence number below which the log may be truncated. */
  truncationPoint(): number {
    const oldest = this.batches.oldest();
    return Math.min(
      oldest === NONE ? Infinity : this.batches.sequence(oldest),
      this.outbox.oldest(),
      this.partialBroadcasts.oldest(),
      this.checkpointFloor,
      this.ownerSequence,
    );
  }

  private remove(slot: number): void {
    const { tasks, mailboxes } = this;
    this.makeQueued(slot);
    const mailbox = tasks.mailbox[slot]!;
    mailboxes.queued[mailbox]!--;
    this.countSchedule(slot, -1);
    this.countBytes(slot, -1);
    this.offloaded.delete(slot, tasks.length[slot]!);
    if (tasks.state[slot] === State.dead) this.deleteDeadLetter(slot);
    this.types.release(tasks.type[slot]!);
    this.streams.delete(slot);
    this.failures.delete(slot);
    if (this.relocated.size > 0) this.relocated.delete(tasks.order[slot]!);
    this.batches.release(tasks.batch[slot]!);
    mailboxes.release(mailbox);
    tasks.free(slot);
  }

  /** Adds the entry to all sums of bytes, or subtracts it. */
  private countBytes(slot: number, sign: 1 | -1): void {
    const { tasks } = this;
    const bytes = sign * this.entryBytes(slot);
    this.mailboxes.bytes[tasks.mailbox[slot]!]! += bytes;
    this.bytes += bytes;
    if (this.isOffloadable(slot)) this.offloadableBytes += bytes;
    if (tasks.kind[slot] === Kind.result && tasks.state[slot] !== State.dead)
      this.resultBytes += sign * tasks.length[slot]!;
  }

  private countSchedule(slot: number, sign: 1 | -1): void {
    const { tasks, mailboxes } = this;
    if (tasks.kind[slot] === Kind.schedule && mailboxes.isForTasks(tasks.mailbox[slot]!))
      mailboxes.schedules[tasks.mailbox[slot]!]! += sign;
  }

  private deleteDeadLetter(slot: number): void {
    this.deadLetterObserver?.removing(slot);
    this.deadLetters.delete(slot);
  }

  /** Makes a leased or suspended task a queued one. */
  private makeQueued(slot: number): void {
    const { tasks } = this;
    if (tasks.state[slot] === State.suspended) {
      tasks.state[slot] = State.queued;
      this.mailboxes.suspended[tasks.mailbox[slot]!]!--;
    }
    if (tasks.state[slot] !== State.leased) return;
    const session = tasks.session[slot]!;
    const next = tasks.next[slot]!;
    const prev = tasks.prev[slot]!;
    if (prev === NONE) this.leaseHead[session] = next;
    else tasks.next[prev] = next;
    if (next !== NONE) tasks.prev[next] = prev;
    tasks.next[slot] = NONE;
    tasks.prev[slot] = NONE;
    tasks.session[slot] = NONE;
    this.sessions.release(session);
    tasks.state[slot] = State.queued;
    const mailbox = tasks.mailbox[slot]!;
    this.mailboxes.leased[mailbox]!--;
    this.mailboxes.queued[mailbox]!++;
  }

  private moveToMailbox(slot: number, name: string): void {
    const { tasks, mailboxes } = this;
    const from = tasks.mailbox[slot]!;
    const to = mailboxes.acquire(name);
    mailboxes.queued[from]!--;
    mailboxes.bytes[from]! -= this.entryBytes(slot);
    mailboxes.queued[to]!++;
    mailboxes.bytes[to]! += this.entryBytes(slot);
    this.countSchedule(slot, -1);
    tasks.mailbox[slot] = to;
    this.countSchedule(slot, 1);
    mailboxes.release(from);
  }
}
