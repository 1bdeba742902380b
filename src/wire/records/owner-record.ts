import type { DeadLetterReason } from '../../core/shard/state.ts';
import { DEAD_LETTER_REASONS } from '../../core/shard/state.ts';
import { indexOf, Kind, orderOf, sequenceOf } from '../../core/shard/task-table.ts';
import { ByteReader, ByteWriter } from '../codec/bytes.ts';
import type { EntryHead } from './entry.ts';
import {
  beginEntry,
  endEntry,
  isReadable,
  SCHEDULE_VERSION,
  sessionOf,
  STREAMS_VERSION,
  tooNew,
  unreadable,
  versionOf,
  writeSession,
} from './entry.ts';
import type { TextCache } from '../codec/text-cache.ts';
import type { EndedRecord } from '../../core/shard/pending-records.ts';
import type { Extensions, TaskSnapshot } from './task-snapshot.ts';
import { decodeExtensions, readSnapshotTail, writeExtensions, writeSnapshotTail } from './task-snapshot.ts';

/**
 * The first byte of an owner's record in a shard's log (subject `owner`). The format, little-endian, is `u8 'O' | u8
 * version | u8 flags | u32 tag | u32 revision | u32 counter | f64 now`, then operations, each a code and its fields;
 * see {@link OwnerOperations}.
 */
const OWNER = 0x4f;
const HEADER = 23;
/** The record begins an epoch, so it was appended unconditionally. */
const EPOCH_FLAG = 1;

/** An outbox message that is being written to the log. */
export interface OutboxMessageFields {
  readonly destination: number;
  readonly number: number;
  readonly mailbox: string;
  readonly type: string;
  readonly entry: Uint8Array;
}

/** A task that compaction copies to the end of the log, with its state. */
export interface CopiedTask extends TaskSnapshot {
  readonly order: number;
  readonly tag: number;
  readonly slot: number;
  readonly mailbox: string;
  readonly type: string;
  /** The session that holds the task, or ''. */
  readonly session: string;
}

/** What the record of a retained task needs besides the task and its events. */
export interface TaskEnding {
  /** The mailbox that the publisher named. */
  readonly mailbox: string;
  readonly id: string;
  /** When its last worker received it, in Unix milliseconds; 0 if no worker holds it. */
  readonly startedAt: number;
  /**
   * A serialized `agenthub.v1.Result`. `undefined` means the one that the preceding `post` or `direct` has, because a large result
   * fits into a record only once.
   */
  readonly result: Uint8Array | undefined;
}

/**
 * The state transitions that an owner writes. A task is identified by its order and tag. The slot is the task's slot at
 * the writing owner, which saves a lookup if it is still valid.
 */
