import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { asBuffer } from '../../../src/wire/codec/bytes.ts';
import {
  EventBus,
  PublishTaskRequestSchema,
  SubscribeToTasksRequestSchema,
  TaskMessageSchema,
} from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { pathOf } from '../../../src/wire/native/service.ts';
import { inGo } from './go.ts';
import type { LoadResult, Span } from './meter.ts';

/** The length of a task id, which is a zero-padded number. */
const DIGITS = 12;
/** The offset of the id in a delivered task. */
const DELIVERED = 2;
const ID_PLACEHOLDER = '#'.repeat(DIGITS);
const RESPONDER = 'responder';

/** The number of callers, and of the connections that they share. */
export const CALLERS = 256;
export const CONNECTIONS = 4;

/**
 * Makes unary publishes on the event bus from clients in Go, while a subscriber in the same process receives the tasks.
 *
 * @throws Error if an accepted task was not delivered.
 */
export async function busLoad(port: number, span: Span): Promise<LoadResult> {
  const { template, place } = requestTemplate();
  const subscription = create(SubscribeToTasksRequestSchema, { agentId: RESPONDER });
  const { lost, ...done } = await inGo<LoadResult & { readonly lost: number }>('calls', {
    ...span,
    address: `127.0.0.1:${port}`,
    connections: CONNECTIONS,
    callers: CALLERS,
    call: pathOf(EventBus.method.publishTask),
    request: template,
    place,
    digits: DIGITS,
    subscribe: pathOf(EventBus.method.subscribeToTasks),
    subscription: asBuffer(toBinary(SubscribeToTasksRequestSchema, subscription)),
    delivered: DELIVERED,
  });
  if (lost > 0) throw new Error(`${lost} accepted tasks were not delivered`);
  return done;
}

/** A typical event bus request, and the offset of its task id. */
function requestTemplate(): { readonly template: Buffer; readonly place: number } {
  const task = create(TaskMessageSchema, {
    taskId: ID_PLACEHOLDER,
    taskType: 'summarize',
    requesterAgentId: 'requester',
    responderAgentId: RESPONDER,
    parameters: { text: 'the quick brown fox jumps over the lazy dog', sentences: 3 },
    createdAt: { seconds: 1_800_000_000n, nanos: 0 },
  });
  const bytes = toBinary(PublishTaskRequestSchema, create(PublishTaskRequestSchema, { task }));
  if (fromBinary(PublishTaskRequestSchema, bytes).task?.taskId !== ID_PLACEHOLDER)
    throw new Error('the request template does not decode to its task id');
  const template = asBuffer(bytes);
  return { template, place: template.indexOf(ID_PLACEHOLDER) };
}
