import type { LedgerChange } from '../../../core/shard/tree-ledger.ts';
import { ByteWriter } from '../../codec/bytes.ts';
import { writeNumberField } from '../../codec/fields.ts';
import { Scanner } from '../../codec/scanner.ts';
import { EMPTY_PARENT, TreeField, writeParent } from './task-parent.ts';
import { TaskField } from './task-scan.ts';

/**
 * The serialized task with what replays have changed according to its ledger: its budget, and that it is detached. In protobuf,
 * the last value of a field wins, and the occurrences of a message are merged.
 */
export function asReplayed(
  task: Uint8Array,
  ledger: Pick<LedgerChange, 'budget' | 'formerRoots'> | undefined,
): Uint8Array {
  if (!ledger || (ledger.budget === undefined && !ledger.formerRoots)) return task;
  const writer = new ByteWriter(task.length + 32);
  writer.bytes(task);
  writeNumberField(writer, TreeField.budget, ledger.budget);
  if (ledger.formerRoots) {
    writeParent(writer, { ...EMPTY_PARENT, detached: true });
    writer.varint(TaskField.noReplay << 3);
    writer.varint(0);
  }
  return writer.written();
}

/** Whether the publisher of a stored, attached sub-task has set `no_replay`. The broker appends that field to each of them. */
export function hasOwnNoReplay(subtask: Uint8Array): boolean {
  const scanner = new Scanner();
  let count = 0;
  scanner.open(subtask, 0, subtask.length);
  while (scanner.next()) if (scanner.field === TaskField.noReplay && scanner.value !== 0) count++;
  return count > 1;
}
