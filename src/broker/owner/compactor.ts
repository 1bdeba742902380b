import type { ShardState } from '../../core/shard/state.ts';
import { Kind, NONE, State } from '../../core/shard/task-table.ts';
import type { Extent, Log } from '../../log/log.ts';
import type { Clock } from '../../std/clock.ts';
import type { OwnerRecordWriter } from '../../wire/records/owner-record.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { checkpointBytes as sizeOfCheckpoint, writeCheckpoint } from './checkpoint.ts';
import { PendingTransition } from './uncommitted.ts';
import type { Owner } from './owner.ts';

/** How long things are kept that nobody asks for, in milliseconds, and how many in each mailbox. */
export interface Retention {
  readonly taskMs: number;
  readonly resultMs: number;
  readonly deadLetterMs: number;
  readonly deadPerMailbox: number;
  readonly resultsPerMailbox: number;
}

/** The settings that limit how many are kept in a mailbox. */
type CountLimit = 'deadPerMailbox' | 'resultsPerMailbox';

/** When each part of the upkeep is worth its cost, and how much one turn does. */
export interface CompactionPolicy {
  /** Number of slots that one turn looks at. This takes less than a millisecond. */
  readonly sweep: number;
  /**
   * A checkpoint is worth writing when the log has grown by this many bytes since the last one, and by
   * `checkpointShare` times the size of the checkpoint.
   */
  readonly checkpointBytes: number;
  readonly checkpointShare: number;
  /** Survivors are copied forward when records waste at least this many bytes, and at least as many as are alive. */
  readonly wasteBytes: number;
  /** Number of bytes that one turn copies. */
  readonly copyBytes: number;
  /** Number of bytes of a checkpoint in one record. New tasks have to wait until such a record is on the disk. */
  readonly partBytes: number;
  /** A log that asks for time between its truncations does not get it once it has grown by this many bytes. */
  readonly restBytes: number;
}

/** With more duplicates than this that are not dropped yet, a checkpoint would be too large for a record. */
const UNDROPPED = 50_000;

/** When the log is almost full, copies are worth writing if they save this part of it: 1/16. */
const URGENT_SHARE = 16;
/** About how many bytes an owner record has beside its operations. */
const HEAD_BYTES = 64;
/** Each round of copies takes this part of what is alive: 1/4. */
const ROUNDS = 4;
/** A log gets no time between its truncations if this part of its store is taken: 1/4. */
const REST_SHARE = 4;

const USUAL: CompactionPolicy = {
  sweep: 20_000,
  checkpointBytes: 1024 * 1024,
  checkpointShare: 8,
  wasteBytes: 4 * 1024 * 1024,
  copyBytes: 128 * 1024,
  partBytes: 64 * 1024,
  restBytes: 12 * 1024 * 1024,
};

/**
 * What an owner does about once a second: it ends what has been kept too long, and keeps the log short.
 *
 * The log is cut below the oldest record that still holds something. Before that, a checkpoint repeats what the cut
 * would forget, and old survivors are copied forward, so that they don't prevent it.
 */
export class Compactor {
  private readonly owner: Owner;
  private readonly log: Log;
  private readonly clock: Clock;
  private readonly retention: Retention;
  private readonly thrift: CompactionPolicy;
  private readonly buffers: ByteWriter[];
  private cursor = 0;
  private checkpointedAt = 0;
  /** The {@link period} of the last checkpoint. */
  private checkpointedIn: number | undefined;
  private cutAt = 0;
  private busy = false;
  /** What is below this record is being copied forward, and then a checkpoint is due; 0: nothing is. */
  private copyBelow = 0;
  /** The current rounds of copies cover the records below this one; 0: there are none. */
  private copyUntil = 0;
  /** Bytes that these rounds have to write in addition to the tasks themselves. */
  private overhead = 0;
  /** Bytes that are neither alive nor saved by more copies: the overhead of the last ones. */
  private residue = 0;

  /**
   * @param buffers for checkpoints; empty at first, and shared by all shards. A checkpoint takes a megabyte, and new memory
   *   of that size would stop the event loop for longer than writing it.
   */
  constructor(
    owner: Owner,
    log: Log,
    clock: Clock,
    retention: Retention,
    thrift: Partial<CompactionPolicy> = {},
    buffers: ByteWriter[] = [],
  ) {
    this.owner = owner;
    this.log = log;
    this.clock = clock;
    this.retention = retention;
    this.thrift = { ...USUAL, ...thrift };
    this.buffers = buffers;
  }

