import type { Cleanup } from '../../core/shard/cleanups.ts';
import { withCleanups } from '../../core/shard/cleanups.ts';
import type { JournalSummary } from '../../core/shard/journal-summary.ts';
import { NO_JOURNAL } from '../../core/shard/journal-summary.ts';
import type { Offloaded } from '../../core/shard/packs.ts';
import type { SealedPart } from '../../core/shard/sealed-parts.ts';
import type { DeadLetterInfo, ShardState } from '../../core/shard/state.ts';
import { DEAD_LETTER_REASONS } from '../../core/shard/state.ts';
import type { StreamWriter, TaskStream } from '../../core/shard/task-streams.ts';
import { SERIAL_FLAGS, State } from '../../core/shard/task-table.ts';
import { TreeLedger } from '../../core/shard/tree-ledger.ts';
import { ByteReader, ByteWriter } from '../codec/bytes.ts';
import { isDecodeError } from '../codec/decode.ts';
import { appendEvents } from '../native/streams/stream-events.ts';
import { readCleanups, writeCleanups } from './cleanups.ts';
import { HAS_EXTENSIONS, sessionOf, tooNew, writeSession } from './entry.ts';
import { joinFailures } from './failure-list.ts';
import { decodeSummary, encodeSummary } from './journal-summary.ts';
import { readOffloaded, writeOffloaded } from './offloaded.ts';
import { decodeSealed, encodeSealed } from './sealed-parts.ts';
import { decodeLedger, encodeLedger } from './tree-ledger.ts';
import type { StateView } from '../../core/shard/state-view.ts';

/**
 * The state of a task besides its entry. Copy-forward, migration and export all take it from {@link snapshotOf}, and
 * give it to {@link restoreSnapshot}. New state goes into {@link Extensions}, which all three carry without reading it.
 */
export interface TaskSnapshot {
  readonly flags: number;
  readonly attempts: number;
  readonly deliveries: number;
  /** Unix milliseconds, like the other times. */
  readonly accepted: number;
  readonly notBefore: number;
  readonly deadline: number;
  /** Only for dead letters and kept results. */
  readonly deadLetter: DeadLetterInfo | undefined;
  /** Encoded {@link Extensions}. A record with extensions has version 3. */
  readonly extensions?: Uint8Array | undefined;
}

/** The state that most tasks don't have. Each field is stored as `u8 tag | u32 length | value`, if it is set. */
export interface Extensions {
  /** A list of events, see `stream-events.ts`. */
  events?: Uint8Array;
  writer?: StreamWriter | undefined;
  /** A serialized `agenthub.v1.Content`. */
  state?: Uint8Array | undefined;
  isSuspended?: boolean;
  /** The task's `SERIAL_FLAGS`. */
  serialFlags?: number;
  /** A serialized `agenthub.v1.TreeLedger`, which is merged into the task's ledger. */
  ledger?: Uint8Array | undefined;
  /** A list of failed attempts, see `failure-list.ts`, which is appended to the task's list. */
  failures?: Uint8Array | undefined;
  /** The parts that the entry, `events` and `state` lack. Valid only within the shard. */
  offloaded?: Offloaded | undefined;
  /** Replaces the summary of the task's events. */
  journal?: JournalSummary | undefined;
  /** Parts that replace the first unsealed events, and precede all others. Never empty. */
  sealed?: readonly SealedPart[] | undefined;
  /** Merged into the task's cleanups. */
  cleanups?: readonly Cleanup[] | undefined;
}

/** `waiting` follows the writer that it belongs to. */
const Tag = {
  events: 1,
  writer: 2,
  state: 3,
  suspended: 4,
  serialFlags: 5,
  ledger: 6,
  waiting: 7,
  failures: 8,
  offloaded: 9,
  sealed: 11,
  cleanups: 13,
  journal: 16,
} as const;

/** A stored journal has any of these tags, with the same content. */
const JOURNAL_TAGS: ReadonlySet<number> = new Set([10, 15, Tag.journal]);

/** The snapshot of the task, dead letter or result in this slot. */
export function snapshotOf(state: StateView, slot: number): TaskSnapshot {
  const { tasks, deadLetters } = state;
  const extensions = extensionsOf(state, slot);
  return {
    flags: tasks.flags[slot]!,
    attempts: tasks.attempts[slot]!,
    deliveries: tasks.deliveries[slot]!,
    accepted: tasks.accepted[slot]!,
    notBefore: tasks.notBefore[slot]!,
    deadline: tasks.deadline[slot]!,
    deadLetter: deadLetters.get(slot),
    extensions: extensions && encodeExtensions(extensions),
  };
}

