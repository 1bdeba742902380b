import type { ShardState } from '../../core/shard/state.ts';
import { NONE, State } from '../../core/shard/task-table.ts';
import type { Extent, Log } from '../../log/log.ts';
import type { Clock } from '../../std/clock.ts';
import type { OwnerRecordWriter } from '../../wire/records/owner-record.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { checkpointBytes as sizeOfCheckpoint, writeCheckpoint } from './checkpoint.ts';
import type { Owner } from './owner.ts';
import { snapshotOf } from '../../wire/records/task-snapshot.ts';

/** The thresholds at which checkpoints and copies are worth their cost, and the amount of work per step. */
export interface CompactionPolicy {
  /**
   * A checkpoint is worth writing when the log has grown by this many bytes since the last one, and by
   * `checkpointShare` times the size of the checkpoint.
   */
  readonly checkpointBytes: number;
  readonly checkpointShare: number;
  /** Live entries are copied forward when the garbage in the log reaches this many bytes, and the live bytes. */
  readonly garbageBytes: number;
  /** Number of bytes that one step copies. */
  readonly copyBytes: number;
  /** Number of bytes of a checkpoint in one record. New tasks wait until such a record is on disk. */
  readonly partBytes: number;
  /** `Log.truncateEveryMs` is ignored once the log has grown by this many bytes. */
  readonly forceTruncateBytes: number;
}

/** With more undropped duplicates than this, a checkpoint would be too large for a record. */
const MAX_UNDROPPED = 50_000;

/** When the log is almost full, copies are worth writing if they save 1/16 of it. */
const URGENT_SHARE = 16;
/** The approximate size of an owner record without its operations. */
const HEAD_BYTES = 64;
/** Each round copies 1/4 of the live bytes. */
const ROUNDS = 4;
/** `Log.truncateEveryMs` is ignored once 1/4 of the log's capacity is used. */
const FORCE_TRUNCATE_SHARE = 4;

const DEFAULT_POLICY: CompactionPolicy = {
  checkpointBytes: 1024 * 1024,
  checkpointShare: 8,
  garbageBytes: 4 * 1024 * 1024,
  copyBytes: 128 * 1024,
  partBytes: 64 * 1024,
  forceTruncateBytes: 12 * 1024 * 1024,
};

/**
 * Keeps the log of a shard short.
 *
 * The log is truncated below the oldest record that is still needed. Before that, a checkpoint saves the state that
 * truncation would lose, and old live entries are copied forward so that they don't pin their records.
 */
export class Compactor {
  private readonly owner: Owner;
  private readonly log: Log;
  private readonly clock: Clock;
  private readonly compaction: CompactionPolicy;
  private readonly buffers: ByteWriter[];
  private checkpointedAt = 0;
  /** The {@link period} of the last checkpoint. */
  private checkpointedIn: number | undefined;
  private truncatedAt = 0;
  private busy = false;
  /** The current round copies the records below this sequence number, then writes a checkpoint; 0 if none. */
  private copyBelow = 0;
  /** The current series of rounds covers the records below this sequence number; 0 if none. */
  private copyUntil = 0;
  /** Bytes that the current series has written in addition to the tasks themselves. */
  private overhead = 0;
  /** Garbage that more copying can't reclaim: the overhead of the last series of rounds. */
  private residue = 0;

  /**
   * @param buffers a pool of checkpoint buffers, initially empty and shared by all shards. A checkpoint takes a
   *   megabyte, and allocating that much would block the event loop for longer than writing it.
   */
  constructor(
    owner: Owner,
    log: Log,
    clock: Clock,
    compaction: Partial<CompactionPolicy> = {},
    buffers: ByteWriter[] = [],
  ) {
    this.owner = owner;
    this.log = log;
    this.clock = clock;
    this.compaction = { ...DEFAULT_POLICY, ...compaction };
    this.buffers = buffers;
  }

  /** Takes a compaction step if the gain is worth it. Call periodically. */
  run(): void {
    this.compact(false);
  }

  /** Call while the log is filling up. Compacts at once, even if the gain is small. */
  reclaim(): void {
    this.compact(true);
  }

