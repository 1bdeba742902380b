import { create, toBinary } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { TaskSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { isSameSchedule } from '../../../../../src/wire/native/tasks/schedule.ts';

/** A task whose fields are encoded in the order of its parts. */
function encoded(...parts: MessageInitShape<typeof TaskSchema>[]): Buffer {
  return Buffer.concat(parts.map((part) => toBinary(TaskSchema, create(TaskSchema, part))));
}

const NAME = { id: 'report', to: 'clerk', repeat: { cron: '0 6 * * *' } };
const SCHEDULE = encoded(NAME, { headers: { a: '1', b: '2' } }, { cost: 3 });

test('a schedule is the same in any order of its headers and fields, and in any trace', () => {
  const other = encoded({ cost: 3 }, { headers: { b: '2', traceparent: 'x', a: '1' } }, NAME);
  expect(isSameSchedule(SCHEDULE, other)).toBe(true);
});

test.each([
  [{ headers: { a: '2', b: '1' }, cost: 3 }],
  [{ headers: { a: '1' }, cost: 3 }],
  [{ headers: { a: '1', b: '2' }, cost: 4 }],
])('a schedule with %j is another one', (fields) => {
  expect(isSameSchedule(SCHEDULE, encoded(NAME, fields))).toBe(false);
});