  /** Does one turn. */
  run(): void {
    if (!this.owner.serving) return;
    this.sweep();
    this.owner.mover.reconsider();
    this.owner.dispatcher.lookAtLanes();
    this.owner.recorder.rest();
    this.compact(false);
  }

  /** Call this while the log is filling up. It drops at once what it can do without, whether that pays or not. */
  makeRoom(): void {
    if (this.owner.serving) this.compact(true);
  }

  /** Number of bytes that the log will lose without any delivery of a task: results, and what has ended. */
  passing(): number {
    const { state, shard } = this.owner;
    const { bytes } = this.log.extent(shard);
    const stays = state.bytes - state.resultBytes + this.known;
    return Math.max(0, bytes - stays - this.residue - bytes / URGENT_SHARE);
  }

  /** Number of bytes that a checkpoint would take in the log. */
  private get known(): number {
    const bytes = sizeOfCheckpoint(this.owner.state);
    return bytes + HEAD_BYTES * Math.ceil(bytes / this.thrift.partBytes);
  }

  /**
   * Counts the periods in which the log wants one truncation, if it has such a wish. They begin at different times for
   * different shards, so that these don't all hold up their appends at once.
   */
  private get period(): number | undefined {
    const { truncateEveryMs, shards } = this.log;
    return truncateEveryMs && Math.floor(this.clock.elapsed() / truncateEveryMs + this.owner.shard / shards);
  }

  /** Whether a checkpoint, and the truncation after it, should wait for the next period. Copies never wait. */
  private get isTooSoon(): boolean {
    const { period, owner } = this;
    if (period === undefined || period !== this.checkpointedIn || this.copyUntil > 0) return false;
    const { taken, limit } = this.log.fill(owner.shard);
    return owner.appliedBytes - this.checkpointedAt < this.thrift.restBytes && taken < limit / REST_SHARE;
  }

  private sweep(): void {
    const { state, decisions, endings } = this.owner;
    const { tasks } = state;
    const now = this.clock.now();
    const end = Math.min(tasks.end, this.cursor + this.thrift.sweep);
    const crowded = new Map<number, CountLimit>();
    for (let slot = this.cursor; slot < end; slot++) {
      if (tasks.state[slot] === State.free || decisions.decided[slot] !== PendingTransition.nothing) continue;
      const mailbox = tasks.mailbox[slot]!;
      if (tasks.state[slot] === State.dead) {
        const [age, crowd] = state.isKept(slot)
          ? (['resultMs', 'resultsPerMailbox'] as const)
          : (['deadLetterMs', 'deadPerMailbox'] as const);
        if (state.deaths.get(slot)!.at + this.retention[age] <= now) endings.discard(slot, age, now);
        else if (state.mailboxes.queued[mailbox]! > this.retention[crowd]) crowded.set(mailbox, crowd);
      } else if (tasks.state[slot] === State.queued) {
        if (tasks.kind[slot] === Kind.result) {
          const { resultMs, resultsPerMailbox } = this.retention;
          if (tasks.accepted[slot]! + resultMs <= now) endings.discard(slot, 'resultMs', now);
          else if (state.mailboxes.queued[mailbox]! > resultsPerMailbox)
            crowded.set(mailbox, 'resultsPerMailbox');
        } else if (tasks.kind[slot] === Kind.schedule) continue;
        else if (Math.max(tasks.accepted[slot]!, tasks.notBefore[slot]!) + this.retention.taskMs <= now) {
          endings.expire(slot, 'retention', 'nobody took it within its retention time', now);
        }
      }
    }
    this.cursor = end === tasks.end ? 0 : end;
    if (crowded.size > 0) this.thin(crowded, now);
  }

