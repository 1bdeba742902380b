import type { ShardState } from '../../../core/shard/state.ts';
import { NONE, sequenceOf } from '../../../core/shard/task-table.ts';
import type { Extent, Log } from '../../../log/log.ts';
import type { Clock } from '../../../std/clock.ts';
import type { OwnerRecordWriter } from '../../../wire/records/owner-record-writer.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { checkpointBytes as sizeOfCheckpoint, writeCheckpoint } from './checkpoint.ts';
import { copiedTask, entryOf } from '../base/task-fields.ts';
import type { LogGroup } from './log-group.ts';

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
  /** A shard is idle when only compaction has written to its log for this many milliseconds. */
  readonly idleMs: number;
}

/**
 * Why a step is taken:
 *
 * - `periodic`: its turn has come.
 * - `catchUp`: the last step has ended, and garbage piles up faster than periodic steps remove it.
 * - `idle`: the shard has nothing else to do, so a smaller gain is worth it.
 * - `urgent`: the log is filling up.
 */
type Mode = 'periodic' | 'catchUp' | 'idle' | 'urgent';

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
/** Compaction is behind when the garbage is 4 times `garbageBytes`, and twice the live bytes. */
const BEHIND_FACTOR = 4;
/** Its records are then 8 times as large, because each waits for a commit of megabytes of new tasks. */
const LARGE_STEP_FACTOR = 8;
/** The steps of `advanceTo` are twice as large, because their caller pauses between them. */
const FORCED_STEP_FACTOR = 2;
/** An idle shard is compacted for 1/64 of `garbageBytes`, if that is also 1/4 of what it must write. */
const IDLE_GARBAGE_SHARE = 64;
const IDLE_SHARE = 4;
/** The approximate size of a copy without its entry. */
const COPY_HEAD_BYTES = 96;

const DEFAULT_POLICY: CompactionPolicy = {
  checkpointBytes: 1024 * 1024,
  checkpointShare: 8,
  garbageBytes: 4 * 1024 * 1024,
  copyBytes: 128 * 1024,
  partBytes: 64 * 1024,
  forceTruncateBytes: 12 * 1024 * 1024,
  idleMs: 10_000,
};

/** What a {@link Compactor} needs of its owner. */
interface CompactedOwner {
  readonly shard: number;
  readonly serving: boolean;
  readonly state: ShardState;
  readonly log: LogGroup;
}

/**
 * Keeps the log of a shard short.
 *
 * The log is truncated below the oldest record that is still needed. Before that, a checkpoint saves the state that
 * truncation would lose, and old live entries are copied forward so that they don't pin their records.
 */
export class Compactor {
  private readonly owner: CompactedOwner;
  private readonly log: Log;
  private readonly clock: Clock;
  private readonly compaction: CompactionPolicy;
  private readonly buffers: ByteWriter[];
  private checkpointedAt = 0;
  /** The {@link period} of the last checkpoint. */
  private checkpointedIn: number | undefined;
  private truncatedAt = 0;
  private busy = false;
  /** The calls of {@link advanceTo} that wait for the current step, and what those calls have copied in their round. */
  private readonly waiting: (() => void)[] = [];
  private forcedBytes = 0;
  /** The current round copies the records below this sequence number, then writes a checkpoint; 0 if none. */
  private copyBelow = 0;
  /** The current series of rounds covers the records below this sequence number; 0 if none. */
  private copyUntil = 0;
  /** Bytes that the current series has written in addition to the tasks themselves. */
  private overhead = 0;
  /** Garbage that more copying can't reclaim: the overhead of the last series of rounds. */
  private residue = 0;
  /** Whether the current series has come to a record whose entries have never been copied. */
  private hasReachedOriginals = false;
  /** Whether steps follow each other at once. It stays set until the end of a series. */
  private isBehind = false;
  /** The sequence number that the log has if only compaction has written since {@link activeAt}. */
  private quietSequence = 0;
  /** When other records were last noticed; `Infinity` once the idle shard has been compacted. */
  private activeAt = Infinity;

  /**
   * @param buffers a pool of checkpoint buffers, initially empty and shared by all shards. A checkpoint takes a
   *   megabyte, and allocating that much would block the event loop for longer than writing it.
   */
  constructor(
    owner: CompactedOwner,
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
    if (this.busy) return;
    this.compact(this.checkIdle() ? 'idle' : 'periodic');
  }

