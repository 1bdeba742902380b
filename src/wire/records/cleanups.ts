import type { Cleanup } from '../../core/shard/cleanups.ts';
import type { ByteWriter } from '../codec/bytes.ts';
import { ByteReader } from '../codec/bytes.ts';

/** Writes each cleanup as `text mailbox | text id | u8 published | u8 count | outcomes | u32 length | task`. */
export function writeCleanups(writer: ByteWriter, cleanups: readonly Cleanup[]): void {
  for (const { mailbox, id, isPublished, outcomes, task } of cleanups) {
    writer.text(mailbox);
    writer.text(id);
    writer.u8(isPublished ? 1 : 0);
    writer.u8(outcomes.length);
    for (const outcome of outcomes) writer.u8(outcome);
    writer.u32(task.length);
    writer.bytes(task);
  }
}

/** Reads what {@link writeCleanups} has written. @throws RangeError if the bytes are truncated. */
export function readCleanups(bytes: Uint8Array): Cleanup[] {
  const reader = new ByteReader(bytes);
  const cleanups: Cleanup[] = [];
  while (!reader.done) {
    cleanups.push({
      mailbox: reader.text(),
      id: reader.text(),
      isPublished: reader.u8() === 1,
      outcomes: [...reader.take(reader.u8())],
      // A view would keep the whole log record in memory.
      task: new Uint8Array(reader.take(reader.u32())),
    });
  }
  return cleanups;
}