  /** Number of bytes that will leave the log without any task being delivered: results and garbage. */
  reclaimableBytes(): number {
    const { state, shard } = this.owner;
    const { bytes } = this.log.extent(shard);
    const retained = state.liveBytes - state.resultBytes + this.checkpointSize;
    return Math.max(0, bytes - retained - this.residue - bytes / URGENT_SHARE);
  }

  /** Number of bytes that a checkpoint would take in the log. */
  private get checkpointSize(): number {
    const bytes = sizeOfCheckpoint(this.owner.state);
    return bytes + HEAD_BYTES * Math.ceil(bytes / this.compaction.partBytes);
  }

  /**
   * The number of the current `Log.truncateEveryMs` period, if the log limits its truncation rate. Periods are
   * staggered across shards, so that truncations don't stall the appends of all shards at once.
   */
  private get period(): number | undefined {
    const { truncateEveryMs, shards } = this.log;
    return truncateEveryMs && Math.floor(this.clock.elapsed() / truncateEveryMs + this.owner.shard / shards);
  }

  /** Whether a checkpoint, and the truncation after it, should wait for the next period. Copies never wait. */
  private get isTooSoon(): boolean {
    const { period, owner } = this;
    if (period === undefined || period !== this.checkpointedIn || this.copyUntil > 0) return false;
    const { taken, limit } = this.log.usage(owner.shard);
    return (
      owner.appliedBytes - this.checkpointedAt < this.compaction.forceTruncateBytes &&
      taken < limit / FORCE_TRUNCATE_SHARE
    );
  }

  /**
   * Takes one compaction step: truncates, then writes a checkpoint or copies that allow further truncation, if the gain
   * is worth it.
   *
   * Live entries are copied in rounds: those in the oldest records, then a checkpoint that releases these records, and
   * so on. So a round needs room for only a part of the live bytes, and the rounds stop when the rest is not worth it.
   */
  private compact(urgent: boolean): void {
    if (this.busy || !this.owner.serving) return;
    const { state, shard } = this.owner;
    const { checkpointBytes, checkpointShare, garbageBytes } = this.compaction;
    const truncateAt = state.truncationPoint();
    if (truncateAt > this.log.extent(shard).first && truncateAt > this.truncatedAt) {
      this.truncatedAt = truncateAt;
      this.log.truncate(shard, truncateAt);
    }
    const extent = this.log.extent(shard);
    const { checkpointSize } = this;
    // The last checkpoint is not garbage, and copying tasks does not shrink it.
    const garbage = extent.bytes - state.liveBytes - checkpointSize;
    const minGain = urgent ? extent.bytes / URGENT_SHARE : Math.max(garbageBytes, state.liveBytes);
    this.residue = Math.min(this.residue, Math.max(0, garbage));
    const isWorthCopying = garbage - this.residue >= minGain;
    const oldest = state.batches.oldest();
    const oldestLive = oldest === NONE ? Infinity : state.batches.sequence(oldest);
    const copied = this.copyBelow > 0 && oldestLive >= this.copyBelow;
    const growth = this.owner.appliedBytes - this.checkpointedAt;
    // A checkpoint in the middle of a round would follow copies that stay, and so stay too. Raise its threshold.
    const copying = this.copyBelow > 0;
    const share = copying ? Math.max(checkpointShare, 4) : checkpointShare;
    const isCheckpointDue =
      copied ||
      growth >= Math.max(checkpointBytes, checkpointSize * share) ||
      (!copying && this.truncatableBytes(extent) >= Math.max(garbageBytes, checkpointSize * 4)) ||
      (!copying && isWorthCopying && (urgent || garbage >= checkpointSize * 2));
    if (copied || !isWorthCopying) this.copyBelow = 0;
    // A checkpoint that does not allow further truncation would only delay the copies that do.
    const allowsTruncation = state.heldByCheckpoint && state.undropped.size <= MAX_UNDROPPED;
    if (isCheckpointDue && allowsTruncation && (urgent || !this.isTooSoon)) {
      this.checkpointedAt = this.owner.appliedBytes;
      this.checkpointedIn = this.period;
      if (copied) this.overhead += checkpointSize;
      return this.checkpoint(urgent);
    }
    if (
      this.copyUntil > 0 &&
      (!isWorthCopying || (oldestLive >= this.copyUntil && truncateAt >= oldestLive))
    ) {
      // All entries that were live when the series began have been copied, or enough of them.
      this.copyUntil = 0;
      this.residue = Math.min(garbage, this.overhead);
      return;
    }
    if (oldest === NONE || !isWorthCopying) return;
    if (this.copyBelow === 0) {
      if (oldestLive > truncateAt) return;
      if (this.copyUntil === 0) {
        this.copyUntil = state.sequence + 1;
        this.overhead = 0;
      }
      this.copyBelow = this.nextRound(Math.max(state.liveBytes / ROUNDS, checkpointSize * 2));
    }
    this.write(
      (record) => this.copyForward(record),
      () => this.endStep(urgent),
    );
  }

