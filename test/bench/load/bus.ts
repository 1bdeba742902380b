import type { DescMethod } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import { asBuffer } from '../../../src/wire/codec/bytes.ts';
import { Role } from '../../../src/wire/gen/compat/a2a_pb.ts';
import { AgentHub } from '../../../src/wire/gen/compat/agenthub_pb.ts';
import { EventBus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { pathOf } from '../../../src/wire/native/service.ts';
import { inGo } from './go.ts';
import type { LoadResult, Span } from './meter.ts';

/** The length of an id, which is a zero-padded number. */
const DIGITS = 12;
const ID_PLACEHOLDER = '#'.repeat(DIGITS);
const RESPONDER = 'responder';
const TEXT = 'the quick brown fox jumps over the lazy dog';

/** The number of callers, and of the connections that they share. */
export const CALLERS = 256;
export const CONNECTIONS = 4;

/** The unary calls of the Go AgentHub, each with a typical request. `delivered` is the offset of the id in a delivery. */
const CALLS = {
  PublishTask: {
    publish: EventBus.method.publishTask,
    subscribe: EventBus.method.subscribeToTasks,
    delivered: 2,
    fields: {
      task: {
        taskId: ID_PLACEHOLDER,
        taskType: 'summarize',
        requesterAgentId: 'requester',
        responderAgentId: RESPONDER,
        parameters: { text: TEXT, sentences: 3 },
        createdAt: { seconds: 1_800_000_000n, nanos: 0 },
      },
    },
  },
  PublishMessage: {
    publish: AgentHub.method.publishMessage,
    subscribe: AgentHub.method.subscribeToMessages,
    delivered: 2 + 'evt_'.length,
    fields: {
      message: {
        messageId: ID_PLACEHOLDER,
        contextId: 'conversation',
        role: Role.USER,
        content: [{ part: { case: 'text', value: TEXT } }],
        metadata: { task_type: 'summarize' },
      },
      routing: { fromAgentId: 'requester', toAgentId: RESPONDER, eventType: 'message' },
    },
  },
};

export type UnaryCall = keyof typeof CALLS;

const requestOf = ({ input }: DescMethod, fields: object): Buffer =>
  asBuffer(toBinary(input, create(input, fields)));

/**
 * Makes unary publishes from clients in Go, while a subscriber in the same process receives the tasks.
 *
 * @throws Error if an accepted task was not delivered.
 */
export async function busLoad(
  port: number,
  span: Span,
  call: UnaryCall = 'PublishTask',
): Promise<LoadResult> {
  const { publish, subscribe, delivered, fields } = CALLS[call];
  const request = requestOf(publish, fields);
  const { lost, ...done } = await inGo<LoadResult & { readonly lost: number }>('calls', {
    ...span,
    address: `127.0.0.1:${port}`,
    connections: CONNECTIONS,
    callers: CALLERS,
    call: pathOf(publish),
    request,
    place: request.indexOf(ID_PLACEHOLDER),
    digits: DIGITS,
    subscribe: pathOf(subscribe),
    subscription: requestOf(subscribe, { agentId: RESPONDER }),
    delivered,
  });
  if (lost > 0) throw new Error(`${lost} accepted tasks were not delivered`);
  return done;
}
