import { ByteWriter } from '../../codec/bytes.ts';
import { writeNumberField } from '../../codec/fields.ts';
import { TreeField } from './task-parent.ts';

/** The serialized task with the budget of its ledger, if that has one. In protobuf, the last value of a field wins. */
export function withRaisedBudget(
  task: Uint8Array,
  ledger: { readonly budget?: number | undefined } | undefined,
): Uint8Array {
  if (ledger?.budget === undefined) return task;
  const writer = new ByteWriter(task.length + 16);
  writer.bytes(task);
  writeNumberField(writer, TreeField.budget, ledger.budget);
  return writer.written();
}
