import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { explainTask } from '../../../src/cli/commands/task-why.ts';
import { TaskInfo } from '../../../src/client/task-query.ts';
import { TaskViewSchema, TaskWaitSchema, WaitCause } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';

test.each([
  [99_999, '99,999'],
  [100_000, '100,000 or more'],
])('%p tasks ahead are shown as %s, because the broker caps the count', (ahead, expected) => {
  const info = new TaskInfo(create(TaskViewSchema, { mailbox: 'planner' }));
  const wait = create(TaskWaitSchema, { cause: WaitCause.TURN, mailbox: 'planner', ahead });
  expect(explainTask(info, wait, 0)).toContain(`tasks ahead of it: ${expected}`);
});