export interface OwnerOperations {
  /** `resumes`: the session that was lost with the task has reconnected, so this is not a new delivery. */
  lease(session: string, order: number, tag: number, slot: number, resumes: boolean): void;
  /** The task has ended, with an outcome of `agenthub.v1.Outcome`. */
  finish(order: number, tag: number, slot: number, outcome: number): void;
  /** The task is a duplicate: its id was already known when it arrived. */
  drop(order: number, tag: number, slot: number): void;
  /** The `marks` are `Flag.lost` and `Flag.suspect`, or 0. */
  release(
    order: number,
    tag: number,
    slot: number,
    deliveries: number,
    notBefore: number,
    counts: boolean,
    marks: number,
  ): void;
  deadLetter(
    order: number,
    tag: number,
    slot: number,
    deliveries: number,
    reason: DeadLetterReason,
    error: string,
    counts: boolean,
  ): void;
  redrive(order: number, tag: number, slot: number): void;
  /** A schedule waits until `next`. Its last run was due at `last`; both are in Unix milliseconds. */
  repeat(order: number, tag: number, slot: number, last: number, next: number): void;
  /** Creates a copy of the entry for each mailbox. The copies are the tasks 0, 1, … of this record. */
  fanout(mailboxes: readonly string[], type: string, entry: Uint8Array): void;
  copy(task: CopiedTask, entry: Uint8Array): void;
  post(message: OutboxMessageFields): void;
  /** Adds an entry to a mailbox of this shard, without the outbox. It is not checked for a duplicate. */
  direct(mailbox: string, type: string, entry: Uint8Array): void;
  forwarded(destination: number, upTo: number): void;
  /** The task was delivered through a service without acknowledgements. A result may follow. */
  expect(id: string, mailbox: string, type: string, requester: string): void;
  /** The result of a task announced with {@link expect} has arrived, and ended it with that outcome. */
  resolved(id: string, mailbox: string, outcome: number): void;
  /**
   * Part `number` of `count` of a checkpoint, counted from 0. Each part is the first operation in a record of its own,
   * see {@link checkpointOf}.
   */
  checkpoint(bytes: Uint8Array, number: number, count: number): void;
  /**
   * Appends events to the task's stream, replaces its writer and its saved state, and changes its ledger. A change with
   * `failures` only appends those, and one with `sealed` only seals events.
   */
  events(order: number, tag: number, slot: number, change: Extensions): void;
  /** The task waits for input. Follows its question. */
  suspend(order: number, tag: number, slot: number, deliveries: number): void;
  /** The task is queued again. Follows its input. */
  resume(order: number, tag: number, slot: number): void;
  /** Creates the pending record of a task. Precedes the operation that ends the task. */
  retain(order: number, tag: number, slot: number, ending: TaskEnding): void;
  /** A pending record that compaction copies to the end of the log. */
  copyRecord(record: EndedRecord): void;
  /** The history has the record that the log record `sequence` created. */
  archived(mailbox: string, id: string, sequence: number): void;
  /** The busy policy of the task was applied. Follows the cancellations that the policy has caused. */
  admit(order: number, tag: number, slot: number): void;
}

/** The size of a task reference in an operation: `u48 sequence | u16 index | u32 tag | u32 slot`. */
const REFERENCE_BYTES = 16;

/**
 * The marks of a released task are in the two highest bits of its slot. Brokers that don't know the marks treat the
 * slot as a stale hint, and find the task by its order.
 */
const MARKS_SHIFT = 24;
const SLOT_MASK = 0x3fff_ffff;
/** Likewise, the highest bit of the slot marks a lease that resumes. */
const RESUMES = 0x8000_0000;

/**
 * A `direct` operation is stored as a `post` with this number. Release 0.2.0 takes that for a message that it has already
 * forwarded, so a single broker can return to that release.
 */
const DIRECT_NUMBER = 0;

const Op = {
  lease: 1,
  finish: 2,
  drop: 3,
  release: 4,
  deadLetter: 5,
  redrive: 6,
  fanout: 7,
  copy: 8,
  post: 9,
  forwarded: 10,
  expect: 11,
  resolved: 12,
  /** A whole checkpoint. */
  checkpoint: 13,
  part: 14,
  repeat: 15,
  events: 16,
  suspend: 17,
  resume: 18,
  retain: 19,
  copyRecord: 20,
  archived: 21,
  admit: 22,
} as const;

/** Collects an owner's operations into one record. */
export class OwnerRecordWriter implements OwnerOperations {
  private readonly writer = new ByteWriter(16 * 1024);
  /** The run of task references that may still be extended: the position of its count, its operation and argument. */
  private runAt = 0;
  private runCode = 0;
  private runOf: string | number = '';
  private runCount = 0;
  /** The version that the record needs. */
  private version = 1;
  /** The position of the entry of the outbox message that is being written. */
  private outboxEntryAt = 0;

  constructor() {
    this.reset();
  }

  get empty(): boolean {
    return this.writer.length === HEADER;
  }

  get length(): number {
    return this.writer.length;
  }

