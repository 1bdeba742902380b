import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { readMessage } from '../../../../../src/frontend/agenthub/mapping/message-reader.ts';
import { PublishMessageRequestSchema } from '../../../../../src/wire/gen/compat/agenthub_pb.ts';
import { SeededRandom } from '../../../../support/random.ts';

test('readMessage agrees with the protobuf decoder, also on requests that repeat their fields', () => {
  const random = new SeededRandom(1);
  const pick = <T>(...values: T[]): T => values[random.uint32() % values.length]!;
  const word = () => pick('', 'a', 'é', 'x'.repeat(200));
  const piece = (metadata) =>
    toBinary(
      PublishMessageRequestSchema,
      create(PublishMessageRequestSchema, {
        message: { messageId: `m${word()}`, taskId: word(), contextId: word(), metadata },
        routing: { fromAgentId: word(), toAgentId: word(), eventType: word(), priority: pick(0, 1, 4) },
      }),
    );
  for (let round = 0; round < 300; round++) {
    const metadata = { [pick('task_type', 'other')]: pick(word(), 1, { task_type: 'inner' }), last: 'z' };
    const bytes = Buffer.concat([piece(metadata), ...pick([], [piece(undefined)])]);
    const { message, routing } = fromBinary(PublishMessageRequestSchema, bytes);
    const type = message.metadata?.task_type;
    expect(readMessage(bytes)).toMatchObject({
      messageId: message.messageId,
      taskId: message.taskId,
      contextId: message.contextId,
      taskType: typeof type === 'string' ? type : '',
      from: routing.fromAgentId,
      to: routing.toAgentId,
      eventType: routing.eventType,
      priority: routing.priority,
    });
  }
});
