import { Flag, ENTRY_FLAGS, Kind } from '../../core/shard/task-table.ts';
import { HubError } from '../../std/errors.ts';
import { asBuffer, ByteReader, ByteWriter } from '../codec/bytes.ts';

/** The version of new records. Those of the versions 1 and 2 have the same layout, and fewer kinds of content. */
export const RECORD_VERSION = 3;

/** Set in the dead-letter reason of a task snapshot that has extensions, see `task-snapshot.ts`. */
export const HAS_EXTENSIONS = 0x80;
/** The position of that byte in the body of a moved entry. */
const MOVED_REASON_AT = 29;

/** The priority shares its byte with flags: the next bit is `Flag.child`, and the high half begins with `Flag.serial`. */
const PRIORITY_MASK = 0x07;
const CHILD_BIT = 0x08;
const HIGH_FLAGS_MASK = 0xf0;
const HIGH_FLAGS_SHIFT = 4;
/** Marks an entry with a fingerprint. It is the bit of `Flag.lost`, which no task has when it is published. */
const FINGERPRINT_BIT = 0x40;

/**
 * The size of an entry's header. An entry is one task in a record of the log, little-endian, with these byte offsets:
 * ```
 * 0 u32 length of the entry | 4 u16 mailbox (a name) | 6 u16 type (a name) | 8 u8 kind | 9 u3 priority, u5 flags |
 * 10 u8 flags | 11 u8 max attempts (0: default) | 12 16 bytes id hash | 28 8 bytes origin session |
 * 36 f64 deadline (if Flag.deadline) | f64 not before (if Flag.delay) | f64 fingerprint (if its bit is set) |
 * the envelope, untouched
 * ```
 */
export const ENTRY_HEADER = 36;
/** The size of a header with all optional fields. */
export const MAX_ENTRY_HEADER = ENTRY_HEADER + 24;

/** The properties of an entry that the broker uses. They are followed by the envelope as it was received. */
export interface EntryHead {
  kind: number;
  priority: number;
  flags: number;
  maxAttempts: number;
  /** The 128-bit hash of the id. */
  readonly hash: Uint32Array;
  /** The session that published the task (see `sessionWords`), or zeros if there is none. */
  originHigh: number;
  originLow: number;
  /** Unix milliseconds, or 0 if there is none. */
  deadline: number;
  notBefore: number;
  /** See `fingerprintOf`. 0 unless the publisher has chosen the id. */
  fingerprint: number;
}

/** An entry head with defaults for all other fields. */
export function entryHead(kind: number, priority: number, hash: Uint32Array = new Uint32Array(4)): EntryHead {
  return {
    kind,
    priority,
    flags: 0,
    maxAttempts: 0,
    hash,
    originHigh: 0,
    originLow: 0,
    deadline: 0,
    notBefore: 0,
    fingerprint: 0,
  };
}

/** The head of an entry with a result. All results have the same priority. */
export function resultHead(hash?: Uint32Array): EntryHead {
  return entryHead(Kind.result, 2, hash);
}

/** Encodes an entry without its name indexes, which the enclosing record fills in. */
export function encodeEntry(head: EntryHead, body: Uint8Array): Buffer {
  const writer = new ByteWriter(MAX_ENTRY_HEADER + body.length);
  writeEntry(writer, 0, 0, head, body, 0, body.length);
  return writer.take();
}

/** The head of an encoded entry. */
export function readEntryHead(entry: Uint8Array): EntryHead {
  const reader = new ByteReader(entry);
  const fields = new Entry();
  fields.read(reader, 0);
  const { kind, priority, flags, deadline, notBefore, fingerprint } = fields;
  const origin = { originHigh: reader.u32At(28), originLow: reader.u32At(32) };
  const maxAttempts = entryMaxAttempts(entry, 0);
  const hash = entryHash(entry, 0);
  return { kind, priority, flags, maxAttempts, hash, ...origin, deadline, notBefore, fingerprint };
}

/** Writes an entry with the given name indexes, and with the envelope in `body[start, end)`. */
export function writeEntry(
  writer: ByteWriter,
  mailbox: number,
  type: number,
  head: EntryHead,
  body: Uint8Array,
  start: number,
  end: number,
): void {
  const at = beginEntry(writer, mailbox, type, head);
  writer.bytes(body, start, end);
  endEntry(writer, at);
}