  /** Call while the log is filling up. Compacts at once, even if the gain is small. */
  reclaim(): void {
    this.compact('urgent');
  }

  /** Whether this compactor has truncated the records below this sequence number. */
  hasTruncated(before: number): boolean {
    return this.truncatedAt >= before;
  }

  /**
   * Takes one step towards truncating the records below `before`, whatever the gain. `done` gets the bytes written, or
   * `undefined` if no step is possible. It is not called if the owner stops.
   */
  advanceTo(before: number, done: (bytes: number | undefined) => void): void {
    const { state, log, serving } = this.owner;
    if (!serving) return;
    if (this.busy) return void this.waiting.push(() => this.advanceTo(before, done));
    if (state.ownerSequence < log.logWriter.written)
      return log.readBarrier.waitFor(log.logWriter.written, () => this.advanceTo(before, done));
    this.truncate();
    const pinnedAt = Math.min(state.outbox.oldest(), state.partialBroadcasts.oldest());
    if (this.hasTruncated(before) || pinnedAt < before || state.undropped.size > MAX_UNDROPPED)
      return done(undefined);
    let bytes = this.checkpointSize;
    const written = (): void => {
      this.endStep('periodic');
      done(bytes);
    };
    if (this.oldestLive >= before || this.forcedBytes >= this.roundBytes) {
      this.forcedBytes = 0;
      return this.checkpoint(written);
    }
    this.write((record) => {
      bytes = this.copyForward(record, before, FORCED_STEP_FACTOR);
      this.forcedBytes += bytes;
    }, written);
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

  /** How many bytes are copied between two checkpoints. */
  private get roundBytes(): number {
    return Math.max(this.owner.state.liveBytes / ROUNDS, this.checkpointSize * 2);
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
      owner.log.appliedBytes - this.checkpointedAt < this.compaction.forceTruncateBytes &&
      taken < limit / FORCE_TRUNCATE_SHARE
    );
  }

  /** Whether the shard is idle, and has not been compacted since it became so. */
  private checkIdle(): boolean {
    const { sequence } = this.owner.state;
    if (sequence > this.quietSequence) this.activeAt = this.clock.elapsed();
    this.quietSequence = sequence;
    return this.clock.elapsed() - this.activeAt >= this.compaction.idleMs;
  }

  /** The sequence number of the oldest record with a live entry, or `Infinity`. */
  private get oldestLive(): number {
    const { batches } = this.owner.state;
    const oldest = batches.oldest();
    return oldest === NONE ? Infinity : batches.sequence(oldest);
  }

  /** Whether something that copies don't move prevents truncation. */
  private get isPinned(): boolean {
    const { outbox, partialBroadcasts, undropped } = this.owner.state;
    return (
      undropped.size > MAX_UNDROPPED ||
      Math.min(outbox.oldest(), partialBroadcasts.oldest()) < this.oldestLive
    );
  }

  /** Whether a series of rounds is in progress that takes large steps, back to back. */
  private get isCatchingUp(): boolean {
    return this.isBehind && this.copyUntil > 0;
  }

  /** The garbage, in bytes, from which copies are worth their cost. */
  private minGain(mode: Mode, extent: Extent): number {
    if (mode === 'urgent') return extent.bytes / URGENT_SHARE;
    const { liveBytes, tasks } = this.owner.state;
    const { garbageBytes } = this.compaction;
    const usual = Math.max(garbageBytes, liveBytes);
    if (mode !== 'idle') return usual;
    const gain = Math.max(garbageBytes / IDLE_GARBAGE_SHARE, (liveBytes + this.checkpointSize) / IDLE_SHARE);
    // A new owner knows no residue, and must not take the heads of earlier copies for a gain.
    return Math.min(usual, gain + Math.max(0, tasks.count * COPY_HEAD_BYTES - this.residue));
  }

  /** Truncates the log, and takes a step if one is worth it. */
  private compact(mode: Mode): void {
    if (this.busy || !this.owner.serving) return;
    this.step(mode, this.truncate());
  }

