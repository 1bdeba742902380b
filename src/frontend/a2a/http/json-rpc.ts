import {
  A2A_ERROR_CODE,
  ERROR_INFO_TYPE,
  JsonRpcRequestMalformedError,
  toJsonRpcError,
} from '@a2a-js/sdk/errors';
import type { A2ARequestHandler } from '@a2a-js/sdk/server';
import { HubError } from '../../../std/errors.ts';
import type { Exchange } from '../../../transport/http/api/exchange.ts';
import { statusOf } from '../../../transport/http/api/problem.ts';
import type { Failure } from '../binding/errors.ts';
import { errorInfoOf } from '../binding/errors.ts';
import type { Version } from '../binding/version.ts';
import { versionOf } from '../binding/version.ts';
import type { Binding, ErrorResponse } from './binding.ts';
import { methodNotAllowed } from './binding.ts';
import type { Outcome } from './invoke.ts';
import { invoke } from './invoke.ts';
import { isObject, JSON_MEDIA_TYPE, JsonBody } from './json-body.ts';
import type { Target } from './target.ts';

/** One JSON-RPC request of A2A 1.0 or 0.3. */
export class JsonRpcBinding implements Binding {
  readonly mediaType = JSON_MEDIA_TYPE;
  readonly #exchange: Exchange;
  readonly #target: Target;
  /** Null until the body has been read. */
  #id: string | number | null = null;
  /** The Python client of 0.3 reads nothing but events in the response to a streaming method. */
  #readsOnlyEvents = false;

  constructor(exchange: Exchange, target: Target) {
    this.#exchange = exchange;
    this.#target = target;
  }

  async call(agent: A2ARequestHandler, mailbox: string, readBody: () => Promise<Buffer>): Promise<Outcome> {
    const { request, response } = this.#exchange;
    if (request.method !== 'POST') throw methodNotAllowed(response, ['POST']);
    const body = new JsonBody(await readBody(), request.headers['content-type']);
    // A batch would multiply the work and the memory that the limits allow to one request.
    if (!isObject(body.value))
      throw invalidRequest('the body must be one JSON-RPC request; batches are not supported');
    const { jsonrpc, id = null, method, params } = body.value;
    if (id !== null && typeof id !== 'string' && !Number.isSafeInteger(id))
      throw invalidRequest('id: must be a string, or an integer of at most 53 bits');
    if (typeof id === 'string' && id.length > MAX_ID_LENGTH)
      throw invalidRequest(`id: must have at most ${MAX_ID_LENGTH} characters`);
    this.#id = id as string | number | null;
    if (jsonrpc !== '2.0') throw invalidRequest('jsonrpc: must be "2.0"');
    if (typeof method !== 'string') throw invalidRequest('method: must be a string');
    const version = versionOf(this.#target.version, VERSIONS);
    this.#readsOnlyEvents = version === '0.3' && ['message/stream', 'tasks/resubscribe'].includes(method);
    body.check();
    return invoke(agent, { version, method, params: params ?? {}, mailbox, header: this.#target.header });
  }

  documentOf(result: unknown): unknown {
    return { jsonrpc: '2.0', id: this.#id, result };
  }

  /** A2A's own errors have the status 200. Those of the broker keep their status, for clients and proxies to act on. */
  errorOf(failure: Failure): ErrorResponse {
    const status = failure instanceof HubError ? statusOf(failure) : 200;
    const { data, ...error } =
      failure instanceof HubError ? brokerError(failure, status) : toJsonRpcError(failure);
    // The list of details is new in 1.0.
    const hasDetails = this.#target.version?.startsWith('0.') === false;
    return {
      status,
      isEvent: status === 200 && this.#readsOnlyEvents,
      document: { jsonrpc: '2.0', id: this.#id, error: hasDetails ? { ...error, data } : error },
    };
  }
}

const VERSIONS: readonly Version[] = ['1.0', '0.3'];
/** Every event of a stream repeats the id. */
const MAX_ID_LENGTH = 1024;
/** The code of JSON-RPC's range for servers that A2A leaves free. */
const REFUSED = -32000;

function brokerError(error: HubError, status: number): { code: number; message: string; data: object[] } {
  const code = status >= 500 ? A2A_ERROR_CODE.INTERNAL_ERROR : REFUSED;
  return { code, message: error.message, data: [{ '@type': ERROR_INFO_TYPE, ...errorInfoOf(error) }] };
}

function invalidRequest(message: string): Error {
  return new JsonRpcRequestMalformedError({ message, envelopeCode: A2A_ERROR_CODE.INVALID_REQUEST });
}
