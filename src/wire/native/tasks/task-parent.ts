import { create, mergeFromBinary, toBinary } from '@bufbuild/protobuf';
import { invalid, messageOf } from '../../../std/errors.ts';
import type { ByteWriter } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import type { TaskParent } from '../../gen/agenthub/v1/task_pb.ts';
import { TaskParentSchema } from '../../gen/agenthub/v1/task_pb.ts';

/** The numbers of the fields of `agenthub.v1.Task` that concern its tree. */
export const TreeField = { parent: 29, budget: 30 } as const;

const scanner = new Scanner();

/**
 * Reads the parent of the serialized task in `bytes[start, end)`, if it has one.
 *
 * @throws HubError `invalid` if the task is malformed.
 */
export function readTaskParent(bytes: Uint8Array, start: number, end: number): TaskParent | undefined {
  let parent: TaskParent | undefined;
  scanner.open(bytes, start, end);
  while (scanner.next()) {
    if (scanner.field !== TreeField.parent) continue;
    scanner.expectBytes('task.parent');
    parent ??= create(TaskParentSchema);
    try {
      mergeFromBinary(TaskParentSchema, parent, bytes.subarray(scanner.start, scanner.stop));
    } catch (error) {
      throw invalid('task.parent', `is malformed: ${messageOf(error)}`);
    }
  }
  scanner.close();
  return parent;
}

/** Appends the root of a sub-task to its kept result, where {@link readTaskParent} finds it. */
export function writeRootOf(writer: ByteWriter, { rootMailbox, rootId }: TaskParent): void {
  const root = toBinary(TaskParentSchema, create(TaskParentSchema, { rootMailbox, rootId }));
  writer.varint((TreeField.parent << 3) | 2);
  writer.varint(root.length);
  writer.bytes(root);
}

/** Like {@link readTaskParent}, for a task that has not been validated. A malformed task has no parent. */
export function hasParent(bytes: Uint8Array, start: number, end: number): boolean {
  try {
    return readTaskParent(bytes, start, end) !== undefined;
  } catch {
    return false;
  }
}
