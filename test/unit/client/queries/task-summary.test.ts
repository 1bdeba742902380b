import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { TaskInfo } from '../../../../src/client/queries/task-query.ts';
import { reasonOf } from '../../../../src/client/queries/task-summary.ts';
import { TaskViewSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';

test('a long error is truncated in a task list', () => {
  const deadError = `the model refused: ${'the whole prompt '.repeat(200)}`;
  const why = reasonOf(new TaskInfo(create(TaskViewSchema, { deadReason: 'attempts', deadError })));
  expect(why).toMatch(/^attempts: the model refused: the whole .*…$/);
  expect(why.length).toBeLessThan(250);
});

test.each([
  [{ case: 'text', value: 'Sure?' }, 'waiting for input: Sure?'],
  [{ case: 'data', value: new Uint8Array([255, 0]) }, 'waiting for input: 2 bytes'],
  [{ case: 'json', value: '"M\\u00fcller?"' }, 'waiting for input: "Müller?"'],
  [undefined, 'waiting for input'],
] as const)('a task list shows the question %j as "%s"', (value, reason) => {
  const view = create(TaskViewSchema, { question: { content: value && { value } } });
  expect(reasonOf(new TaskInfo(view))).toBe(reason);
});