  /** Returns the record, and empties the writer. */
  finishRecord(
    tag: number,
    epoch: { revision: number; counter: number },
    now: number,
    beginsEpoch: boolean,
  ): Buffer {
    const { writer } = this;
    writer.setU8(1, this.version);
    writer.setU8(2, beginsEpoch ? EPOCH_FLAG : 0);
    writer.setU32(3, tag);
    writer.setU32(7, epoch.revision);
    writer.setU32(11, epoch.counter);
    writer.setF64(15, now);
    const record = writer.take();
    this.reset();
    return record;
  }

  lease(session: string, order: number, tag: number, slot: number, resumes: boolean): void {
    if (this.run(Op.lease, session)) {
      writeSession(this.writer, session);
      this.count();
    }
    this.reference(order, tag, resumes ? slot | RESUMES : slot);
  }

  finish(order: number, tag: number, slot: number, outcome: number): void {
    if (this.run(Op.finish, outcome)) {
      this.writer.u8(outcome);
      this.count();
    }
    this.reference(order, tag, slot);
  }

  drop(order: number, tag: number, slot: number): void {
    if (this.run(Op.drop, '')) this.count();
    this.reference(order, tag, slot);
  }

  release(
    order: number,
    tag: number,
    slot: number,
    deliveries: number,
    notBefore: number,
    counts: boolean,
    marks: number,
  ): void {
    this.op(Op.release);
    this.name(order, tag, (slot & SLOT_MASK) | (marks << MARKS_SHIFT));
    this.writer.u16(deliveries);
    this.writer.f64(notBefore);
    this.writer.u8(counts ? 1 : 0);
  }

  deadLetter(
    order: number,
    tag: number,
    slot: number,
    deliveries: number,
    reason: DeadLetterReason,
    error: string,
    counts: boolean,
  ): void {
    this.op(Op.deadLetter);
    this.name(order, tag, slot);
    this.writer.u16(deliveries);
    this.writer.u8(DEAD_LETTER_REASONS.indexOf(reason));
    this.writer.text(error);
    this.writer.u8(counts ? 1 : 0);
  }

  redrive(order: number, tag: number, slot: number): void {
    this.op(Op.redrive);
    this.name(order, tag, slot);
  }

  repeat(order: number, tag: number, slot: number, last: number, next: number): void {
    this.op(Op.repeat);
    this.version = Math.max(this.version, SCHEDULE_VERSION);
    this.name(order, tag, slot);
    this.writer.f64(last);
    this.writer.f64(next);
  }

  fanout(mailboxes: readonly string[], type: string, entry: Uint8Array): void {
    this.op(Op.fanout);
    this.writer.u32(mailboxes.length);
    for (const mailbox of mailboxes) this.writer.text(mailbox);
    this.writer.text(type);
    this.writer.bytes(entry);
  }

  copy(task: CopiedTask, entry: Uint8Array): void {
    const { writer } = this;
    this.op(Op.copy);
    this.name(task.order, task.tag, task.slot);
    writer.text(task.mailbox);
    writer.text(task.type);
    writer.f64(task.accepted);
    writer.u8(task.attempts);
    writer.u16(task.deliveries);
    writer.f64(task.notBefore);
    writer.f64(task.deadline);
    writer.u8(task.flags);
    writeSession(writer, task.session);
    writeSnapshotTail(writer, task);
    if (task.extensions) this.version = Math.max(this.version, STREAMS_VERSION);
    this.entry(entry);
  }

  post({ destination, number, mailbox, type, entry }: OutboxMessageFields): void {
    this.postHead(destination, number, mailbox, type);
    this.entry(entry);
  }

  direct(mailbox: string, type: string, entry: Uint8Array): void {
    this.post({ destination: 0, number: DIRECT_NUMBER, mailbox, type, entry });
  }

  private entry(entry: Uint8Array): void {
    this.version = Math.max(this.version, versionOf(entry));
    this.writer.bytes(entry);
  }

  /**
   * Begins an outbox message. The caller writes the envelope of its entry to the returned writer, then calls {@link
   * endPost}.
   */
  beginPost(destination: number, number: number, mailbox: string, type: string, head: EntryHead): ByteWriter {
    this.postHead(destination, number, mailbox, type);
    if (head.kind === Kind.treeMessage) this.version = Math.max(this.version, STREAMS_VERSION);
    this.outboxEntryAt = beginEntry(this.writer, 0, 0, head);
    return this.writer;
  }

