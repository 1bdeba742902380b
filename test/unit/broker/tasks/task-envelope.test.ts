import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { message, scoped } from '../../../../src/broker/rpc/method.ts';
import { Presence, protobufEnvelope } from '../../../../src/broker/tasks/task-envelope.ts';
import type { GetTaskRequest, GetTaskResponse } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import {
  GetTaskRequestSchema,
  GetTaskResponseSchema,
} from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';

const envelope = protobufEnvelope<GetTaskRequest, GetTaskResponse>(({ task }) =>
  task ? Presence.here : Presence.unknown,
);
const current = {
  request: envelope.request(message(GetTaskRequestSchema)),
  response: envelope.response(message(GetTaskResponseSchema)),
};
/** The codecs of the messages alone. */
const plain = { request: scoped(message(GetTaskRequestSchema)), response: message(GetTaskResponseSchema) };

test.each([true, false])(
  'a request is a protobuf message, with or without the hint (rules: %s)',
  (hasRules) => {
    const argument = create(GetTaskRequestSchema, { mailbox: 'type:ocr~1', taskId: 'a', explain: true });
    const request = { mailbox: 'type:ocr~1', partition: 'type:ocr~1', id: 'a', namespace: 'acme', argument };
    const bytes = Buffer.from(current.request.write({ ...request, hasRules }));
    expect(plain.request.read(bytes)).toMatchObject({ namespace: 'acme', request: argument });
    expect(current.request.read(bytes)).toMatchObject({ ...request, hasRules });
    const bare = Buffer.from(plain.request.write({ namespace: 'acme', request: argument }));
    expect(current.request.read(bare)).toEqual({ ...request, hasRules: false });
  },
);

test('a moving task has no view, and the hint never reaches a client', () => {
  const moving = Buffer.from(current.response.write({ presence: Presence.moving, hasRules: true }));
  expect(plain.response.read(moving).task).toBeUndefined();
  const { presence, value } = current.response.read(moving);
  expect([presence, plain.response.write(value!).length]).toEqual([Presence.moving, 0]);
  const bare = plain.response.write(create(GetTaskResponseSchema, { task: { id: 'a' } }));
  expect(current.response.read(Buffer.from(bare))).toMatchObject({
    presence: Presence.here,
    hasRules: false,
  });
});
