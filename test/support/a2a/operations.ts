import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import * as sdk from '@a2a-js/sdk';
import { v1MethodToLegacyJsonRpc } from '@a2a-js/sdk/compat/v0_3';
import { A2AService } from '@a2a-js/sdk/server/grpc';
import { Metadata, status } from '@grpc/grpc-js';
import type { TestBroker } from '../brokers/broker.ts';
import { follow, HttpClient, replyOf } from '../clients/http-api.ts';

/**
 * Calls an operation over every binding that has it, without waiting for any task.
 *
 * @returns by binding: 401, 403, 429, 404 for a task that was not found, or `ok` for a success or any other A2A error.
 * @throws if a request is malformed, or the broker fails.
 */
export async function callEachBinding(
  broker: TestBroker,
  operation: A2aOperation,
  subject: A2aSubject,
  headers: Record<string, string>,
): Promise<Record<string, string>> {
  const { rest, params, legacy } = requestsFor(subject)[operation];
  const [method, path] = rest.split(' ');
  const current = { ...headers, 'a2a-version': '1.0' };
  const overHttp = (below: string, options: object): Promise<string> =>
    httpOutcome(broker, `/a2a/${subject.mailbox}/${below}`, options);
  const overJsonRpc = (name: string, values: object, sent: object): Promise<string> =>
    overHttp('', {
      method: 'POST',
      headers: sent,
      body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: name, params: values }),
    });
  return {
    JSONRPC: await overJsonRpc(operation, params, current),
    ...(legacy && { 'JSONRPC 0.3': await overJsonRpc(v1MethodToLegacyJsonRpc(operation), legacy, headers) }),
    REST: await overHttp(path!, {
      method,
      headers: current,
      ...(method === 'POST' && { body: JSON.stringify(params) }),
    }),
    GRPC: await grpcOutcome(broker, operation, { ...params, tenant: subject.mailbox }, current),
  };
}

/** What the operations act on. */
export interface A2aSubject {
  readonly mailbox: string;
  /** A task that has ended. */
  readonly taskId: string;
  /** The URL of a receiver of push notifications. */
  readonly webhook: string;
}

/** The name of an operation in A2A 1.0. */
export type A2aOperation = keyof ReturnType<typeof requestsFor>;

/** All operations. */
export const A2A_OPERATIONS = Object.keys(
  requestsFor({ mailbox: '', taskId: '', webhook: '' }),
) as A2aOperation[];

/** The requests of each operation: the route of REST, and the parameters in 1.0 and in 0.3. */
export function requestsFor({ taskId, webhook: url }: A2aSubject) {
  const send = {
    params: {
      message: { messageId: 'm', role: 'ROLE_USER', parts: [{ text: 'hi' }] },
      configuration: { returnImmediately: true },
    },
    legacy: {
      message: { messageId: 'm', role: 'user', parts: [{ kind: 'text', text: 'hi' }] },
      configuration: { blocking: false },
    },
  };
  const task = { params: { id: taskId }, legacy: { id: taskId } };
  const config = { params: { taskId, id: 'c' }, legacy: { id: taskId, pushNotificationConfigId: 'c' } };
  const configs = `tasks/${taskId}/pushNotificationConfigs`;
  return {
    SendMessage: { rest: 'POST message:send', ...send },
    SendStreamingMessage: { rest: 'POST message:stream', ...send },
    ListTasks: { rest: 'GET tasks', params: {}, legacy: undefined },
    GetTask: { rest: `GET tasks/${taskId}`, ...task },
    CancelTask: { rest: `POST tasks/${taskId}:cancel`, ...task },
    SubscribeToTask: { rest: `GET tasks/${taskId}:subscribe`, ...task },
    CreateTaskPushNotificationConfig: {
      rest: `POST ${configs}`,
      params: { taskId, id: 'c', url },
      legacy: { taskId, pushNotificationConfig: { id: 'c', url } },
    },
    GetTaskPushNotificationConfig: { rest: `GET ${configs}/c`, ...config },
    ListTaskPushNotificationConfigs: { rest: `GET ${configs}`, params: { taskId }, legacy: { id: taskId } },
    DeleteTaskPushNotificationConfig: { rest: `DELETE ${configs}/c`, ...config },
    GetExtendedAgentCard: { rest: 'GET extendedAgentCard', params: {}, legacy: {} },
  };
}

async function httpOutcome(broker: TestBroker, path: string, options: object): Promise<string> {
  const response = await new HttpClient(broker.embedded.httpPort).open(path, options);
  const code = response.statusCode!;
  const isStream = response.headers['content-type'] === 'text/event-stream';
  const text = isStream ? await firstEventOf(response) : (await replyOf(response)).text;
  const { error } = JSON.parse(text);
  if ([401, 403, 404, 429].includes(code)) return String(code);
  if (error?.code === -32001) return '404';
  if (error === undefined || error.code === -32004 || error.status === 'FAILED_PRECONDITION') return 'ok';
  throw new Error(text);
}

async function firstEventOf(response: IncomingMessage): Promise<string> {
  const stream = follow(response);
  const data = (): string | undefined => /^data: (.*)\n/m.exec(stream.text)?.[1];
  while (data() === undefined) await once(response, 'data');
  response.destroy();
  return data()!;
}

const GRPC_OUTCOMES = new Map([
  [status.UNAUTHENTICATED, '401'],
  [status.PERMISSION_DENIED, '403'],
  [status.NOT_FOUND, '404'],
  [status.RESOURCE_EXHAUSTED, '429'],
  [status.FAILED_PRECONDITION, 'ok'],
]);

function grpcOutcome(
  broker: TestBroker,
  operation: string,
  params: object,
  headers: Record<string, string>,
): Promise<string> {
  const method = Object.values(A2AService).find(({ path }) => path.endsWith(`/${operation}`))!;
  const type = REQUEST_TYPES[operation] ?? `${operation}Request`;
  const request = sdk[type as 'GetTaskRequest'].fromJSON(params);
  const encode = method.requestSerialize as (value: object) => Buffer;
  const call = broker.client.makeServerStreamRequest(
    method.path,
    encode,
    () => ({}),
    request,
    Metadata.fromHttp2Headers(headers),
  );
  return new Promise<string>((resolve, reject) => {
    call.on('data', () => {
      resolve('ok');
      if (method.responseStream) call.cancel();
    });
    call.on('error', (error: Error & { code: status }) => {
      const outcome = GRPC_OUTCOMES.get(error.code);
      if (outcome === undefined) reject(error);
      else resolve(outcome);
    });
  });
}

/** The types of requests that are not named after their operation. */
export const REQUEST_TYPES: Readonly<Record<string, string>> = {
  SendStreamingMessage: 'SendMessageRequest',
  CreateTaskPushNotificationConfig: 'TaskPushNotificationConfig',
};
