import { isDeepStrictEqual } from 'node:util';
import { asBuffer, ByteWriter, textOf } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import { TaskSchema } from '../../gen/agenthub/v1/task_pb.ts';
import { TaskField, withId } from './task-scan.ts';
import { TRACEPARENT, TRACESTATE } from './trace-context.ts';

/** The maximum number of schedules in a batch. Computing the first due time of each can take a millisecond. */
export const MAX_BATCH_SCHEDULES = 100;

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

/** The task for one run of a schedule: a copy with the given id, and without `repeat`. */
export function runOf(schedule: Uint8Array, id: string): Buffer {
  return withId(...whole(without(schedule, [TaskField.id, TaskField.repeat])), id);
}

/** Whether two schedules are equal, ignoring their trace context and the order of their fields and headers. */
export function isSameSchedule(one: Uint8Array, other: Uint8Array): boolean {
  return isDeepStrictEqual(contentOf(one), contentOf(other));
}

/** The encoded values of a task's fields by number, and its headers by name, without its trace context. */
function contentOf(task: Uint8Array): Map<number | string, string> {
  const content = new Map<number | string, string>();
  const [scanner, entry] = [new Scanner(), new Scanner()];
  scanner.open(task, 0, task.length);
  for (let from = 0; scanner.next(); from = scanner.at) {
    const { field } = scanner;
    if (field !== TaskField.headers) {
      content.set(field, (content.get(field) ?? '') + asBuffer(task).toString('latin1', from, scanner.at));
      continue;
    }
    let [name, value] = ['', ''];
    entry.open(task, scanner.start, scanner.stop);
    while (entry.next()) {
      if (entry.field === 1) name = textOf(task, entry.start, entry.stop);
      else if (entry.field === 2) value = textOf(task, entry.start, entry.stop);
    }
    if (name !== TRACEPARENT && name !== TRACESTATE) content.set(name, value);
  }
  return content;
}

/** The task without the given fields, and without its trace context. */
function without(task: Uint8Array, fields: readonly number[]): Buffer {
  const scanner = new Scanner();
  const writer = new ByteWriter(task.length);
  scanner.open(task, 0, task.length);
  for (let from = 0; scanner.next(); from = scanner.at) {
    const { field, start, stop } = scanner;
    // The name of a header comes first, after its tag and length.
    const nameEnd = Math.min(stop, start + 2 + task[start + 1]!);
    const header = field === TaskField.headers ? textOf(task, start + 2, nameEnd) : '';
    const isLeftOut = header === TRACEPARENT || header === TRACESTATE || fields.includes(field);
    if (!isLeftOut) writer.bytes(task, from, scanner.at);
  }
  return writer.take();
}

function whole(bytes: Uint8Array): [Uint8Array, number, number] {
  return [bytes, 0, bytes.length];
}