  /** Writes a checkpoint, one part per record. */
  private checkpoint(urgent: boolean): void {
    const { partBytes } = this.compaction;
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
          this.endStep(urgent);
        },
      );
    };
    write(0);
  }

  /** Writes ahead of all new transitions. No other step begins before {@link endStep}. */
  private write(write: (record: OwnerRecordWriter) => void, written: () => void): void {
    this.busy = true;
    this.owner.journal.prologue(write, written);
  }

  /** Ends a step. In urgent mode, schedules the next one at once. */
  private endStep(urgent: boolean): void {
    this.busy = false;
    // The record is applied right after this.
    if (urgent) this.clock.soon(() => this.compact(true));
  }

  /** The sequence number below which the oldest live entries add up to `budget` bytes. */
  private nextRound(budget: number): number {
    const { batches, records } = this.owner.state;
    let bytes = 0;
    for (const batch of batches.inOrder()) {
      const sequence = batches.sequence(batch);
      if (bytes >= budget || sequence >= this.copyUntil) return sequence;
      for (const slot of this.slotsOf(batch)) bytes += this.sizeOf(slot);
      for (const pending of records.inBatch(batch)) bytes += pending.bytes.length;
    }
    return this.copyUntil;
  }

  /** Estimates how many bytes could be truncated after a checkpoint, assuming records of equal size. */
  private truncatableBytes({ first, last, bytes }: Extent): number {
    const { batches, outbox, ownerSequence } = this.owner.state;
    const oldest = batches.oldest();
    const oldestLive = oldest === NONE ? Infinity : batches.sequence(oldest);
    return (bytes * (Math.min(oldestLive, outbox.oldest(), ownerSequence) - first)) / (last - first + 1);
  }

  /** Writes the tasks and the pending task records of the oldest log records again, in their current state. */
  private copyForward(record: OwnerRecordWriter): void {
    const { batches, records } = this.owner.state;
    const before = record.length;
    let bytes = 0;
    for (const batch of batches.inOrder()) {
      if (batches.sequence(batch) >= this.copyBelow || record.length > this.compaction.copyBytes) break;
      for (const slot of this.slotsOf(batch)) {
        if (record.length > this.compaction.copyBytes) break;
        copySlot(this.owner.state, slot, record);
        bytes += this.sizeOf(slot);
      }
      for (const pending of records.inBatch(batch)) {
        if (record.length > this.compaction.copyBytes) break;
        record.copyRecord(pending);
        bytes += pending.bytes.length;
      }
    }
    const written = record.length - before + HEAD_BYTES;
    this.overhead += written - bytes;
    // Copies don't count as growth: a checkpoint would contain nothing new about them.
    this.checkpointedAt += written;
  }

  private sizeOf(slot: number): number {
    return this.owner.state.bytesOf(slot);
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
  const { tasks, batches, mailboxes, types, sessions } = state;
  const offset = tasks.offset[slot]!;
  record.copy(
    {
      order: tasks.order[slot]!,
      tag: tasks.tag[slot]!,
      slot,
      mailbox: mailboxes.name(tasks.mailbox[slot]!),
      type: types.text(tasks.type[slot]!),
      session: tasks.state[slot] === State.leased ? sessions.text(tasks.session[slot]!) : '',
      ...snapshotOf(state, slot),
    },
    batches.bytes(tasks.batch[slot]!).subarray(offset, offset + tasks.length[slot]!),
  );
}
