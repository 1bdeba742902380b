import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import type { Api } from '../../api/api.ts';
import type { Client } from '../../api/client.ts';
import type { Clock, Random } from '../../std/clock.ts';
import type { GuardedHandler } from '../../transport/grpc/call.ts';
import type { Service } from '../../transport/grpc/server.ts';
import type { Implementation } from '../../transport/grpc/service.ts';
import { streaming, unary } from '../../transport/grpc/service.ts';
import { decode } from '../../wire/codec/decode.ts';
import { MessageValidator } from '../../wire/codec/validator.ts';
import { empty, invalid } from '../../wire/eventbus/request.ts';
import * as pb from '../../wire/gen/compat/agenthub_pb.ts';
import { serviceDefinition } from '../../wire/native/service.ts';
import { cancelTask } from './tasks/cancel-task.ts';
import { brokerCard, registerAgent } from './cards.ts';
import type { CallContext } from './context.ts';
import { EventStream } from './streams/event-stream.ts';
import { checkAddress } from './names.ts';
import { publishMessage } from './publishing/publish-message.ts';
import { publishUpdate } from './publishing/publish-update.ts';
import { subscribeToAgentEvents, subscribeToMessages } from './streams/subscriptions.ts';
import { listTasks } from './tasks/task-list.ts';
import { findTask } from './tasks/task-reader.ts';
import { TaskStream } from './streams/task-stream.ts';

/** The methods whose events and responses are written as bytes. */
const RAW = [
  'publishMessage',
  'publishTaskUpdate',
  'publishTaskArtifact',
  'subscribeToMessages',
  'subscribeToTasks',
  'subscribeToAgentEvents',
] as const;

/** The dependencies of {@link agentHubService}. */
export interface AgentHubOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** The version of the broker, for its card. */
  readonly version: string;
}

/** The service `agenthub.AgentHub` of the current Go AgentHub; docs/reference/agenthub-service.md describes the mapping. */
export function agentHubService(api: Api, { clock, random, version }: AgentHubOptions): Service {
  const call = <Request, Response>(
    handle: (context: CallContext, request: Request) => Promise<Response>,
  ): GuardedHandler<Request, Response> =>
    unary<Client, Request, Response>(api, (client, request, { metadata }) =>
      handle({ client, clock, random, metadata }, request),
    );
  const subscription = <Desc extends DescMessage>(
    schema: Desc,
    open: (context: CallContext, stream: EventStream, request: MessageShape<Desc>) => Promise<void>,
  ): GuardedHandler<Buffer, Buffer> => {
    const read = readerOf(schema);
    return streaming<Client, Buffer, Buffer>(api, (client, serverCall) => {
      const request = read(serverCall.request);
      const { agentId } = request as { agentId?: string };
      if (!agentId) throw empty('agent_id');
      checkAddress(agentId, 'agent_id');
      const stream = new EventStream(serverCall);
      Promise.resolve()
        .then(() => open({ client, clock, random, metadata: serverCall.metadata }, stream, request))
        .then(
          () => serverCall.start(),
          (error: unknown) => stream.fail(error),
        );
    });
  };
  const readUpdate = readerOf(pb.PublishTaskUpdateRequestSchema);
  const readArtifact = readerOf(pb.PublishTaskArtifactRequestSchema);
  const implementation: Implementation<typeof pb.AgentHub, (typeof RAW)[number]> = {
    publishMessage: call(publishMessage),
    publishTaskUpdate: call((context, request) => {
      const { update, routing } = readUpdate(request);
      if (!update) throw invalid('update cannot be nil', 'update');
      return publishUpdate(context, { case: 'statusUpdate', value: update }, routing);
    }),
    publishTaskArtifact: call((context, request) => {
      const { artifact, routing } = readArtifact(request);
      if (!artifact) throw invalid('artifact cannot be nil', 'artifact');
      return publishUpdate(context, { case: 'artifactUpdate', value: artifact }, routing);
    }),
    subscribeToMessages: subscription(pb.SubscribeToMessagesRequestSchema, subscribeToMessages),
    subscribeToTasks: subscription(pb.SubscribeToTasksRequestSchema, (context, stream, request) =>
      new TaskStream(context, stream, request).open(),
    ),
    subscribeToAgentEvents: subscription(pb.SubscribeToAgentEventsRequestSchema, subscribeToAgentEvents),
    getTask: call(async ({ client }, { taskId, historyLength }) => {
      const { task } = await findTask(client, taskId);
      return historyLength > 0 ? { ...task, history: task.history.slice(-historyLength) } : task;
    }),
    cancelTask: call(cancelTask),
    listTasks: call(({ client }, request) => listTasks(client, request)),
    getAgentCard: call(() => Promise.resolve(brokerCard(version))),
    registerAgent: call(registerAgent),
  };
  return { definition: serviceDefinition(pb.AgentHub, RAW), implementation };
}

function readerOf<Desc extends DescMessage>(schema: Desc): (bytes: Buffer) => MessageShape<Desc> {
  const validator = new MessageValidator(schema);
  return (bytes) => {
    validator.check(bytes, 0, bytes.length);
    return decode(schema, bytes);
  };
}
