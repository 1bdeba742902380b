import { ERROR_INFO_TYPE, restStatusFor, toRestErrorBody } from '@a2a-js/sdk/errors';
import type { A2ARequestHandler } from '@a2a-js/sdk/server';
import { status as grpcStatus } from '@grpc/grpc-js';
import { ERRORS, HubError, invalid } from '../../../std/errors.ts';
import type { Exchange } from '../../../transport/http/api/exchange.ts';
import { statusOf } from '../../../transport/http/api/problem.ts';
import type { Failure } from '../binding/errors.ts';
import { errorInfoOf } from '../binding/errors.ts';
import { versionOf } from '../binding/version.ts';
import { A2A_MEDIA_TYPE } from '../../../wire/a2a/media-type.ts';
import type { Binding, ErrorResponse } from './binding.ts';
import { methodNotAllowed } from './binding.ts';
import type { Outcome } from './invoke.ts';
import { invoke } from './invoke.ts';
import { isObject, JSON_MEDIA_TYPE, JsonBody } from './json-body.ts';
import type { PARAMS } from './params.ts';
import type { Target } from './target.ts';
import { decodeSegment } from './target.ts';

/** One request of the binding HTTP+JSON of A2A 1.0. */
export class RestBinding implements Binding {
  readonly mediaType: string;
  readonly #exchange: Exchange;
  readonly #target: Target;

  constructor(exchange: Exchange, target: Target) {
    const { accept = '', 'content-type': sent = '' } = exchange.request.headers;
    const named = `${accept},${sent}`.toLowerCase();
    // Clients of specification 1.0.0 know only plain JSON.
    const isPlain = named.includes(JSON_MEDIA_TYPE) && !named.includes(A2A_MEDIA_TYPE);
    this.mediaType = isPlain ? JSON_MEDIA_TYPE : A2A_MEDIA_TYPE;
    this.#exchange = exchange;
    this.#target = target;
  }

  async call(agent: A2ARequestHandler, mailbox: string, readBody: () => Promise<Buffer>): Promise<Outcome> {
    const { request } = this.#exchange;
    const { method, segments } = this.#route();
    const version = versionOf(this.#target.version, ['1.0']);
    const params =
      request.method === 'POST'
        ? bodyParams(await readBody(), request.headers['content-type'])
        : queryParams(this.#target.query);
    for (const [name, segment] of Object.entries(segments)) {
      const value = decodeSegment(name, segment);
      if ((params[name] || value) !== value) throw invalid(name, 'differs from the one in the path');
      params[name] = value;
    }
    const outcome = await invoke(agent, { version, method, params, mailbox, header: this.#target.header });
    // A deletion returns `google.protobuf.Empty`.
    return 'result' in outcome ? { result: outcome.result ?? {} } : outcome;
  }

  documentOf(result: unknown): unknown {
    return result;
  }

  errorOf(failure: Failure): ErrorResponse {
    if (!(failure instanceof HubError)) {
      const status = restStatusFor(failure);
      return { status, document: toRestErrorBody(failure, status) };
    }
    const code = statusOf(failure);
    const details = [{ '@type': ERROR_INFO_TYPE, ...errorInfoOf(failure) }];
    const error = { code, status: grpcStatus[ERRORS[failure.code].grpc], message: failure.message, details };
    return { status: code, document: { error } };
  }

  #route(): { readonly method: Method; readonly segments: Readonly<Record<string, string>> } {
    const { request, response } = this.#exchange;
    for (const [pattern, methods] of ROUTES) {
      const match = pattern.exec(this.#target.path);
      if (!match) continue;
      const method = methods[request.method ?? ''];
      if (method === undefined) throw methodNotAllowed(response, Object.keys(methods));
      return { method, segments: match.groups ?? {} };
    }
    throw new HubError('not_found', 'A2A has no such path; write a slash in a mailbox name as %2F');
  }
}

type Method = keyof typeof PARAMS;

/** The paths below an agent, and their methods by HTTP method. The first match counts. */
const ROUTES: readonly (readonly [RegExp, Readonly<Record<string, Method>>])[] = [
  [/^message:send$/, { POST: 'SendMessage' }],
  [/^message:stream$/, { POST: 'SendStreamingMessage' }],
  [/^tasks$/, { GET: 'ListTasks' }],
  [/^tasks\/(?<id>[^/]+):cancel$/, { POST: 'CancelTask' }],
  [/^tasks\/(?<id>[^/]+):subscribe$/, { GET: 'SubscribeToTask', POST: 'SubscribeToTask' }],
  [/^tasks\/(?<id>[^/]+)$/, { GET: 'GetTask' }],
  [
    /^tasks\/(?<taskId>[^/]+)\/pushNotificationConfigs$/,
    { GET: 'ListTaskPushNotificationConfigs', POST: 'CreateTaskPushNotificationConfig' },
  ],
  [
    /^tasks\/(?<taskId>[^/]+)\/pushNotificationConfigs\/(?<id>[^/]+)$/,
    { GET: 'GetTaskPushNotificationConfig', DELETE: 'DeleteTaskPushNotificationConfig' },
  ],
  [/^extendedAgentCard$/, { GET: 'GetExtendedAgentCard' }],
];

function bodyParams(bytes: Buffer, contentType: string | undefined): Record<string, unknown> {
  if (bytes.length === 0) return {};
  const body = new JsonBody(bytes, contentType);
  if (!isObject(body.value)) throw invalid('body', 'must be an object');
  body.check();
  return body.value;
}

/** ProtoJSON accepts integers as strings, but neither booleans nor the numbers of an enum. An empty value is absent. */
function queryParams(query: URLSearchParams): Record<string, unknown> {
  const params = new Map<string, unknown>();
  for (const [name, value] of query) {
    if (params.has(name)) throw invalid(name, 'is given more than once');
    const isLiteral =
      name === 'status'
        ? /^\d$/.test(value)
        : /^include_?artifacts$/i.test(name) && /^(true|false)$/.test(value);
    if (value !== '') params.set(name, isLiteral ? JSON.parse(value) : value);
  }
  return Object.fromEntries(params);
}
