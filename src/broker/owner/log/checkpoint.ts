import type { Dedup } from '../../../core/shard/dedup.ts';
import { CHOSEN_HEAD_BYTES, CHOSEN_RECORD_BYTES, RING_RECORD_BYTES } from '../../../core/shard/dedup.ts';
import type { IdHome } from '../../../core/shard/id-homes.ts';
import type { PendingReply } from '../../../core/shard/pending-replies.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { ByteReader, ByteWriter } from '../../../wire/codec/bytes.ts';
import type { CheckpointPart } from '../../../wire/records/owner-record-reader.ts';

/** What the home of an ended chosen id adds to a checkpoint, in bytes. */
export const HOME_BYTES = 8;

/**
 * The state that truncation would lose, as of a sequence number: the deduplication window, undropped duplicates, the
 * outbox's high-water marks and the pending replies.
 */
export interface Checkpoint {
  readonly sequence: number;
  /** The tasks that were live at `sequence` are in this record or later ones. */
  readonly floor: number;
  readonly ring: Uint8Array;
  /** See `Dedup.exportChosen`. */
  readonly chosenIds: Uint8Array;
  /** The homes of those ids, and `u32 index of its home plus 1, or 0 | u32 word` for each id. */
  readonly idHomes?: { readonly homes: readonly IdHome[]; readonly places: Uint8Array } | undefined;
  /** Order and tag of the duplicates that have no `drop` operation yet. */
  readonly undropped: readonly (readonly [number, number])[];
  readonly forwarded: readonly number[];
  readonly received: readonly number[];
  readonly pendingReplies: readonly (readonly [string, PendingReply])[];
  readonly repliedTasks: readonly (readonly [string, PendingReply])[];
}

/** The approximate size of a checkpoint of the current state, in bytes. */
export function checkpointBytes({ dedup, pendingReplies, repliedTasks }: ShardState): number {
  const ringBytes = (dedup.size - dedup.surplus) * RING_RECORD_BYTES;
  const chosenBytes = Math.ceil(dedup.chosenBytes * (1 + HOME_BYTES / CHOSEN_RECORD_BYTES));
  return ringBytes + chosenBytes + (pendingReplies.size + repliedTasks.size + dedup.homes.size) * 100;
}

/**
 * Writes a checkpoint of the current state to an empty writer. The returned bytes are valid until the next write:
 * `f64 sequence | f64 floor | u32 length, ring | u32 count, (f64 order, u32 tag) of each duplicate |
 * u16 shards, f64 forwarded, f64 received of each | u32 count, (id, mailbox, type, requester) of each pending reply`.
 * Tasks that already have their result are in the last list too, without a requester. If chosen ids have ended, which
 * needs feature level 7, `u32 length, ids | u32 count, (mailbox, to, generation) of each home | places` follows.
 */
export function writeCheckpoint(state: ShardState, writer = new ByteWriter()): Uint8Array {
  const { dedup } = state;
  const marks = state.outbox.marks();
  writer.f64(state.sequence);
  writer.f64(state.floor);
  writer.u32(dedup.ringBytes);
  const at = writer.claim(dedup.ringBytes);
  dedup.exportRing(writer.target.subarray(at, writer.length));
  writer.u32(state.undropped.size);
  for (const [order, tag] of state.undropped) {
    writer.f64(order);
    writer.u32(tag);
  }
  writer.u16(marks.forwarded.length);
  for (const number of marks.forwarded) writer.f64(number);
  for (const number of marks.received) writer.f64(number);
  writer.u32(state.pendingReplies.size + state.repliedTasks.size);
  for (const [id, { mailbox, type, requester }] of [
    ...state.pendingReplies.entries(),
    ...state.repliedTasks.entries(),
  ]) {
    writer.text(id);
    writer.text(mailbox);
    writer.text(type);
    writer.text(requester);
  }
  if (dedup.chosenBytes > 0) {
    writer.u32(dedup.chosenBytes);
    const start = writer.claim(dedup.chosenBytes);
    dedup.exportChosen(writer.target.subarray(start, writer.length));
    writeHomes(dedup, writer);
  }
  return writer.written();
}