  /** Like {@link beginPost}, for a {@link direct} entry. */
  beginDirect(mailbox: string, type: string, head: EntryHead): ByteWriter {
    return this.beginPost(0, DIRECT_NUMBER, mailbox, type, head);
  }

  endPost(): void {
    endEntry(this.writer, this.outboxEntryAt);
  }

  private postHead(destination: number, number: number, mailbox: string, type: string): void {
    this.op(Op.post);
    this.writer.u16(destination);
    this.writer.f64(number);
    this.writer.text(mailbox);
    this.writer.text(type);
  }

  forwarded(destination: number, upTo: number): void {
    this.op(Op.forwarded);
    this.writer.u16(destination);
    this.writer.f64(upTo);
  }

  expect(id: string, mailbox: string, type: string, requester: string): void {
    this.op(Op.expect);
    this.writer.text(id);
    this.writer.text(mailbox);
    this.writer.text(type);
    this.writer.text(requester);
  }

  resolved(id: string, mailbox: string, outcome: number): void {
    this.op(Op.resolved);
    this.writer.text(id);
    this.writer.text(mailbox);
    this.writer.u8(outcome);
  }

  checkpoint(bytes: Uint8Array, number: number, count: number): void {
    this.op(count === 1 ? Op.checkpoint : Op.part);
    if (count > 1) {
      this.writer.u16(number);
      this.writer.u16(count);
    }
    this.writer.u32(bytes.length);
    this.writer.bytes(bytes);
  }

  events(order: number, tag: number, slot: number, change: Extensions): void {
    const { writer } = this;
    this.streamsOp(Op.events);
    this.name(order, tag, slot);
    const lengthAt = writer.claim(4);
    writeExtensions(writer, change);
    writer.setU32(lengthAt, writer.length - lengthAt - 4);
  }

  suspend(order: number, tag: number, slot: number, deliveries: number): void {
    this.streamsOp(Op.suspend);
    this.name(order, tag, slot);
    this.writer.u16(deliveries);
  }

  resume(order: number, tag: number, slot: number): void {
    this.streamsOp(Op.resume);
    this.name(order, tag, slot);
  }

  retain(order: number, tag: number, slot: number, { mailbox, id, startedAt, result }: TaskEnding): void {
    const { writer } = this;
    this.streamsOp(Op.retain);
    this.name(order, tag, slot);
    writer.text(mailbox);
    writer.text(id);
    writer.f64(startedAt);
    writer.u32(result?.length ?? 0);
    if (result) writer.bytes(result);
  }

  copyRecord({ mailbox, id, sequence, bytes }: EndedRecord): void {
    this.recordOp(Op.copyRecord, mailbox, id, sequence);
    this.writer.u32(bytes.length);
    this.writer.bytes(bytes);
  }

  archived(mailbox: string, id: string, sequence: number): void {
    this.recordOp(Op.archived, mailbox, id, sequence);
  }

  admit(order: number, tag: number, slot: number): void {
    this.streamsOp(Op.admit);
    this.name(order, tag, slot);
  }

  private recordOp(code: number, mailbox: string, id: string, sequence: number): void {
    this.streamsOp(code);
    this.writer.text(mailbox);
    this.writer.text(id);
    this.writer.u48(sequence);
  }

  private streamsOp(code: number): void {
    this.op(code);
    this.version = Math.max(this.version, STREAMS_VERSION);
  }

  /** Appends the operations of another writer. */
  append(other: OwnerRecordWriter): void {
    this.runCode = 0;
    this.version = Math.max(this.version, other.version);
    this.writer.bytes(other.writer.written().subarray(HEADER));
  }

  /** Discards everything. */
  reset(): void {
    this.runCode = 0;
    this.version = 1;
    this.writer.length = 0;
    this.writer.u8(OWNER);
    for (let at = 1; at < HEADER; at++) this.writer.u8(0);
  }

