import { create, toBinary } from '@bufbuild/protobuf';
import type { Api } from '../../api/api.ts';
import type { Client } from '../../api/client.ts';
import type { SubscriptionRequest } from '../../api/sessions/subscriptions.ts';
import { statusOf } from '../../obs/internal-errors.ts';
import { HubError } from '../../std/errors.ts';
import type { GuardedHandler } from '../../transport/grpc/call.ts';
import type { Service } from '../../transport/grpc/server.ts';
import type { Implementation } from '../../transport/grpc/service.ts';
import { streaming, unary } from '../../transport/grpc/service.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';
import { decode } from '../../wire/codec/decode.ts';
import { readProgress, readResult } from '../../wire/eventbus/reports.ts';
import { empty } from '../../wire/eventbus/request.ts';
import { taskContentOf } from '../../wire/eventbus/task-content.ts';
import {
  EventBus,
  PublishResponseSchema,
  SubscribeToTaskResultsRequestSchema,
  SubscribeToTasksRequestSchema,
} from '../../wire/gen/eventbus/eventbus_pb.ts';
import { Ranges } from '../../wire/native/frames/client-frame.ts';
import { serviceDefinition } from '../../wire/native/service.ts';
import { MAX_ID_BYTES } from '../../wire/native/tasks/task-scan.ts';
import { TaskMessageReader } from './task-reader.ts';
import { taskMessageOf, taskProgressOf, taskResultOf } from './translate.ts';

type Method = keyof typeof EventBus.method;

/** The event bus names of native fields. */
const FIELDS: Readonly<Record<string, string>> = {
  'task.id': 'task_id',
  'task.to': 'responder_agent_id',
  'task.type': 'task_type',
  'task.requester': 'requester_agent_id',
};

/** A filter must fit into a message to another broker. */
const MAX_FILTER_ENTRIES = 10_000;

const SUCCESS = publishResponse(true, '');
const TOO_LATE = publishResponse(false, 'the task has ended before; this result was not kept');

/**
 * The service `eventbus.EventBus` of the Go AgentHub. Each stream gets a copy of every message for its agent. Results
 * and progress name their task and executor instead of a lease. All handlers work on serialized messages.
 */
export function eventBusService(api: Api): Service {
  const reader = new TaskMessageReader();
  const implementation: Implementation<typeof EventBus, Method> = {
    publishTask: unary(api, (client, request, { metadata }) => {
      const bytes = reader.read(request);
      const tasks = new Ranges();
      tasks.add(0, bytes.length);
      const content = taskContentOf(request);
      return new Promise((resolve, reject) => {
        client.publish({ bytes, tasks, content, durability: 0, metadata }, ({ refused: [refused] }) =>
          refused ? reject(toEventBusError(refused.error)) : resolve(SUCCESS),
        );
      });
    }),
    publishTaskResult: unary(api, async (client, request) =>
      (await client.settleById(readResult(request))) ? SUCCESS : TOO_LATE,
    ),
    publishTaskProgress: unary(api, (client, request) =>
      client.progressById(readProgress(request)).then(() => SUCCESS),
    ),
    subscribeToTasks: subscription(api, (request) => {
      const { agentId, taskTypes } = decode(SubscribeToTasksRequestSchema, request);
      return {
        kind: 'tasks',
        ...subscriber('agent_id', agentId),
        types: filter('task_types', taskTypes),
        translate: taskMessageOf,
      };
    }),
    subscribeToTaskResults: subscription(api, (request) => ({
      kind: 'results',
      ...readRequester(request),
      translate: taskResultOf,
    })),
    subscribeToTaskProgress: subscription(api, (request) => ({
      kind: 'progress',
      ...readRequester(request),
      translate: taskProgressOf,
    })),
  };
  return { definition: serviceDefinition(EventBus, Object.keys(implementation) as Method[]), implementation };
}

function subscription(
  api: Api,
  read: (request: Buffer) => SubscriptionRequest,
): GuardedHandler<Buffer, Buffer> {
  return streaming<Client, Buffer, Buffer>(api, (client, call) => {
    client.subscribe(read(call.request), {
      peer: call.getPeer(),
      write: (message, written) => call.write(message, written),
      fail: (error) => call.fail(statusOf(error)),
      onClose: (listener) => call.on('close', listener),
    });
    call.start();
  });
}

type Subscriber = Pick<SubscriptionRequest, 'protocol' | 'agent' | 'agentField'>;

function readRequester(request: Buffer): Subscriber & { readonly taskIds: ReadonlySet<string> } {
  const { requesterAgentId, taskIds } = decode(SubscribeToTaskResultsRequestSchema, request);
  return { ...subscriber('requester_agent_id', requesterAgentId), taskIds: filter('task_ids', taskIds) };
}

function subscriber(agentField: string, agent: string): Subscriber {
  if (agent === '') throw empty(agentField);
  return { protocol: 'eventbus', agent, agentField };
}

function filter(field: string, values: readonly string[]): ReadonlySet<string> {
  if (
    values.length <= MAX_FILTER_ENTRIES &&
    values.every((value) => Buffer.byteLength(value) <= MAX_ID_BYTES)
  )
    return new Set(values);
  const message = `${field} must have at most ${MAX_FILTER_ENTRIES} entries of at most ${MAX_ID_BYTES} bytes`;
  throw new HubError('invalid', message, { field });
}

function toEventBusError(error: HubError): HubError {
  const { code, message, field = '', cause } = error;
  const name = FIELDS[field];
  return name === undefined
    ? error
    : new HubError(code, message.replaceAll(field, name), { field: name, cause });
}

function publishResponse(success: boolean, error: string): Buffer {
  return asBuffer(toBinary(PublishResponseSchema, create(PublishResponseSchema, { success, error })));
}