  /** Truncates the log as far as possible, and returns the first record that stays. */
  private truncate(): number {
    const { state, shard } = this.owner;
    const truncateAt = state.truncationPoint();
    if (truncateAt > Math.max(this.log.extent(shard).first, this.truncatedAt))
      this.log.truncate(shard, truncateAt);
    this.truncatedAt = Math.max(this.truncatedAt, truncateAt);
    return truncateAt;
  }

  /**
   * Writes a checkpoint or copies that allow further truncation, if the gain is worth it.
   *
   * Live entries are copied in rounds: those in the oldest records, then a checkpoint that releases these records, and
   * so on. So a round needs room for only a part of the live bytes, and the rounds stop when the rest is not worth it.
   */
  private step(mode: Mode, truncateAt: number): void {
    const { state, shard } = this.owner;
    const extent = this.log.extent(shard);
    const { checkpointSize, oldestLive } = this;
    // The last checkpoint is not garbage, and copying tasks does not shrink it.
    const garbage = extent.bytes - state.liveBytes - checkpointSize;
    this.residue = Math.min(this.residue, Math.max(0, garbage));
    const gain = garbage - this.residue;
    const isWorthCopying = gain >= this.minGain(mode, extent);
    const isPilingUp = gain >= Math.max(BEHIND_FACTOR * this.compaction.garbageBytes, 2 * state.liveBytes);
    const isEager = mode === 'urgent' || mode === 'idle';
    this.isBehind = !isEager && isWorthCopying && !this.isPinned && (isPilingUp || this.isCatchingUp);
    const copied = this.copyBelow > 0 && oldestLive >= this.copyBelow;
    const precedesCopies = isWorthCopying && (isEager || garbage >= checkpointSize * 2);
    // A log that grows fast is always due for a checkpoint, which would leave no turn for the copies.
    const isCheckpointDue = copied || (mode !== 'catchUp' && this.isCheckpointDue(extent, precedesCopies));
    if (copied || !isWorthCopying) this.copyBelow = 0;
    // A checkpoint that does not allow further truncation would only delay the copies that do.
    const allowsTruncation = state.heldByCheckpoint && state.undropped.size <= MAX_UNDROPPED;
    if (isCheckpointDue && allowsTruncation && (isEager || !this.isTooSoon)) {
      if (copied) this.overhead += checkpointSize;
      return this.checkpoint(() => this.endStep(mode));
    }
    // Under load, the oldest entry has always ended since the last checkpoint, however recent that is.
    const isTruncated = truncateAt >= oldestLive || (mode === 'catchUp' && this.isBehind);
    if (this.copyUntil > 0 && (!isWorthCopying || (oldestLive >= this.copyUntil && isTruncated))) {
      // All entries that were live when the series began have been copied, or enough of them.
      this.copyUntil = 0;
      this.residue = Math.min(garbage, this.overhead);
    } else if (oldestLive < Infinity && isWorthCopying && (this.copyBelow > 0 || isTruncated)) {
      return this.copy(mode);
    }
    if (mode === 'idle') this.activeAt = Infinity;
  }

  /** Whether a checkpoint is worth writing although no round has just ended. */
  private isCheckpointDue(extent: Extent, precedesCopies: boolean): boolean {
    const { checkpointBytes, checkpointShare, garbageBytes } = this.compaction;
    const { checkpointSize } = this;
    const growth = this.owner.log.appliedBytes - this.checkpointedAt;
    // A checkpoint in the middle of a round would follow copies that stay, and so stay too. Raise its threshold.
    const copying = this.copyBelow > 0;
    const share = copying ? Math.max(checkpointShare, 4) : checkpointShare;
    if (growth >= Math.max(checkpointBytes, checkpointSize * share)) return true;
    return (
      !copying &&
      (precedesCopies || this.truncatableBytes(extent) >= Math.max(garbageBytes, checkpointSize * 4))
    );
  }

  /** Writes a record of copies. Begins a series and a round if necessary. */
  private copy(mode: Mode): void {
    const { state } = this.owner;
    if (this.copyUntil === 0) {
      this.copyUntil = state.sequence + 1;
      this.overhead = 0;
      // A full log has no room for the checkpoint of an extra round.
      this.hasReachedOriginals = mode === 'urgent';
    }
    this.copyBelow ||= this.nextRound(this.roundBytes);
    this.write(
      (record) => this.copyForward(record, this.copyBelow, this.isCatchingUp ? LARGE_STEP_FACTOR : 1),
      () => this.endStep(mode),
    );
  }