  /** Deletes the oldest in each of these mailboxes until there are only as many as the setting allows. */
  private thin(crowded: ReadonlyMap<number, CountLimit>, now: number): void {
    const { state, decisions, endings } = this.owner;
    const { tasks, deaths } = state;
    const waiting = new Map<number, number[]>();
    for (const slot of tasks.slots()) {
      const mailbox = tasks.mailbox[slot]!;
      if (
        !crowded.has(mailbox) ||
        tasks.state[slot] === State.leased ||
        decisions.decided[slot] !== PendingTransition.nothing
      )
        continue;
      const slots = waiting.get(mailbox);
      if (slots) slots.push(slot);
      else waiting.set(mailbox, [slot]);
    }
    const age = (slot: number): number => deaths.get(slot)?.at ?? 0;
    for (const [mailbox, slots] of waiting) {
      slots.sort((a, b) => age(a) - age(b) || tasks.order[a]! - tasks.order[b]!);
      const setting = crowded.get(mailbox)!;
      const excess = slots.length - this.retention[setting];
      for (const slot of slots.slice(0, Math.max(0, excess))) endings.discard(slot, setting, now);
    }
  }

  /**
   * Takes one step to shorten the log: a cut, or a checkpoint or copies that allow a further cut, if they pay.
   *
   * Survivors are copied in rounds: those in the oldest records, then a checkpoint that releases these records, then
   * the next ones. So a round only needs room for a part of what is alive, and the rounds end when the rest is not
   * worth it.
   */
  private compact(urgent: boolean): void {
    if (this.busy || !this.owner.serving) return;
    const { state, shard } = this.owner;
    const { checkpointBytes, checkpointShare, wasteBytes } = this.thrift;
    const cut = state.truncationPoint();
    if (cut > this.log.extent(shard).first && cut > this.cutAt) {
      this.cutAt = cut;
      this.log.truncate(shard, cut);
    }
    const extent = this.log.extent(shard);
    const { known } = this;
    // The contents of the last checkpoint are not wasted, and copying tasks does not reduce them.
    const waste = extent.bytes - state.bytes - known;
    const least = urgent ? extent.bytes / URGENT_SHARE : Math.max(wasteBytes, state.bytes);
    this.residue = Math.min(this.residue, Math.max(0, waste));
    const isWorth = waste - this.residue >= least;
    const oldest = state.batches.oldest();
    const lives = oldest === NONE ? Infinity : state.batches.sequence(oldest);
    const copied = this.copyBelow > 0 && lives >= this.copyBelow;
    const gained = this.owner.appliedBytes - this.checkpointedAt;
    // Between copies, a checkpoint would stand above them and stay. So there it is only written for other reasons.
    const copying = this.copyBelow > 0;
    const share = copying ? Math.max(checkpointShare, 4) : checkpointShare;
    const pays =
      copied ||
      gained >= Math.max(checkpointBytes, known * share) ||
      (!copying && this.freed(extent) >= Math.max(wasteBytes, known * 4)) ||
      (!copying && isWorth && (urgent || waste >= known * 2));
    if (copied || !isWorth) this.copyBelow = 0;
    // A checkpoint that does not allow a further cut would only delay the copies that do.
    const helps = state.heldByCheckpoint && state.undropped.size <= UNDROPPED;
    if (pays && helps && (urgent || !this.isTooSoon)) {
      this.checkpointedAt = this.owner.appliedBytes;
      this.checkpointedIn = this.period;
      if (copied) this.overhead += known;
      return this.checkpoint(urgent);
    }
    if (this.copyUntil > 0 && (!isWorth || (lives >= this.copyUntil && cut >= lives))) {
      // Everything that was alive when the rounds began was copied, or enough of it.
      this.copyUntil = 0;
      this.residue = Math.min(waste, this.overhead);
      return;
    }
    if (oldest === NONE || !isWorth) return;
    if (this.copyBelow === 0) {
      if (lives > cut) return;
      if (this.copyUntil === 0) {
        this.copyUntil = state.sequence + 1;
        this.overhead = 0;
      }
      this.copyBelow = this.nextRound(Math.max(state.bytes / ROUNDS, known * 2));
    }
    this.write(
      (record) => this.copyForward(record),
      () => this.done(urgent),
    );
  }

