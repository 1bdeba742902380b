import type { DeadLetterReason } from '../../core/shard/state.ts';
import { DEAD_LETTER_REASONS } from '../../core/shard/state.ts';
import { indexOf, sequenceOf } from '../../core/shard/task-table.ts';
import { ByteWriter } from '../codec/bytes.ts';
import type { EntryHead } from './entry.ts';
import { beginEntry, endEntry, RECORD_VERSION, writeSession } from './entry.ts';
import type { EndedRecord } from '../../core/shard/pending-records.ts';
import type { Extensions } from './task-snapshot.ts';
import { writeExtensions, writeSnapshotTail } from './task-snapshot.ts';
import type { OutboxMessageFields, CopiedTask, TaskEnding, OwnerOperations } from './owner-record.ts';
import {
  OWNER,
  HEADER,
  EPOCH_FLAG,
  MARKS_SHIFT,
  SLOT_MASK,
  RESUMES,
  DIRECT_NUMBER,
  Op,
} from './owner-record.ts';

/** The size of a task reference in an operation: `u48 sequence | u16 index | u32 tag | u32 slot`. */
const REFERENCE_BYTES = 16;

/** Collects an owner's operations into one record. */
export class OwnerRecordWriter implements OwnerOperations {
  private readonly writer = new ByteWriter(16 * 1024);
  /** The run of task references that may still be extended: the position of its count, its operation and argument. */
  private runAt = 0;
  private runCode = 0;
  private runOf: string | number = '';
  private runCount = 0;
  /** The position of the entry of the outbox message that is being written. */
  private outboxEntryAt = 0;
  /** Where {@link retainKept} has left room for the distance to the entry of the next copy, or 0. */
  private distanceAt = 0;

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
    writer.setU8(1, RECORD_VERSION);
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
    if (this.distanceAt > 0) writer.setU32(this.distanceAt, writer.length - this.distanceAt);
    this.distanceAt = 0;
    writer.bytes(entry);
  }

  post({ destination, number, mailbox, type, entry }: OutboxMessageFields): void {
    this.postHead(destination, number, mailbox, type);
    this.writer.bytes(entry);
  }

  direct(mailbox: string, type: string, entry: Uint8Array): void {
    this.post({ destination: 0, number: DIRECT_NUMBER, mailbox, type, entry });
  }

  /**
   * Begins an outbox message. The caller writes the envelope of its entry to the returned writer, then calls {@link
   * endPost}.
   */
  beginPost(destination: number, number: number, mailbox: string, type: string, head: EntryHead): ByteWriter {
    this.postHead(destination, number, mailbox, type);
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
    this.op(Op.events);
    this.name(order, tag, slot);
    const lengthAt = writer.claim(4);
    writeExtensions(writer, change);
    writer.setU32(lengthAt, writer.length - lengthAt - 4);
  }

  suspend(order: number, tag: number, slot: number, deliveries: number): void {
    this.op(Op.suspend);
    this.name(order, tag, slot);
    this.writer.u16(deliveries);
  }

  resume(order: number, tag: number, slot: number): void {
    this.op(Op.resume);
    this.name(order, tag, slot);
  }

  retain(order: number, tag: number, slot: number, ending: TaskEnding): void {
    this.retainHead(Op.retain, order, tag, slot, ending);
    if (ending.result) this.writer.bytes(ending.result);
  }

  /** Like {@link retain}, without the bytes of the result. The next {@link copy} must be the task's kept result. */
  retainKept(order: number, tag: number, slot: number, ending: TaskEnding): void {
    this.retainHead(Op.retainKept, order, tag, slot, ending);
    this.distanceAt = this.writer.claim(4);
  }

  private retainHead(
    code: number,
    order: number,
    tag: number,
    slot: number,
    { mailbox, id, startedAt, result }: TaskEnding,
  ): void {
    const { writer } = this;
    this.op(code);
    this.name(order, tag, slot);
    writer.text(mailbox);
    writer.text(id);
    writer.f64(startedAt);
    writer.u32(result?.length ?? 0);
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
    this.op(Op.admit);
    this.name(order, tag, slot);
  }

  erased(hash: Uint32Array): void {
    this.op(Op.erased);
    for (const word of hash) this.writer.u32(word);
  }

  private recordOp(code: number, mailbox: string, id: string, sequence: number): void {
    this.op(code);
    this.writer.text(mailbox);
    this.writer.text(id);
    this.writer.u48(sequence);
  }

  /** Appends the operations of another writer. */
  append(other: OwnerRecordWriter): void {
    this.runCode = 0;
    this.writer.bytes(other.writer.written().subarray(HEADER));
  }

  /** Discards everything. */
  reset(): void {
    this.runCode = 0;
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
