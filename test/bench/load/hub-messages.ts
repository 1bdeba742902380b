import { create, toBinary } from '@bufbuild/protobuf';
import { asBuffer } from '../../../src/wire/codec/bytes.ts';
import { Role } from '../../../src/wire/gen/compat/a2a_pb.ts';
import {
  AgentHub,
  Priority,
  PublishMessageRequestSchema,
  SubscribeToMessagesRequestSchema,
} from '../../../src/wire/gen/compat/agenthub_pb.ts';
import { pathOf } from '../../../src/wire/native/service.ts';
import type { BusLoad, BusLoadResult } from './bus.ts';
import { DIGITS } from './bus.ts';
import { inGo } from './go.ts';

const ID_PLACEHOLDER = '#'.repeat(DIGITS);
const RESPONDER = 'responder';
/** The offset of the message id in a delivered event: after a key, a length and `evt_`. */
const DELIVERED = 6;

/** Calls `PublishMessage` from clients in Go, while a subscriber in the same process receives the messages. */
export function goMessageLoad(load: BusLoad): Promise<BusLoadResult> {
  const request = create(PublishMessageRequestSchema, {
    message: {
      messageId: ID_PLACEHOLDER,
      contextId: 'conversation',
      role: Role.USER,
      content: [{ part: { case: 'text', value: 'the quick brown fox jumps over the lazy dog' } }],
      metadata: { task_type: 'summarize', sentences: 3 },
    },
    routing: {
      fromAgentId: 'requester',
      toAgentId: RESPONDER,
      eventType: 'a2a.message',
      priority: Priority.MEDIUM,
    },
  });
  const template = asBuffer(toBinary(PublishMessageRequestSchema, request));
  const subscription = create(SubscribeToMessagesRequestSchema, { agentId: RESPONDER });
  return inGo('calls', {
    address: `127.0.0.1:${load.port}`,
    connections: load.connections,
    callers: load.concurrency,
    warmMs: load.warmMs,
    measureMs: load.measureMs,
    call: pathOf(AgentHub.method.publishMessage),
    request: template,
    place: template.indexOf(ID_PLACEHOLDER),
    digits: DIGITS,
    subscribe: pathOf(AgentHub.method.subscribeToMessages),
    subscription: asBuffer(toBinary(SubscribeToMessagesRequestSchema, subscription)),
    delivered: DELIVERED,
  });
}