function writeHomes(dedup: Dedup, writer: ByteWriter): void {
  const { homes } = dedup;
  const numbers = new Map(homes.all().map((home, index) => [home, index + 1]));
  writer.u32(numbers.size);
  for (const { mailbox, to, generation } of numbers.keys())
    for (const text of [mailbox, to, generation]) writer.text(text);
  for (const entry of dedup.recentChosen()) {
    const home = homes.get(entry);
    writer.u32(home ? numbers.get(home)! : 0);
    writer.u32(home ? homes.word(entry) : 0);
  }
}

function readHomes(reader: ByteReader, ids: number): Checkpoint['idHomes'] {
  const homes: IdHome[] = [];
  for (let left = reader.u32(); left > 0; left--)
    homes.push({ mailbox: reader.text(), to: reader.text(), generation: reader.text() });
  return { homes, places: reader.take(ids * HOME_BYTES) };
}

/** Adds the ended chosen ids of a checkpoint to a window that has none. */
export function restoreChosenIds(dedup: Dedup, { chosenIds, idHomes }: Checkpoint): void {
  dedup.importChosen(chosenIds);
  if (!idHomes) return;
  const reader = new ByteReader(idHomes.places);
  for (const entry of dedup.recentChosen()) {
    const [home, word] = [idHomes.homes[reader.u32() - 1], reader.u32()];
    if (home) dedup.homes.set(entry, home, word);
  }
}

/** Reads the head of a checkpoint from its first part. Throws a RangeError if `bytes` is too short. */
export function readCheckpointHead(bytes: Uint8Array): { readonly sequence: number; readonly floor: number } {
  const reader = new ByteReader(bytes);
  return { sequence: reader.f64(), floor: reader.f64() };
}

/** Reads what {@link writeCheckpoint} has written. Throws a RangeError if it is incomplete. */
export function readCheckpoint(bytes: Uint8Array): Checkpoint {
  const reader = new ByteReader(bytes);
  const sequence = reader.f64();
  const floor = reader.f64();
  const ring = reader.take(reader.u32());
  if (ring.length % RING_RECORD_BYTES !== 0) throw new RangeError('the ring of task ids is truncated');
  const undropped: [number, number][] = [];
  for (let left = reader.u32(); left > 0; left--) undropped.push([reader.f64(), reader.u32()]);
  const shards = reader.u16();
  const forwarded = Array.from({ length: shards }, () => reader.f64());
  const received = Array.from({ length: shards }, () => reader.f64());
  const pendingReplies: [string, PendingReply][] = [];
  const repliedTasks: [string, PendingReply][] = [];
  for (let left = reader.u32(); left > 0; left--) {
    const id = reader.text();
    const reply = { mailbox: reader.text(), type: reader.text(), requester: reader.text() };
    (reply.requester === '' ? repliedTasks : pendingReplies).push([id, reply]);
  }
  const chosenIds = reader.take(reader.done ? 0 : reader.u32());
  if (chosenIds.length > 0 && chosenIds.length % CHOSEN_RECORD_BYTES !== CHOSEN_HEAD_BYTES)
    throw new RangeError('the list of chosen ids is truncated');
  const idHomes = reader.done
    ? undefined
    : readHomes(reader, Math.floor(chosenIds.length / CHOSEN_RECORD_BYTES));
  return {
    sequence,
    floor,
    ring,
    chosenIds,
    idHomes,
    undropped,
    forwarded,
    received,
    pendingReplies,
    repliedTasks,
  };
}

/**
 * Reassembles a checkpoint that spans several records. The first part of a new checkpoint discards an incomplete one.
 */
export class CheckpointParts {
  private parts: Uint8Array[] = [];

  /** Whether a checkpoint is incomplete. */
  get isIncomplete(): boolean {
    return this.parts.length > 0;
  }

  /** Adds the next part. Returns all parts if it was the last. */
  add([bytes, number, count]: CheckpointPart): readonly Uint8Array[] | undefined {
    const before = number === 0 ? [] : this.parts;
    this.parts = [];
    if (number !== before.length) return undefined;
    const parts = [...before, bytes];
    if (number + 1 === count) return parts;
    this.parts = parts;
    return undefined;
  }

  clear(): void {
    this.parts = [];
  }
}