  /** Writes a checkpoint, one part per record. */
  private checkpoint(written: () => void): void {
    this.checkpointedAt = this.owner.log.appliedBytes;
    this.checkpointedIn = this.period;
    const partBytes = this.compaction.partBytes * (this.isCatchingUp ? LARGE_STEP_FACTOR : 1);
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
          written();
        },
      );
    };
    write(0);
  }

  /** Writes ahead of all new transitions. No other step begins before {@link endStep}. */
  private write(write: (record: OwnerRecordWriter) => void, written: () => void): void {
    this.busy = true;
    this.quietSequence++;
    this.owner.log.logWriter.prologue(write, written);
  }

  /** Ends a step, and schedules the next one if that should not wait for its turn. */
  private endStep(mode: Mode): void {
    this.busy = false;
    // The record is applied right after this.
    for (const next of this.waiting.splice(0)) this.clock.soon(next);
    if (mode === 'urgent') this.clock.soon(() => this.reclaim());
    else if (mode === 'idle') this.clock.soon(() => this.run());
    else if (this.isBehind) this.clock.soon(() => this.compact('catchUp'));
  }

  /**
   * The sequence number below which the oldest live entries add up to `budget` bytes.
   *
   * One round of a series ends early, at the first entry that has never been copied. With a backlog, the garbage lies
   * between the small copies of offloaded tasks, and the series can end before the newest tasks with their payloads.
   */
  private nextRound(budget: number): number {
    const { batches, records } = this.owner.state;
    let bytes = 0;
    for (const batch of batches.inOrder()) {
      const sequence = batches.sequence(batch);
      if (bytes >= budget || sequence >= this.copyUntil) return sequence;
      if (!this.hasReachedOriginals && this.hasOriginals(batch)) {
        this.hasReachedOriginals = true;
        if (bytes > 0) return sequence;
      }
      for (const slot of this.owner.state.slotsIn(batch)) bytes += this.owner.state.bytesOf(slot);
      for (const pending of records.inBatch(batch)) bytes += pending.bytes.length;
    }
    return this.copyUntil;
  }

  private hasOriginals(batch: number): boolean {
    const { batches, tasks } = this.owner.state;
    return this.owner.state
      .slotsIn(batch)
      .some((slot) => sequenceOf(tasks.order[slot]!) === batches.sequence(batch));
  }

  /** Estimates how many bytes could be truncated after a checkpoint, assuming records of equal size. */
  private truncatableBytes({ first, last, bytes }: Extent): number {
    const { outbox, ownerSequence } = this.owner.state;
    return (bytes * (Math.min(this.oldestLive, outbox.oldest(), ownerSequence) - first)) / (last - first + 1);
  }

  /**
   * Writes the tasks and the pending task records of the oldest log records below `below` again, in their current state.
   * Returns the bytes written, which are about `factor` times those of a usual step.
   */
  private copyForward(record: OwnerRecordWriter, below: number, factor: number): number {
    const { batches, records } = this.owner.state;
    const { copyBytes } = this.compaction;
    const maxBytes = copyBytes * factor;
    const before = record.length;
    let bytes = 0;
    let nextBytes = 0;
    // Only a small record has room for an entry of any size.
    const isFull = (): boolean => record.length > copyBytes && record.length + nextBytes > maxBytes;
    for (const batch of batches.inOrder()) {
      if (batches.sequence(batch) >= below || isFull()) break;
      for (const slot of this.owner.state.slotsIn(batch)) {
        nextBytes = this.owner.state.bytesOf(slot);
        if (isFull()) break;
        copySlot(this.owner.state, slot, record);
        bytes += nextBytes;
      }
      for (const pending of records.inBatch(batch)) {
        nextBytes = pending.bytes.length;
        if (isFull()) break;
        record.copyRecord(pending);
        bytes += pending.bytes.length;
      }
    }
    const written = record.length - before + HEAD_BYTES;
    this.overhead += written - bytes;
    // Copies don't count as growth: a checkpoint would contain nothing new about them.
    this.checkpointedAt += written;
    return written;
  }
}

/** Writes the task or result in this slot again, in its current state. */
export function copySlot(state: ShardState, slot: number, record: OwnerRecordWriter): void {
  record.copy(copiedTask(state, slot), entryOf(state, slot));
}
