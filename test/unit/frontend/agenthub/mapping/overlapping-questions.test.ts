import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { foldTask } from '../../../../../src/frontend/agenthub/mapping/task-fold.ts';
import {
  TaskState as NativeState,
  TaskViewSchema,
} from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StreamEventSchema } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { MessageSchema, TaskState } from '../../../../../src/wire/gen/compat/a2a_pb.ts';
import { textContent } from '../../../../support/clients/event-text.ts';

const FIRST = { content: textContent('First?'), openedNumber: 2 };
const SECOND = { content: textContent('Second?'), openedNumber: 3 };

test.each([
  ['has replaced another one', NativeState.SUSPENDED, [FIRST, SECOND]],
  ['a running task asks', NativeState.RUNNING, []],
])('the status shows a question that %s, because the next message answers it', (_name, state, shown) => {
  const events = shown.map((value) => create(StreamEventSchema, { event: { case: 'question', value } }));
  const view = create(TaskViewSchema, { state, question: SECOND, questionNumber: 3 });
  expect(foldTask(create(MessageSchema), view, events).status).toMatchObject({
    state: TaskState.INPUT_REQUIRED,
    update: { content: [{ part: { value: 'Second?' } }] },
  });
});
