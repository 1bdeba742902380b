import { Scanner } from '../../codec/scanner.ts';
import { TaskField } from './task-scan.ts';

/** Whether a serialized task has `no_reply`. Its flags can't tell that from a missing requester. */
export function hasNoReply(task: Uint8Array): boolean {
  let noReply = false;
  const scanner = new Scanner();
  scanner.open(task, 0, task.length);
  while (scanner.next()) if (scanner.field === TaskField.noReply) noReply = scanner.value !== 0;
  return noReply;
}