  private op(code: number): void {
    this.runCode = 0;
    this.writer.u8(code);
  }

  /** Begins a run of task references under a single operation. Returns false if the last run can be extended. */
  private run(code: number, of: string | number): boolean {
    if (this.runCode === code && this.runOf === of) return false;
    this.runCode = code;
    this.runOf = of;
    this.writer.u8(code);
    return true;
  }

  private count(): void {
    this.runAt = this.writer.length;
    this.runCount = 0;
    this.writer.u32(0);
  }

  private reference(order: number, tag: number, slot: number): void {
    this.name(order, tag, slot);
    this.writer.setU32(this.runAt, ++this.runCount);
  }

  private name(order: number, tag: number, slot: number): void {
    const at = this.writer.claim(REFERENCE_BYTES);
    const { view } = this.writer;
    const sequence = sequenceOf(order);
    view.setUint32(at, sequence, true);
    view.setUint16(at + 4, sequence / 0x1_0000_0000, true);
    view.setUint16(at + 6, indexOf(order), true);
    view.setUint32(at + 8, tag, true);
    view.setUint32(at + 12, slot, true);
  }
}

/** The head of an owner's record. */
export interface OwnerHead {
  readonly tag: number;
  readonly epoch: { readonly revision: number; readonly counter: number };
  /** The owner's clock, in Unix milliseconds. */
  readonly now: number;
  readonly beginsEpoch: boolean;
}

/**
 * Reads the head of an owner's record.
 *
 * @throws HubError `corrupt` if it is not an owner's record, `precondition` if a later version wrote it.
 */
export function readOwnerHead(bytes: Uint8Array): OwnerHead {
  if (bytes.length < HEADER || !isReadable(bytes, OWNER)) throw unreadable(bytes, OWNER);
  const reader = new ByteReader(bytes, 2);
  const flags = reader.u8();
  const tag = reader.u32();
  const epoch = { revision: reader.u32(), counter: reader.u32() };
  return { tag, epoch, now: reader.f64(), beginsEpoch: (flags & EPOCH_FLAG) !== 0 };
}

/** The arguments of {@link OwnerOperations.checkpoint}. */
export type CheckpointPart = readonly [bytes: Uint8Array, number: number, count: number];

/** The checkpoint, or part of one, at the beginning of an owner's record, if there is one. */
export function checkpointOf(bytes: Uint8Array): CheckpointPart | undefined {
  const code = bytes[HEADER];
  if (code !== Op.checkpoint && code !== Op.part) return undefined;
  return readPart(new ByteReader(bytes, HEADER + 1), code);
}

function readPart(reader: ByteReader, code: number): CheckpointPart {
  const [number, count] = code === Op.part ? [reader.u16(), reader.u16()] : [0, 1];
  return [reader.take(reader.u32()), number, count];
}

/**
 * Calls `visitor` for each operation in the record, in order. `cache` interns the names in outbox messages.
 *
 * @throws HubError `precondition` at an unknown operation.
 */
