import * as sdk from '@a2a-js/sdk';
import { v1MethodToLegacyJsonRpc } from '@a2a-js/sdk/compat/v0_3';
import { A2AService } from '@a2a-js/sdk/server/grpc';
import type { A2aOperation } from '../../../../support/a2a/operations.ts';
import { REQUEST_TYPES, requestsFor } from '../../../../support/a2a/operations.ts';
import type { Call, Status } from '../call.ts';
import { ENDINGS, STATES } from '../life.ts';
import { mark } from '../markers.ts';
import type { Aim, Operation, Options } from '../operation.ts';
import { grpcBytes, http, webhook } from '../transports.ts';
import { answering } from './rows.ts';

type Json = ReturnType<typeof JSON.parse>;
type Request = ReturnType<typeof requestsFor>[A2aOperation];

const VERSION = { 'a2a-version': '1.0' };

const BINDINGS: Readonly<Record<string, (aim: Aim, operation: A2aOperation, request: Request) => Call>> = {
  'A2A JSON-RPC': (aim, operation, { params }) => jsonRpc(aim, operation, params, VERSION),
  'A2A JSON-RPC 0.3': (aim, operation, { legacy }) =>
    jsonRpc(aim, v1MethodToLegacyJsonRpc(operation), legacy, {}),
  'A2A REST': (aim, _operation, { rest, params }) => {
    const [method = '', path] = rest.split(' ');
    const body = method === 'POST' ? params : undefined;
    return http(aim, { method, path: `/a2a/${aim.task.mailbox}/${path}`, body, headers: VERSION });
  },
  'A2A gRPC': (aim, operation, { params }) => {
    const method: Json = Object.values(A2AService).find(({ path }) => path.endsWith(`/${operation}`));
    const type = (REQUEST_TYPES[operation] ?? `${operation}Request`) as 'GetTaskRequest';
    const request = method.requestSerialize(sdk[type].fromJSON({ ...params, tenant: aim.task.mailbox }));
    return grpcBytes(
      { ...aim, headers: { ...aim.headers, ...VERSION } },
      { path: method.path, request },
      (call, bytes) => call.add({ message: bytes.toString('latin1') }),
    );
  },
};

const ENDS = 'result permanent exception';
const own = { follows: 'own', hasCard: true, on: ENDINGS, shows: ENDS } as const;
const live = { follows: 'task', on: ENDINGS, shows: ENDS } as const;

/** The operations of A2A, in each binding. */
export const A2A: readonly Operation[] = [
  {
    protocol: 'A2A REST',
    name: 'card',
    right: 'mailbox',
    shows: 'card',
    call: (aim) => http(aim, { method: 'GET', path: `/a2a/${aim.task.mailbox}/.well-known/agent-card.json` }),
  },
  ...Object.entries(BINDINGS).flatMap(([protocol, send]) => {
    const row = (name: A2aOperation, right: string, options: Options = {}, edit?: Edit): Operation => ({
      // A2A is for requesters. A caller that may only manage the mailbox does not find the task.
      ...{ protocol, name, right, mayRefuse: ['clerk'], ...options },
      call: (aim) => {
        const { url, feeding } = webhook(aim);
        const request: Json = requestsFor({ taskId: aim.task.id, webhook: url })[name];
        edit?.(request, aim);
        const call = send(aim, name, request);
        return options.variant === 'notifications'
          ? feeding(call).endsAt(/"state":"(TASK_STATE_)?(completed|failed)"/i)
          : call;
      },
    });
    return [
      row('SendMessage', 'publish', { changes: 'mailbox' }),
      row('SendMessage', 'publish', { ...own, variant: 'blocking' }, blocking),
      ...answering((right, options) => row('SendMessage', right, options, answer)),
      row('SendStreamingMessage', 'publish', { ...own, shows: `${ENDS} output` }),
      row('GetTask', 'events', { on: STATES, shows: `${ENDS} output question` }),
      ...(protocol.endsWith('0.3') ? [] : [row('ListTasks', 'filtered', { on: STATES }, withArtifacts)]),
      row('CancelTask', 'cancel', { on: ['retrying'], changes: 'task' }),
      row('SubscribeToTask', 'events', {
        ...live,
        on: ['failed', 'dead'],
        shows: 'permanent exception output',
        asks: false,
      }),
      row('CreateTaskPushNotificationConfig', 'events', {
        ...live,
        variant: 'notifications',
        isReady: ({ hasEnded }) => hasEnded,
      }),
      row('CreateTaskPushNotificationConfig', 'events', { on: ['succeeded'] }, withSecret),
      row('GetTaskPushNotificationConfig', 'events', { on: ['succeeded'] }),
      row('ListTaskPushNotificationConfigs', 'events', { on: ['succeeded'] }),
      row('DeleteTaskPushNotificationConfig', 'events', { on: ['succeeded'], fails: true }),
      row('GetExtendedAgentCard', 'credential', { fails: true }),
    ];
  }),
];

type Edit = (request: Json, aim: Aim) => void;

function blocking({ params, legacy }: Json): void {
  [params.configuration, legacy.configuration] = [{}, { blocking: true }];
}

function answer({ params, legacy }: Json, { task }: Aim): void {
  params.message.taskId = legacy.message.taskId = task.id;
}

function withArtifacts(request: Json): void {
  request.params.includeArtifacts = true;
  request.rest += '?includeArtifacts=true';
}

function withSecret({ params, legacy }: Json): void {
  params.token = legacy.pushNotificationConfig.token = mark('secret');
}

function jsonRpc(aim: Aim, method: string, params: unknown, headers: Record<string, string>): Call {
  const errorIn = ({ error }: Json): [Status, string] =>
    error && [error.code === -32001 ? 404 : 'failed', error.message];
  const body = { jsonrpc: '2.0', id: 1, method, params };
  return http(aim, { method: 'POST', path: `/a2a/${aim.task.mailbox}/`, body, headers, errorIn });
}
