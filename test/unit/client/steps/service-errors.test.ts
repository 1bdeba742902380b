import { readFileSync } from 'node:fs';
import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { expect, test } from '@jest/globals';
import { diagnose, isRefusal } from '../../../../src/client/steps/service-errors.ts';

interface Vector extends ResponseInit {
  readonly body?: object;
  readonly kind: string;
  readonly retryAfterMs?: number;
}

const path = new URL('../../../conformance/sdk/service-errors.json', import.meta.url);
const { nowMs, responses, sqlStates } = JSON.parse(readFileSync(path, 'utf8')) as {
  nowMs: number;
  responses: Vector[];
  sqlStates: Record<string, string[]>;
};

async function errorOfAiSdk(response: Response): Promise<unknown> {
  const provider = createOpenAICompatible({
    name: 'mock',
    baseURL: 'http://127.0.0.1',
    fetch: () => Promise.resolve(response),
  });
  for await (const part of (await provider('m').doStream({ prompt: [] })).stream)
    if (part.type === 'error') return part.error;
  return undefined;
}

test.each(responses)('the shared vector %j', async ({ body = {}, kind, retryAfterMs = 0, ...init }) => {
  const text = JSON.stringify(body);
  const response = new Response(init.status === 200 ? `data: ${text}\n\n` : text, init);
  const errors = [
    new Error(text, { cause: response }),
    await errorOfAiSdk(response).catch((error: unknown) => error),
  ];
  for (const cause of errors)
    expect(diagnose(new Error('no plan', { cause }), nowMs)).toEqual({ kind, retryAfterMs });
});

test.each(Object.entries(sqlStates))('the shared SQLSTATEs of the kind %s', (kind, codes) => {
  for (const code of codes) {
    const cause = Object.assign(new Error(), { code, severity: 'FATAL' });
    expect([code, diagnose(new Error('no rows', { cause }), nowMs).kind]).toEqual([code, kind]);
  }
});

class APIConnectionError extends Error {}
const cycle = new Error('cycle');
cycle.cause = cycle;

test.each<[string, unknown]>([
  ['outage', new DOMException('', 'TimeoutError')],
  ['outage', new APIConnectionError()],
  ['outage', new (class extends Error {})('Request timed out.')],
  ['outage', new AggregateError([{ status: 400 }, { code: 'ECONNREFUSED' }])],
  ['outage', { name: 'throttlingException' }],
  ['outage', { name: 'ThrottlingException', $metadata: { httpStatusCode: 400 } }],
  ['outage', { name: 'Unknown', $metadata: { httpStatusCode: 503 } }],
  ['hopeless', { name: 'ValidationException', $metadata: { httpStatusCode: 400 } }],
  ['hopeless', { errors: [{ status: 503 }], lastError: { status: 400 } }],
  ['other', new AggregateError([{ status: 400 }, new TypeError()])],
  ['other', new APIConnectionError('', { cause: { code: 'CERT_HAS_EXPIRED' } })],
  ['other', AbortSignal.abort().reason],
  ['outage', { name: 'PrismaClientInitializationError', errorCode: 'P1001' }],
  ['outage', { name: 'PrismaClientKnownRequestError', code: 'P1017' }],
  ['outage', { code: 'P2010', meta: { driverAdapterError: { cause: { kind: 'ConnectionClosed' } } } }],
  [
    'outage',
    { code: 'P2010', meta: { driverAdapterError: { cause: { code: '57P01', severity: 'FATAL' } } } },
  ],
  ['outage', { name: 'MaxRetriesPerRequestError' }],
  ['outage', new (class SocketClosedUnexpectedlyError extends Error {})()],
  ['outage', Object.assign(new Error('Connection is closed.'), { code: 'ECONNRESET' })],
  ['other', new Error('Connection is closed.')],
  ['other', { name: 'PrismaClientInitializationError', errorCode: 'P1000' }],
  ['other', { name: 'PrismaClientKnownRequestError', code: 'P2002' }],
  ['other', { code: 'P2010', meta: { driverAdapterError: { cause: { code: '42601', severity: 'ERROR' } } } }],
  ['other', { code: '53300' }],
  ['other', cycle],
  ['other', null],
])('an error without a response is %s (%#)', (kind, error) => {
  expect(diagnose(error, nowMs).kind).toBe(kind);
});

test('only a status makes a refusal, and a group is one if all its members are', () => {
  const [limited, timeout] = [429, 504].map((status) => Object.assign(new Error(), { status }));
  const refusals = [new Error('no plan', { cause: limited }), new AggregateError([limited, limited])];
  const others = [
    new Error('429 rate_limit_error'),
    Object.assign(new Error(), { errors: [timeout, limited], lastError: limited }),
    Object.assign(new Error('', { cause: limited }), { status: 500 }),
    new AggregateError([]),
    cycle,
  ];
  expect([...refusals, ...others].filter(isRefusal)).toEqual(refusals);
});
