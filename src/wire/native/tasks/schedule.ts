import { Scanner } from '../../codec/scanner.ts';
import { TaskSchema } from '../../gen/agenthub/v1/task_pb.ts';

/** Whether a serialized task has `repeat`. A malformed task does not. */
export function isSchedule(task: Uint8Array): boolean {
  const scanner = new Scanner();
  scanner.open(task, 0, task.length);
  try {
    while (scanner.next()) if (scanner.field === TaskSchema.field.repeat.number) return true;
  } catch {
    // The broker refuses the task, and says why.
  }
  return false;
}