export function readOwner(bytes: Uint8Array, cache: TextCache, visitor: OwnerOperations): void {
  const reader = new ByteReader(bytes, HEADER);
  const name = (): string => {
    const length = reader.u16();
    const start = reader.at;
    reader.at += length;
    return cache.get(bytes, start, reader.at);
  };
  const order = (): number => {
    const sequence = reader.u48();
    return orderOf(sequence, reader.u16());
  };
  const entry = (): Buffer => reader.take(reader.u32At(reader.at));
  const sized = (): Buffer => reader.take(reader.u32());
  while (!reader.done) {
    const code = reader.u8();
    switch (code) {
      case Op.lease: {
        const session = sessionOf(reader.u32(), reader.u32());
        for (let left = reader.u32(); left > 0; left--) {
          const taskOrder = order();
          const tag = reader.u32();
          const slot = reader.u32();
          visitor.lease(session, taskOrder, tag, slot & SLOT_MASK, slot >= RESUMES);
        }
        break;
      }
      case Op.finish: {
        const outcome = reader.u8();
        for (let left = reader.u32(); left > 0; left--)
          visitor.finish(order(), reader.u32(), reader.u32(), outcome);
        break;
      }
      case Op.drop:
        for (let left = reader.u32(); left > 0; left--) visitor.drop(order(), reader.u32(), reader.u32());
        break;
      case Op.release: {
        const [taskOrder, tag, slot] = [order(), reader.u32(), reader.u32()];
        const marks = (slot & ~SLOT_MASK) >>> MARKS_SHIFT;
        const [deliveries, notBefore, counts] = [reader.u16(), reader.f64(), reader.u8() === 1];
        visitor.release(taskOrder, tag, slot & SLOT_MASK, deliveries, notBefore, counts, marks);
        break;
      }
      case Op.deadLetter:
        visitor.deadLetter(
          order(),
          reader.u32(),
          reader.u32(),
          reader.u16(),
          DEAD_LETTER_REASONS[reader.u8()]!,
          reader.text(),
          reader.u8() === 1,
        );
        break;
      case Op.redrive:
        visitor.redrive(order(), reader.u32(), reader.u32());
        break;
      case Op.repeat:
        visitor.repeat(order(), reader.u32(), reader.u32(), reader.f64(), reader.f64());
        break;
      case Op.fanout: {
        const mailboxes: string[] = [];
        for (let left = reader.u32(); left > 0; left--) mailboxes.push(reader.text());
        visitor.fanout(mailboxes, reader.text(), entry());
        break;
      }
      case Op.copy: {
        const task = {
          order: order(),
          tag: reader.u32(),
          slot: reader.u32(),
          mailbox: name(),
          type: name(),
          accepted: reader.f64(),
          attempts: reader.u8(),
          deliveries: reader.u16(),
          notBefore: reader.f64(),
          deadline: reader.f64(),
          flags: reader.u8(),
          session: sessionOf(reader.u32(), reader.u32()),
        };
        visitor.copy({ ...task, ...readSnapshotTail(reader) }, entry());
        break;
      }
      case Op.post: {
        const destination = reader.u16();
        const number = reader.f64();
        if (number === DIRECT_NUMBER) visitor.direct(name(), name(), entry());
        else visitor.post({ destination, number, mailbox: name(), type: name(), entry: entry() });
        break;
      }
      case Op.forwarded:
        visitor.forwarded(reader.u16(), reader.f64());
        break;
      case Op.expect:
        visitor.expect(reader.text(), reader.text(), reader.text(), reader.text());
        break;
      case Op.resolved:
        visitor.resolved(reader.text(), reader.text(), reader.u8());
        break;
      case Op.checkpoint:
      case Op.part:
        visitor.checkpoint(...readPart(reader, code));
        break;
      case Op.events:
        visitor.events(order(), reader.u32(), reader.u32(), decodeExtensions(sized()));
        break;
      case Op.suspend:
        visitor.suspend(order(), reader.u32(), reader.u32(), reader.u16());
        break;
      case Op.resume:
        visitor.resume(order(), reader.u32(), reader.u32());
        break;
      case Op.retain: {
        const [taskOrder, tag, slot] = [order(), reader.u32(), reader.u32()];
        const [mailbox, id, startedAt, result] = [name(), reader.text(), reader.f64(), sized()];
        visitor.retain(taskOrder, tag, slot, {
          mailbox,
          id,
          startedAt,
          result: result.length > 0 ? result : undefined,
        });
        break;
      }
      case Op.copyRecord:
        visitor.copyRecord({ mailbox: name(), id: reader.text(), sequence: reader.u48(), bytes: sized() });
        break;
      case Op.archived:
        visitor.archived(name(), reader.text(), reader.u48());
        break;
      case Op.admit:
        visitor.admit(order(), reader.u32(), reader.u32());
        break;
      default:
        throw tooNew();
    }
  }
}