/** Begins an entry. The caller then writes the envelope, and passes the result to {@link endEntry}. */
export function beginEntry(writer: ByteWriter, mailbox: number, type: number, head: EntryHead): number {
  const at = writer.length;
  const flags =
    (head.flags & ~(Flag.deadline | Flag.delay | FINGERPRINT_BIT)) |
    (head.fingerprint > 0 ? FINGERPRINT_BIT : 0) |
    (head.deadline > 0 ? Flag.deadline : 0) |
    (head.notBefore > 0 ? Flag.delay : 0);
  // One capacity check for all fields.
  writer.claim(ENTRY_HEADER);
  const { view } = writer;
  const { hash } = head;
  view.setUint16(at + 4, mailbox, true);
  view.setUint16(at + 6, type, true);
  view.setUint8(at + 8, head.kind);
  const highFlags = ((flags >>> HIGH_FLAGS_SHIFT) & HIGH_FLAGS_MASK) | (flags & Flag.child ? CHILD_BIT : 0);
  view.setUint8(at + 9, head.priority | highFlags);
  view.setUint8(at + 10, flags);
  view.setUint8(at + 11, head.maxAttempts);
  view.setUint32(at + 12, hash[0]!, true);
  view.setUint32(at + 16, hash[1]!, true);
  view.setUint32(at + 20, hash[2]!, true);
  view.setUint32(at + 24, hash[3]!, true);
  view.setUint32(at + 28, head.originHigh, true);
  view.setUint32(at + 32, head.originLow, true);
  if (head.deadline > 0) writer.f64(head.deadline);
  if (head.notBefore > 0) writer.f64(head.notBefore);
  if (head.fingerprint > 0) writer.f64(head.fingerprint);
  return at;
}

/** Completes the entry that began at `at`. */
export function endEntry(writer: ByteWriter, at: number): void {
  writer.setU32(at, writer.length - at);
}

function bodyOffset(flags: number): number {
  const times = (flags & Flag.deadline ? 8 : 0) + (flags & Flag.delay ? 8 : 0);
  return ENTRY_HEADER + times + (flags & FINGERPRINT_BIT ? 8 : 0);
}

/** The fingerprint of the entry at `offset`, or 0. */
export function entryFingerprint(record: Uint8Array, offset: number): number {
  if ((record[offset + 10]! & FINGERPRINT_BIT) === 0) return 0;
  return asBuffer(record).readDoubleLE(entryBodyStart(record, offset) - 8);
}

/** The two 32-bit words of a session id, which is 16 hexadecimal digits or ''. */
export function sessionWords(session: string): { high: number; low: number } {
  if (session === '') return { high: 0, low: 0 };
  return { high: Number.parseInt(session.slice(0, 8), 16), low: Number.parseInt(session.slice(8), 16) };
}

/** Writes a session id as its two words. */
export function writeSession(writer: ByteWriter, session: string): void {
  const { high, low } = sessionWords(session);
  writer.u32(high);
  writer.u32(low);
}

/** The session id for two words: the inverse of {@link sessionWords}. */
export function sessionOf(high: number, low: number): string {
  if (high === 0 && low === 0) return '';
  return high.toString(16).padStart(8, '0') + low.toString(16).padStart(8, '0');
}

/** The envelope of the entry at `offset`: exactly the bytes that the publisher sent. */
export function entryBody(record: Uint8Array, offset: number): Buffer {
  return asBuffer(record).subarray(entryBodyStart(record, offset), offset + entryLength(record, offset));
}

/** The position at which the envelope of the entry at `offset` begins. */
export function entryBodyStart(record: Uint8Array, offset: number): number {
  return offset + bodyOffset(record[offset + 10]!);
}

/** The length of the entry at `offset`, including the header. */
export function entryLength(record: Uint8Array, offset: number): number {
  return (
    (record[offset]! |
      (record[offset + 1]! << 8) |
      (record[offset + 2]! << 16) |
      (record[offset + 3]! << 24)) >>>
    0
  );
}

/** A copy of the 128-bit id hash of that entry, as four words. */
export function entryHash(record: Uint8Array, offset: number): Uint32Array {
  const reader = asBuffer(record);
  return Uint32Array.from({ length: 4 }, (_, word) => reader.readUInt32LE(offset + 12 + 4 * word));
}

/** Sets the id hash of an entry. */
export function setEntryHash(record: Uint8Array, offset: number, hash: Uint32Array): void {
  const writer = asBuffer(record);
  hash.forEach((word, index) => writer.writeUInt32LE(word, offset + 12 + 4 * index));
}

/** The kind of the entry at `offset`. */
export function entryKind(record: Uint8Array, offset: number): number {
  return record[offset + 8]!;
}

