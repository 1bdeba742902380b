import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { TaskInfo } from '../../../src/client/task-query.ts';
import { reasonOf } from '../../../src/client/task-summary.ts';
import { TaskViewSchema } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';

test('a long error is truncated in a task list', () => {
  const deadError = `the model refused: ${'the whole prompt '.repeat(200)}`;
  const why = reasonOf(new TaskInfo(create(TaskViewSchema, { deadReason: 'attempts', deadError })));
  expect(why).toMatch(/^attempts: the model refused: the whole .*…$/);
  expect(why.length).toBeLessThan(250);
});
