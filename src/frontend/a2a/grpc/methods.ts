import type { SendMessageResponse } from '@a2a-js/sdk';
import type { A2ARequestHandler, ServerCallContext } from '@a2a-js/sdk/server';
import type { A2AService } from '@a2a-js/sdk/server/grpc';

/** What each method of the gRPC service asks of an agent. */
export const METHODS: { readonly [Name in MethodName]: Method<RequestOf<Name>, ResponseOf<Name>> } = {
  sendMessage: {
    unary: async (agent, ...call): Promise<SendMessageResponse> => {
      const value = await agent.sendMessage(...call);
      return { payload: 'messageId' in value ? { $case: 'message', value } : { $case: 'task', value } };
    },
  },
  sendStreamingMessage: { stream: (agent, ...call) => agent.sendMessageStream(...call) },
  getTask: { unary: (agent, ...call) => agent.getTask(...call) },
  listTasks: { unary: (agent, ...call) => agent.listTasks(...call) },
  cancelTask: { unary: (agent, ...call) => agent.cancelTask(...call) },
  subscribeToTask: { stream: (agent, ...call) => agent.resubscribe(...call) },
  createTaskPushNotificationConfig: {
    unary: (agent, ...call) => agent.createTaskPushNotificationConfig(...call),
  },
  getTaskPushNotificationConfig: { unary: (agent, ...call) => agent.getTaskPushNotificationConfig(...call) },
  listTaskPushNotificationConfigs: {
    unary: (agent, ...call) => agent.listTaskPushNotificationConfigs(...call),
  },
  deleteTaskPushNotificationConfig: {
    unary: (agent, ...call) => agent.deleteTaskPushNotificationConfig(...call).then(() => ({})),
  },
  getExtendedAgentCard: { unary: (agent, ...call) => agent.getAuthenticatedExtendedAgentCard(...call) },
};

/** The name of a method in the SDK's service definition. */
export type MethodName = keyof typeof A2AService;

/** A method with a single response, or with a stream of them. */
export type Method<Request, Response> =
  | { readonly unary: Call<Request, Promise<Response>> }
  | { readonly stream: Call<Request, AsyncIterable<Response>> };

type Call<Request, Result> = (
  agent: A2ARequestHandler,
  request: Request,
  context: ServerCallContext,
) => Result;
type RequestOf<Name extends MethodName> = ReturnType<(typeof A2AService)[Name]['requestDeserialize']>;
type ResponseOf<Name extends MethodName> = ReturnType<(typeof A2AService)[Name]['responseDeserialize']>;