  /** Writes what cutting the log would forget, in parts. */
  private checkpoint(urgent: boolean): void {
    const { partBytes } = this.thrift;
    const buffer = this.buffers.pop() ?? new ByteWriter();
    let checkpoint: Uint8Array = new Uint8Array(0);
    let count = 1;
    const write = (number: number): void => {
      this.write(
        (record) => {
          if (number === 0) {
            checkpoint = writeCheckpoint(this.owner.state, buffer);
            count = Math.ceil(checkpoint.length / partBytes);
          }
          record.checkpoint(checkpoint.subarray(number * partBytes, (number + 1) * partBytes), number, count);
        },
        () => {
          if (number + 1 < count) {
            if (this.owner.serving) write(number + 1);
            return;
          }
          buffer.clear(Infinity);
          if (this.buffers.length === 0) this.buffers.push(buffer);
          this.done(urgent);
        },
      );
    };
    write(0);
  }

  /** Writes before all new decisions. No other step begins before {@link done}. */
  private write(write: (record: OwnerRecordWriter) => void, written: () => void): void {
    this.busy = true;
    this.owner.journal.prologue(write, written);
  }

  /** Ends a step. If it is urgent, takes the next one at once. */
  private done(urgent: boolean): void {
    this.busy = false;
    // The record is applied right after this.
    if (urgent) this.clock.soon(() => this.compact(true));
  }

  /** The record below which the oldest survivors have this many bytes together. */
  private nextRound(budget: number): number {
    const { batches, tasks } = this.owner.state;
    let bytes = 0;
    for (const batch of batches.inOrder()) {
      const sequence = batches.sequence(batch);
      if (bytes >= budget || sequence >= this.copyUntil) return sequence;
      for (const slot of this.slotsOf(batch)) bytes += tasks.length[slot]!;
    }
    return this.copyUntil;
  }

  /** Number of bytes that the log could lose after a checkpoint, if all records were equally long. */
  private freed({ first, last, bytes }: Extent): number {
    const { batches, outbox, ownerSequence } = this.owner.state;
    const oldest = batches.oldest();
    const lives = oldest === NONE ? Infinity : batches.sequence(oldest);
    return (bytes * (Math.min(lives, outbox.oldest(), ownerSequence) - first)) / (last - first + 1);
  }

  /** Writes the tasks of the oldest records again, in their current state. */
  private copyForward(record: OwnerRecordWriter): void {
    const { batches, tasks } = this.owner.state;
    const before = record.length;
    let bytes = 0;
    for (const batch of batches.inOrder()) {
      if (batches.sequence(batch) >= this.copyBelow || record.length > this.thrift.copyBytes) break;
      for (const slot of this.slotsOf(batch)) {
        if (record.length > this.thrift.copyBytes) break;
        copySlot(this.owner.state, slot, record);
        bytes += tasks.length[slot]!;
      }
    }
    const written = record.length - before + HEAD_BYTES;
    this.overhead += written - bytes;
    // This is no reason for a checkpoint, which would not repeat it.
    this.checkpointedAt += written;
  }

  private *slotsOf(batch: number): Generator<number> {
    const { tasks, batches } = this.owner.state;
    const placed = batches.placed(batch);
    for (let index = 0; index < placed.length; index++) {
      const slot = placed[index]!;
      if (slot !== NONE && tasks.state[slot] !== State.free && tasks.batch[slot] === batch) yield slot;
    }
  }
}

/** Writes the task or result in this slot again, in its current state. */
export function copySlot(state: ShardState, slot: number, record: OwnerRecordWriter): void {
  const { tasks, batches, mailboxes, types, sessions, deaths } = state;
  const offset = tasks.offset[slot]!;
  record.copy(
    {
      order: tasks.order[slot]!,
      tag: tasks.tag[slot]!,
      slot,
      mailbox: mailboxes.name(tasks.mailbox[slot]!),
      type: types.text(tasks.type[slot]!),
      accepted: tasks.accepted[slot]!,
      attempts: tasks.attempts[slot]!,
      deliveries: tasks.deliveries[slot]!,
      notBefore: tasks.notBefore[slot]!,
      deadline: tasks.deadline[slot]!,
      flags: tasks.flags[slot]!,
      session: tasks.state[slot] === State.leased ? sessions.text(tasks.session[slot]!) : '',
      death: deaths.get(slot),
    },
    batches.bytes(tasks.batch[slot]!).subarray(offset, offset + tasks.length[slot]!),
  );
}