/** The priority of the entry at `offset`. */
export function entryPriority(record: Uint8Array, offset: number): number {
  return record[offset + 9]! & PRIORITY_MASK;
}

/** The flags that the task of the entry at `offset` had when it was published. */
export function entryFlags(record: Uint8Array, offset: number): number {
  const high = record[offset + 9]!;
  return (
    (record[offset + 10]! & ~FINGERPRINT_BIT) |
    ((high & HIGH_FLAGS_MASK) << HIGH_FLAGS_SHIFT) |
    (high & CHILD_BIT ? Flag.child : 0)
  );
}

/** The number of attempts after which the task is dead-lettered; 0 means the default. */
export function entryMaxAttempts(record: Uint8Array, offset: number): number {
  return record[offset + 11]!;
}

/** The session that published the task, or ''. */
export function entryOrigin(record: Uint8Array, offset: number): string {
  const reader = asBuffer(record);
  return sessionOf(reader.readUInt32LE(offset + 28), reader.readUInt32LE(offset + 32));
}

/** Writes `mark` and the session that published the task, or nothing if there is none. */
export function writeOrigin(writer: ByteWriter, mark: string, record: Uint8Array, offset: number): void {
  let some = 0;
  for (let at = offset + 28; at < ENTRY_HEADER + offset; at++) some |= record[at]!;
  if (some === 0) return;
  writer.utf8(mark);
  for (const word of [offset + 28, offset + 32])
    for (let at = word + 3; at >= word; at--) writer.u16(HEX_PAIRS[record[at]!]!);
}

/** The two hexadecimal digits of each byte, as a little-endian number. */
const HEX_PAIRS = Uint16Array.from({ length: 256 }, (_, byte) =>
  Buffer.from(byte.toString(16).padStart(2, '0')).readUInt16LE(),
);

/** An entry as read from a record. A single object is reused for all of them. */
export class Entry {
  offset = 0;
  length = 0;
  mailbox = 0;
  type = 0;
  kind = 0;
  priority = 0;
  flags = 0;
  a = 0;
  b = 0;
  c = 0;
  d = 0;
  deadline = 0;
  notBefore = 0;
  fingerprint = 0;

  read(reader: ByteReader, offset: number): void {
    this.offset = offset;
    this.length = reader.u32At(offset);
    if (offset + this.length > reader.bytes.length || this.length < ENTRY_HEADER)
      throw new RangeError('the entry is truncated');
    this.mailbox = reader.u16At(offset + 4);
    this.type = reader.u16At(offset + 6);
    const { bytes } = reader;
    this.kind = bytes[offset + 8]!;
    this.priority = entryPriority(bytes, offset);
    this.flags = entryFlags(bytes, offset);
    this.a = reader.u32At(offset + 12);
    this.b = reader.u32At(offset + 16);
    this.c = reader.u32At(offset + 20);
    this.d = reader.u32At(offset + 24);
    let at = offset + ENTRY_HEADER;
    this.deadline = 0;
    this.notBefore = 0;
    if (this.flags & Flag.deadline) {
      this.deadline = reader.f64At(at);
      at += 8;
    }
    if (this.flags & Flag.delay) this.notBefore = reader.f64At(at);
    this.fingerprint = entryFingerprint(bytes, offset);
  }
}

/** Whether the entry is that of a task with keys, a parent or extensions. */
export function hasTaskState(entry: Uint8Array): boolean {
  if (entryFlags(entry, 0) & ENTRY_FLAGS) return true;
  return (
    entry[8] === Kind.moved && (entry[entryBodyStart(entry, 0) + MOVED_REASON_AT]! & HAS_EXTENSIONS) !== 0
  );
}

/** Whether this is a record of that kind, in a version that this code reads. */
export function isReadable(bytes: Uint8Array, kind: number): boolean {
  return bytes[0] === kind && bytes[1]! >= 1 && bytes[1]! <= RECORD_VERSION;
}

/** The error for a record that is not of that kind, or was written by a later version. */
export function unreadable(bytes: Uint8Array, kind: number): HubError {
  if (bytes[0] === kind && bytes[1]! > RECORD_VERSION) return tooNew();
  return new HubError(
    'corrupt',
    `a record of kind ${bytes[0] ?? -1}, version ${bytes[1] ?? -1} is not an AgentHub record`,
  );
}

/** The error for data that only a later version can have written. */
export function tooNew(): HubError {
  return new HubError(
    'precondition',
    'a later version of AgentHub has written data that this version does not understand, and would lose: run that version, or a later one',
  );
}
