import { ENTRY_FLAGS, Kind } from '../../core/shard/task-table.ts';
import { ByteReader, ByteWriter } from '../codec/bytes.ts';
import {
  beginEntry,
  endEntry,
  entryBodyStart,
  entryFlags,
  entryHead,
  entryPriority,
  setEntryHash,
} from './entry.ts';
import type { TaskSnapshot } from './task-snapshot.ts';
import { readSnapshotTail, writeSnapshotTail } from './task-snapshot.ts';

/** The state that migrates with a task to another shard, besides its entry. */
export interface MovedTask extends TaskSnapshot {
  readonly kind: number;
  readonly priority: number;
}

/**
 * Encodes a task that moves to another shard, as an entry of the kind `moved` around the task's own entry. `hash` is
 * the hash of its id in the new mailbox.
 *
 * The task's own entry is preceded by `u8 kind | u8 flags | u8 attempts | u16 deliveries | f64 accepted | f64 not
 * before | f64 deadline`, and the tail of its snapshot, see `writeSnapshotTail`.
 */
export function movedEntry(task: MovedTask, hash: Uint32Array, entry: Uint8Array): Buffer {
  const writer = new ByteWriter(entry.length + 128);
  const at = beginEntry(writer, 0, 0, {
    ...entryHead(Kind.moved, task.priority, hash),
    flags: task.flags & ENTRY_FLAGS,
  });
  writer.u8(task.kind);
  writer.u8(task.flags);
  writer.u8(task.attempts);
  writer.u16(task.deliveries);
  writer.f64(task.accepted);
  writer.f64(task.notBefore);
  writer.f64(task.deadline);
  writeSnapshotTail(writer, task);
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
  const flags = reader.u8() | (entryFlags(record, offset) & ENTRY_FLAGS);
  const attempts = reader.u8();
  const deliveries = reader.u16();
  const accepted = reader.f64();
  const notBefore = reader.f64();
  const deadline = reader.f64();
  const tail = readSnapshotTail(reader);
  const priority = entryPriority(record, offset);
  return {
    task: { kind, flags, priority, attempts, deliveries, accepted, notBefore, deadline, ...tail },
    start: reader.at,
  };
}
