import type { DeadLetterInfo } from '../../core/shard/state.ts';
import { DEAD_LETTER_REASONS } from '../../core/shard/state.ts';
import { Kind } from '../../core/shard/task-table.ts';
import { ByteReader, ByteWriter } from '../codec/bytes.ts';
import { beginEntry, endEntry, entryBodyStart, entryHead, setEntryHash } from './entry.ts';

/** The state that migrates with a task to another shard, besides its entry. */
export interface MovedTask {
  readonly kind: number;
  readonly flags: number;
  readonly priority: number;
  readonly attempts: number;
  readonly deliveries: number;
  /** Unix milliseconds, like the other times. */
  readonly accepted: number;
  readonly notBefore: number;
  readonly deadline: number;
  /** Only for dead letters. */
  readonly deadLetter: DeadLetterInfo | undefined;
}

/**
 * Encodes a task that moves to another shard, as an entry of the kind `moved` around the task's own entry. `hash` is
 * the hash of its id in the new mailbox.
 *
 * The task's own entry is preceded by `u8 kind | u8 flags | u8 attempts | u16 deliveries | f64 accepted | f64 not
 * before | f64 deadline | u8 dead-letter reason, counted from 1 (0: not a dead letter)`, and for a dead letter `text
 * error | f64 time`.
 */
export function movedEntry(task: MovedTask, hash: Uint32Array, entry: Uint8Array): Buffer {
  const writer = new ByteWriter(entry.length + 128);
  const at = beginEntry(writer, 0, 0, entryHead(Kind.moved, task.priority, hash));
  writer.u8(task.kind);
  writer.u8(task.flags);
  writer.u8(task.attempts);
  writer.u16(task.deliveries);
  writer.f64(task.accepted);
  writer.f64(task.notBefore);
  writer.f64(task.deadline);
  writer.u8(task.deadLetter ? DEAD_LETTER_REASONS.indexOf(task.deadLetter.reason) + 1 : 0);
  if (task.deadLetter) {
    writer.text(task.deadLetter.error);
    writer.f64(task.deadLetter.at);
  }
  const inner = writer.length;
  writer.bytes(entry);
  endEntry(writer, at);
  const whole = writer.take();
  // Copies of a broadcast are an exception: they share its entry, and are identified by its hash and their mailbox.
  if (task.kind === entry[8]) setEntryHash(whole, inner, hash);
  return whole;
}

/** Reads the {@link movedEntry} at `offset` in a record. `start` is where the task's own entry begins. */
export function readMoved(record: Uint8Array, offset: number): { task: MovedTask; start: number } {
  const reader = new ByteReader(record, entryBodyStart(record, offset));
  const kind = reader.u8();
  const flags = reader.u8();
  const attempts = reader.u8();
  const deliveries = reader.u16();
  const accepted = reader.f64();
  const notBefore = reader.f64();
  const deadline = reader.f64();
  const reason = reader.u8();
  const deadLetter =
    reason === 0
      ? undefined
      : { reason: DEAD_LETTER_REASONS[reason - 1]!, error: reader.text(), at: reader.f64() };
  const priority = record[offset + 9]!;
  return {
    task: { kind, flags, priority, attempts, deliveries, accepted, notBefore, deadline, deadLetter },
    start: reader.at,
  };
}
