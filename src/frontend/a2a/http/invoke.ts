import { LegacyJsonRpcTransportHandler } from '@a2a-js/sdk/compat/v0_3/server';
import {
  A2A_ERROR_CODE,
  fromJsonRpcErrorResponse,
  JsonRpcUnsupportedOperationError,
} from '@a2a-js/sdk/errors';
import type { A2ARequestHandler } from '@a2a-js/sdk/server';
import { JsonRpcTransportHandler } from '@a2a-js/sdk/server';
import type { z } from 'zod';
import { invalid } from '../../../std/errors.ts';
import type { AgentCall } from '../binding/agents.ts';
import { contextOf } from '../binding/agents.ts';
import type { Version } from '../binding/version.ts';
import { isObject } from './json-body.ts';
import { PARAMS_0_3 } from './params-0.3.ts';
import { PARAMS } from './params.ts';
import { parseParams } from './shapes.ts';

/**
 * Calls a method of an agent with JSON parameters. The SDK's JSON-RPC transports translate the parameters and the
 * results, also for REST, whose documents are the same.
 *
 * @throws A2AError or HubError, as does the iteration of events.
 */
export async function invoke(agent: A2ARequestHandler, call: MethodCall): Promise<Outcome> {
  const { version, method, mailbox, header } = call;
  const params = parseParams(schemaOf(version, method), call.params) as { tenant?: string };
  if (params.tenant && params.tenant !== mailbox)
    throw invalid('tenant', 'differs from the mailbox in the URL; omit it');
  const failures: unknown[] = [];
  const Transport = version === '1.0' ? JsonRpcTransportHandler : LegacyJsonRpcTransportHandler;
  const response = await new Transport(forTransport(agent, failures)).handle(
    { jsonrpc: '2.0', id: 0, method, params },
    contextOf(version, header),
  );
  if (Symbol.asyncIterator in response) return { events: resultsOf(response) };
  if (failures.length > 0) throw failures[0];
  if ('error' in response) throw fromJsonRpcErrorResponse(response as ErrorResponse);
  return { result: response.result };
}

/** A method and its unchecked parameters. */
export interface MethodCall extends Pick<AgentCall, 'mailbox' | 'header'> {
  readonly version: Version;
  readonly method: string;
  readonly params: unknown;
}

/** The JSON result of a method, or its stream of them. */
export type Outcome = { readonly result: unknown } | { readonly events: AsyncIterable<unknown> };

type ErrorResponse = Parameters<typeof fromJsonRpcErrorResponse>[0];

const METHODS: Readonly<Record<Version, ReadonlyMap<string, z.ZodType>>> = {
  '1.0': new Map(Object.entries(PARAMS)),
  '0.3': new Map<string, z.ZodType>(Object.entries(PARAMS_0_3)),
};

/** The states in which a 0.3 stream closes although the task has not ended. */
const INTERRUPTED = new Set<unknown>(['input-required', 'auth-required']);

function schemaOf(version: Version, method: string): z.ZodType {
  const schema = METHODS[version].get(method);
  if (schema) return schema;
  const other = version === '1.0' ? '0.3' : '1.0';
  const advice = METHODS[other].has(method)
    ? `send the header A2A-Version: ${other}`
    : `use one of ${[...METHODS[version].keys()].join(', ')}`;
  throw new JsonRpcUnsupportedOperationError({
    message: `A2A ${version} has no method "${method.slice(0, 100).toWellFormed()}"; ${advice}`,
    envelopeCode: A2A_ERROR_CODE.METHOD_NOT_FOUND,
  });
}

/** The agent as a transport of the SDK gets it. That reduces a HubError to its message, so `failures` keeps the error. */
function forTransport(agent: A2ARequestHandler, failures: unknown[]): A2ARequestHandler {
  const record = (error: unknown): never => {
    failures.push(error);
    throw error;
  };
  return new Proxy(agent, {
    get:
      (target, name: keyof A2ARequestHandler) =>
      (...parameters: unknown[]): unknown => {
        // The 0.3 transport only asks whether the agent streams. The real card would need a permission and a lookup.
        if (name === 'getAgentCard') return { capabilities: { streaming: true } };
        try {
          const result: unknown = Reflect.apply(target[name].bind(target), undefined, parameters);
          return result instanceof Promise ? result.catch(record) : result;
        } catch (error) {
          return record(error);
        }
      },
  });
}

async function* resultsOf(responses: AsyncIterable<object>): AsyncGenerator<unknown> {
  for await (const response of responses) {
    const { result } = response as { result: Record<string, unknown> };
    // In 0.3, `final` marks the last event of a stream. The SDK sets it only when the task ends.
    const isLast =
      'final' in result && isObject(result['status']) && INTERRUPTED.has(result['status']['state']);
    yield isLast ? { ...result, final: true } : result;
  }
}