/** The extensions of the task in this slot, if it has any. */
export function extensionsOf(state: StateView, slot: number): Extensions | undefined {
  const { tasks } = state;
  const failures = state.failures.get(slot);
  const stream = state.streams.get(slot);
  const serialFlags = tasks.flags[slot]! & SERIAL_FLAGS;
  const offloaded = state.offloadedOf(slot);
  if (!stream) return serialFlags || failures || offloaded ? { serialFlags, failures, offloaded } : undefined;
  return {
    events: stream.slice(),
    writer: stream.writer,
    state: stream.state,
    ledger: stream.ledger && encodeLedger(stream.ledger),
    isSuspended: tasks.state[slot] === State.suspended,
    serialFlags,
    failures,
    offloaded,
    journal: stream.journal === NO_JOURNAL ? undefined : stream.journal,
    sealed: stream.sealed.length > 0 ? stream.sealed : undefined,
    cleanups: stream.cleanups.length > 0 ? stream.cleanups : undefined,
  };
}

/** Gives a task that was just added, with the flags and times of the snapshot, the rest of the snapshot. */
export function restoreSnapshot(state: ShardState, slot: number, snapshot: TaskSnapshot): void {
  const { attempts, deliveries, notBefore, deadLetter, extensions } = snapshot;
  state.tasks.attempts[slot] = attempts;
  state.tasks.deliveries[slot] = deliveries;
  if (deadLetter) state.markDead(slot, deadLetter);
  if (!extensions) return;
  const decoded = decodeExtensions(extensions);
  if (decoded.sealed) extendStream(state, slot, { sealed: decoded.sealed });
  if (decoded.offloaded) referToPacks(state, slot, decoded.offloaded, state.tasks.length[slot]!);
  if (decoded.events ?? decoded.writer ?? decoded.state ?? decoded.ledger ?? decoded.cleanups)
    extendStream(state, slot, decoded);
  if (decoded.failures) addFailures(state, slot, decoded.failures);
  if (decoded.isSuspended) state.suspend(slot, deliveries, notBefore);
  state.tasks.flags[slot]! |= (decoded.serialFlags ?? 0) & SERIAL_FLAGS;
}

/** Gives a task the offloaded parts of its copy, whose entry has that length. Nothing else differs between the two. */
export function applyOffloading(
  state: ShardState,
  slot: number,
  { extensions }: TaskSnapshot,
  length: number,
): void {
  if (!extensions) return;
  const { offloaded, events, state: saved } = decodeExtensions(extensions);
  if (!offloaded) return;
  referToPacks(state, slot, offloaded, length);
  if (events && (offloaded.events ?? offloaded.state)) extendStream(state, slot, { events, state: saved });
}

function referToPacks(state: ShardState, slot: number, offloaded: Offloaded, length: number): void {
  if (offloaded.entry) state.offloadEntry(slot, offloaded.entry, length);
  if (offloaded.events ?? offloaded.state) state.streams.update(slot, (stream) => stream.reset(offloaded));
}

/** Changes the stream of a task by {@link applyExtensions}. */
export function extendStream({ streams }: ShardState, slot: number, extensions: Extensions): void {
  streams.update(slot, (stream) => applyExtensions(stream, extensions));
}

/** Seals and appends events of a stream, replaces its writer, saved state and summary, and changes its ledger and cleanups. */
export function applyExtensions(
  stream: TaskStream,
  { sealed, events, writer, state, ledger, journal, cleanups }: Extensions,
): void {
  if (sealed) stream.seal(sealed);
  if (events) appendEvents(stream, events);
  if (writer) stream.writer = writer;
  if (journal) stream.journal = journal;
  if (cleanups) stream.cleanups = withCleanups(stream.cleanups, cleanups);
  // A view would keep the whole log record in memory.
  if (state) stream.save(new Uint8Array(state));
  if (ledger) (stream.ledger ??= new TreeLedger()).apply(decodeLedger(ledger));
}

/** Appends a list of failures to that of a task. */
export function addFailures({ failures }: ShardState, slot: number, added: Uint8Array): void {
  failures.set(slot, joinFailures(failures.get(slot), added));
}

/**
 * Writes the end of a snapshot: `u8 dead-letter reason, counted from 1 (0: none), plus 128 if there are extensions`;
 * for a dead letter `text error | f64 time`; and `u32 length | extensions`, if there are any.
 */
export function writeSnapshotTail(writer: ByteWriter, { deadLetter, extensions }: TaskSnapshot): void {
  const reason = deadLetter ? DEAD_LETTER_REASONS.indexOf(deadLetter.reason) + 1 : 0;
  writer.u8(reason | (extensions ? HAS_EXTENSIONS : 0));
  if (deadLetter) {
    writer.text(deadLetter.error);
    writer.f64(deadLetter.at);
  }
  if (!extensions) return;
  writer.u32(extensions.length);
  writer.bytes(extensions);
}

/** Reads what {@link writeSnapshotTail} has written. */
export function readSnapshotTail(reader: ByteReader): Pick<TaskSnapshot, 'deadLetter' | 'extensions'> {
  const byte = reader.u8();
  const reason = byte & ~HAS_EXTENSIONS;
  const deadLetter =
    reason === 0
      ? undefined
      : { reason: DEAD_LETTER_REASONS[reason - 1]!, error: reader.text(), at: reader.f64() };
  return byte & HAS_EXTENSIONS ? { deadLetter, extensions: reader.take(reader.u32()) } : { deadLetter };
}

/** Encodes extensions. */
export function encodeExtensions(extensions: Extensions): Buffer {
  const writer = new ByteWriter((extensions.events?.length ?? 0) + 128);
  writeExtensions(writer, extensions);
  return writer.written();
}

/** Like {@link encodeExtensions}, into a writer. */
export function writeExtensions(
  to: ByteWriter,
  {
    events,
    writer,
    state,
    isSuspended,
    serialFlags,
    ledger,
    failures,
    offloaded,
    journal,
    sealed,
    cleanups,
  }: Extensions,
): void {
  const field = (tag: number, write: () => void): void => {
    to.u8(tag);
    const at = to.claim(4);
    write();
    to.setU32(at, to.length - at - 4);
  };
  if (events) field(Tag.events, () => to.bytes(events));
  if (writer) field(Tag.writer, () => writeStreamWriter(to, writer));
  if (writer?.isWaiting) field(Tag.waiting, () => {});
  if (state) field(Tag.state, () => to.bytes(state));
  if (isSuspended) field(Tag.suspended, () => {});
  if (serialFlags) field(Tag.serialFlags, () => to.u16(serialFlags));
  if (ledger) field(Tag.ledger, () => to.bytes(ledger));
  if (failures) field(Tag.failures, () => to.bytes(failures));
  if (offloaded) field(Tag.offloaded, () => writeOffloaded(to, offloaded));
  if (journal) field(Tag.journal, () => to.bytes(encodeSummary(journal)));
  if (sealed) field(Tag.sealed, () => to.bytes(encodeSealed(sealed)));
  if (cleanups) field(Tag.cleanups, () => writeCleanups(to, cleanups));
}

/**
 * The inverse of {@link encodeExtensions}. The values are views of `bytes`.
 *
 * @throws RangeError if the bytes are truncated, HubError `precondition` if a later version wrote them.
 */
export function decodeExtensions(bytes: Uint8Array): Extensions {
  const extensions: Extensions = {};
  const reader = new ByteReader(bytes);
  while (!reader.done) {
    const tag = reader.u8();
    const length = reader.u32();
    if (tag === Tag.events) extensions.events = reader.take(length);
    else if (tag === Tag.writer) extensions.writer = readStreamWriter(reader);
    else if (tag === Tag.state) extensions.state = reader.take(length);
    else if (tag === Tag.suspended) extensions.isSuspended = true;
    else if (tag === Tag.serialFlags) extensions.serialFlags = reader.u16();
    else if (tag === Tag.ledger) extensions.ledger = reader.take(length);
    else if (tag === Tag.failures) extensions.failures = reader.take(length);
    else if (tag === Tag.offloaded) extensions.offloaded = readOffloaded(reader);
    else if (JOURNAL_TAGS.has(tag)) extensions.journal = decodeSummary(reader.take(length));
    else if (tag === Tag.sealed) extensions.sealed = decodeSealed(reader.take(length));
    else if (tag === Tag.cleanups) extensions.cleanups = readCleanups(reader.take(length));
    else if (tag === Tag.waiting) extensions.writer &&= { ...extensions.writer, isWaiting: true };
    else throw tooNew();
  }
  return extensions;
}

/** The sealed parts in encoded extensions. Malformed extensions have none, because no broker accepts them. */
export function sealedIn(bytes: Uint8Array | undefined): readonly SealedPart[] | undefined {
  try {
    return bytes && decodeExtensions(bytes).sealed;
  } catch (error) {
    if (!isDecodeError(error)) throw error;
    return undefined;
  }
}

function writeStreamWriter(
  to: ByteWriter,
  { session, delivery, epoch, attempt, writes }: StreamWriter,
): void {
  writeSession(to, session);
  to.u16(delivery);
  to.u32(epoch);
  to.u16(attempt);
  to.u32(writes);
}

function readStreamWriter(reader: ByteReader): StreamWriter {
  const session = sessionOf(reader.u32(), reader.u32());
  return {
    session,
    delivery: reader.u16(),
    epoch: reader.u32(),
    attempt: reader.u16(),
    writes: reader.u32(),
  };
}
