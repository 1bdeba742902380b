import {
  CancelTaskRequest,
  GetTaskRequest,
  ListTasksRequest,
  SendMessageRequest,
  StreamResponse,
  SubscribeToTaskRequest,
  Task,
  TaskState,
} from '@a2a-js/sdk';
import type { Client } from '@a2a-js/sdk/client';
import {
  ClientFactory,
  DefaultAgentCardResolver,
  JsonRpcTransportFactory,
  RestTransportFactory,
} from '@a2a-js/sdk/client';
import { GrpcTransportFactory } from '@a2a-js/sdk/client/grpc';
import { parseLegacyAgentCard } from '@a2a-js/sdk/compat/v0_3/client';
import { ExtensionSupportRequiredError } from '@a2a-js/sdk/errors';
import { decodeErrorInfo, decodeStatus, GRPC_STATUS_DETAILS_BIN } from '@a2a-js/sdk/errors/grpc';
import { A2AService } from '@a2a-js/sdk/server/grpc';
import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { Metadata, status } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Registry } from '../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import type { Reply } from '../../support/clients/http-api.ts';
import { follow, HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { freePort } from '../../support/network/ports.ts';

const V1 = { 'a2a-version': '1.0', 'content-type': 'application/json' };
const CARD = '.well-known/agent-card.json';
const ODD_NAME = 'type:a/b c%ü';
const TASK_BYTES = 128 * 1024;
/** A mailbox that has a card, no worker, and never a task: every message to it is refused. */
const STRICT = 'strict';
const TOKEN = 'token-of-the-planner';

const own = brokers();
let broker: TestBroker;
let http: HttpClient;
let hub: Hub;

beforeAll(async () => {
  const port = await freePort();
  broker = new TestBroker({
    grpc: { port },
    a2a: { grpcAddress: `127.0.0.1:${port}` },
    limits: { taskBytes: TASK_BYTES },
  });
  await broker.start();
  http = new HttpClient(broker.embedded.httpPort);
  hub = await connect({ address: `127.0.0.1:${port}`, env: {} });
  for (const mailbox of ['echo', ODD_NAME]) await hub.work(mailbox, (task) => task.text());
  await hub.work('mirror', (task) => task.text(), { a2aCard: {} });
  await hub.work('trace', (task) => task.headers);
  await hub.work('ask', (_task, { inputs, suspend }) => inputs[0]?.text() ?? suspend('When?'));
  await hub.work('tell', async (_task, { emit }) => {
    for (const chunk of ['one\n\ndata: forged\n\n', 'two']) await emit(chunk);
  });
  const extensions = [{ uri: 'urn:needed', required: true }, { uri: 'urn:optional' }];
  await hub.work('extended', (_task, { inputs, suspend }) => (inputs[0] ? 'done' : suspend('When?')), {
    a2aCard: { capabilities: { extensions } },
  });
  for (const mailbox of ['idle', STRICT]) await describeMailbox(broker, mailbox);
});

afterAll(async () => {
  await hub.close();
  await broker.remove();
});

describe.each([
  ['JSONRPC', '1.0'],
  ['JSONRPC', '0.3'],
  ['HTTP+JSON', '1.0'],
  ['GRPC', '1.0'],
])('the official client over %s %s', (binding, version) => {
  async function clientOf(mailbox: string): Promise<Client> {
    const url = `http://127.0.0.1:${http.port}${pathOf(mailbox)}`;
    const { supportedInterfaces, ...legacy } = (await http.get(pathOf(mailbox) + CARD)).json;
    const card =
      version === '1.0' ? await new DefaultAgentCardResolver().resolve(url) : parseLegacyAgentCard(legacy);
    const transports = [
      new JsonRpcTransportFactory({ legacyCompat: { enabled: version === '0.3' } }),
      new RestTransportFactory(),
      new GrpcTransportFactory(),
    ].filter(({ protocolName }) => protocolName === binding);
    const client = await new ClientFactory({ transports }).createFromAgentCard(card);
    expect(client.protocolVersion).toBe(version);
    return client;
  }

  const send = async (client: Client, request: object): Promise<Task> =>
    (await client.sendMessage(SendMessageRequest.fromJSON(request))) as Task;

  test('sends to a mailbox whose name needs encoding, and gets the task again', async () => {
    const client = await clientOf(ODD_NAME);
    const task = await send(client, { message: message('héllo 🙂') });
    expect(Task.toJSON(task)).toMatchObject({
      status: { state: 'TASK_STATE_COMPLETED' },
      artifacts: [{ parts: [{ text: 'héllo 🙂' }] }],
    });
    const again = await client.getTask(GetTaskRequest.fromJSON({ id: task.id, historyLength: 0 }));
    expect(again).toMatchObject({ id: task.id, artifacts: task.artifacts, history: [] });
  });

  test('passes every kind of part to the worker unchanged', async () => {
    const parts = [
      { text: '\ufeff__proto__', metadata: { list: [1.5, null, 1e20] } },
      { raw: 'AP/+', filename: 'a.bin', mediaType: 'application/octet-stream' },
      { url: 'urn:example:a' },
      { data: { nested: { yes: true } } },
    ];
    const task = await send(await clientOf('mirror'), { message: { ...message(''), parts } });
    expect(JSON.parse(task.artifacts[0]!.parts[0]!.content!.value).message.parts).toEqual(parts);
  });

  test('streams a task, whose text cannot forge an event', async () => {
    const client = await clientOf('tell');
    const stream = client.sendMessageStream(SendMessageRequest.fromJSON({ message: message('go') }));
    const events: Json[] = await Array.fromAsync(stream, (event) => StreamResponse.toJSON(event));
    let output = '';
    for (const { artifact, append } of events.flatMap(({ artifactUpdate }) => artifactUpdate ?? []))
      output = (append ? output : '') + artifact.parts.map(({ text }: Json) => text).join('');
    expect(output).toBe('one\n\ndata: forged\n\ntwo');
    expect([Object.keys(events[0]), events.at(-1).statusUpdate.status.state]).toEqual([
      ['task'],
      'TASK_STATE_COMPLETED',
    ]);
  });

  test('answers a question', async () => {
    const client = await clientOf('ask');
    const { id, status } = await send(client, { message: message('book') });
    expect(status?.state).toBe(TaskState.TASK_STATE_INPUT_REQUIRED);
    const task = await send(client, { message: { ...message('Tuesday'), taskId: id } });
    expect(Task.toJSON(task)).toMatchObject({ id, artifacts: [{ parts: [{ text: 'Tuesday' }] }] });
  });

  test('must declare a required extension with each message', async () => {
    const client = await clientOf('extended');
    const requestFor = (taskId?: string) =>
      SendMessageRequest.fromJSON({ message: { ...message('a'), taskId } });
    const declaring = (uris: string) => ({ serviceParameters: { 'A2A-Extensions': uris } });
    const refusal = /requires extensions .*: urn:needed\b/;
    await expect(client.sendMessage(requestFor())).rejects.toBeInstanceOf(ExtensionSupportRequiredError);
    await expect(client.sendMessageStream(requestFor(), declaring('urn:optional')).next()).rejects.toThrow(
      refusal,
    );
    const { id } = (await client.sendMessage(requestFor(), declaring('urn:other, urn:needed'))) as Task;
    await expect(client.sendMessage(requestFor(id))).rejects.toThrow(refusal);
    expect(await client.sendMessage(requestFor(id), declaring('urn:needed'))).toMatchObject({
      status: { state: TaskState.TASK_STATE_COMPLETED },
    });
  });

  test('subscribes to a task and cancels it', async () => {
    const client = await clientOf('idle');
    const { id } = await send(client, {
      message: message('wait'),
      configuration: { returnImmediately: true },
    });
    const events = client.resubscribeTask(SubscribeToTaskRequest.fromJSON({ id }));
    expect((await events.next()).value?.payload).toMatchObject({ $case: 'task', value: { id } });
    const canceled = { status: { state: TaskState.TASK_STATE_CANCELED } };
    expect(await client.cancelTask(CancelTaskRequest.fromJSON({ id }))).toMatchObject(canceled);
    expect((await Array.fromAsync(events)).at(-1)?.payload?.value).toMatchObject(canceled);
  });

  test("gets A2A's errors by their types, also in place of a stream", async () => {
    const client = await clientOf('echo');
    const { id } = await send(client, { message: message('done') });
    const calls = [
      client.getTask(GetTaskRequest.fromJSON({ id: 'unknown' })),
      client.resubscribeTask(SubscribeToTaskRequest.fromJSON({ id: 'unknown' })).next(),
      client.cancelTask(CancelTaskRequest.fromJSON({ id })),
      send(client, { message: { ...message(''), parts: [] } }),
    ];
    // The 0.3 client wraps an error that arrives as an event.
    expect(
      await Promise.all(
        calls.map((call) => call.then(String, (error) => (error.cause?.reason ? error.cause : error).name)),
      ),
    ).toEqual(['TaskNotFoundError', 'TaskNotFoundError', 'TaskNotCancelableError', 'RequestMalformedError']);
  });

  if (version === '1.0')
    test('lists tasks by context and state', async () => {
      const client = await clientOf('ask');
      const { id, contextId } = await send(client, { message: message('book') });
      const filter = { contextId, status: 'TASK_STATE_INPUT_REQUIRED', pageSize: 5, includeArtifacts: true };
      const page = await client.listTasks(ListTasksRequest.fromJSON(filter));
      expect(page).toMatchObject({ tasks: [{ id }], totalSize: 1, nextPageToken: '' });
    });
});

describe('the card', () => {
  test('has the fields of both versions unless the request names 1.0', async () => {
    const url = `http://127.0.0.1:${http.port}/a2a/idle/`;
    const both = (await http.get(`/a2a/idle/${CARD}`)).json;
    const current = (await http.get(`/a2a/idle/${CARD}?A2A-Version=1.0`)).json;
    expect(both).toMatchObject({ ...current, url, protocolVersion: '0.3', preferredTransport: 'JSONRPC' });
    expect(current).not.toHaveProperty('url');
    expect(current.supportedInterfaces).toEqual([
      { url, protocolBinding: 'JSONRPC', protocolVersion: '1.0' },
      { url, protocolBinding: 'HTTP+JSON', protocolVersion: '1.0' },
      { url, protocolBinding: 'JSONRPC', protocolVersion: '0.3' },
      {
        url: `127.0.0.1:${broker.embedded.grpcPort}`,
        protocolBinding: 'GRPC',
        protocolVersion: '1.0',
        tenant: 'idle',
      },
    ]);
  });

  test('may be cached by its caller alone, for each version', async () => {
    const { headers } = await http.get(`/a2a/idle/${CARD}`);
    expect(headers).toMatchObject({
      'cache-control': 'private, max-age=60',
      vary: expect.stringContaining('A2A-Version'),
    });
    const revalidate = (more = {}) =>
      http.get(`/a2a/idle/${CARD}`, { headers: { 'if-none-match': headers.etag, ...more } });
    expect([(await revalidate()).status, (await revalidate(V1)).status]).toEqual([304, 200]);
  });

  test.each([
    [{ host: 'hub.internal:81' }, 'http://hub.internal:81/a2a/idle/'],
    [{ host: '[::1]' }, 'http://[::1]/a2a/idle/'],
    [{ host: 'hub', 'x-forwarded-proto': 'https', 'x-forwarded-host': 'other' }, 'https://hub/a2a/idle/'],
    [{ host: 'hub', 'x-forwarded-proto': 'javascript' }, 'http://hub/a2a/idle/'],
    [{ host: 'user@hub/path' }, expect.stringContaining('set a2a.publicUrl')],
  ])('takes its URL from the headers %j', async (headers, expected) => {
    const open = await own.start({ insecure: true });
    await describeMailbox(open, 'idle');
    const { json } = await new HttpClient(open.embedded.httpPort).get(`/a2a/idle/${CARD}`, { headers });
    expect(json.url ?? json.error.message).toEqual(expected);
  });

  test('needs a token, names the configured URL and the bearer scheme, and omits gRPC by default', async () => {
    const closed = await own.start({ auth: { tokens: TOKEN }, a2a: { publicUrl: 'https://hub.test/x/' } });
    const headers = { authorization: `Bearer ${TOKEN}` };
    await describeMailbox(closed, 'type:ocr', headers);
    const client = new HttpClient(closed.embedded.httpPort);
    const refusal = await client.get(`/a2a/type:ocr/${CARD}`, { headers: { via: 'proxy' } });
    expect([refusal.status, refusal.headers['www-authenticate']]).toEqual([401, 'Bearer']);
    const { json } = await client.get(`/a2a/type:ocr/${CARD}`, { headers });
    expect(json).toMatchObject({
      url: 'https://hub.test/x/a2a/type:ocr/',
      security: [{ bearer: [] }],
      securitySchemes: { bearer: { type: 'http', httpAuthSecurityScheme: { scheme: 'Bearer' } } },
    });
    expect(JSON.stringify(json)).not.toContain('GRPC');
  });
});

describe('JSON-RPC', () => {
  test('is served without the final slash, and takes the version from the query, without its patch number', async () => {
    const { json } = await http.post(
      '/a2a/echo?A2A-Version=1.0.1',
      envelope('SendMessage', { message: message('hi') }),
    );
    expect(json).toMatchObject({ id: 7, result: { task: { status: { state: 'TASK_STATE_COMPLETED' } } } });
  });

  test('accepts the other spellings of ProtoJSON, and ignores unknown fields', async () => {
    const sent = { message_id: 'm', role: 1, taskId: null, parts: [{ raw: '_w', kind: 'file' }], later: 1 };
    const body = envelope('SendMessage', {
      message: sent,
      configuration: { history_length: '0' },
      metadata: 'META',
    });
    const { json } = await http.post('/a2a/mirror/', body.replace('"META"', '{"__proto__":{"a":1}}'), V1);
    const received = json.result.task.artifacts[0].parts[0].text;
    expect(JSON.parse(received).message).toMatchObject({ messageId: 'm', parts: [{ raw: '/w==' }] });
    expect([received, json.result.task.history]).toEqual([
      expect.stringContaining('{"__proto__":{"a":1}}'),
      undefined,
    ]);
  });

  test('passes the trace context and the extensions on to the worker', async () => {
    const traceId = '0af7651916cd43dd8448eb211c80319c';
    const headers = {
      ...V1,
      'a2a-extensions': 'urn:example:a, urn:example:b',
      traceparent: `00-${traceId}-b7ad6b7169203331-01`,
    };
    const { text } = await http.post(
      '/a2a/trace/',
      envelope('SendMessage', { message: message('') }),
      headers,
    );
    expect(text).toContain(traceId);
    expect(text).toContain('urn:example:a,urn:example:b');
  });

  test('0.3 waits unless blocking is false, and takes null for an absent field', async () => {
    const file = { bytes: null, uri: 'urn:example:a' };
    const params = { message: legacyMessage({ kind: 'file', file }), configuration: { historyLength: null } };
    const { json } = await http.post('/a2a/mirror/', envelope('message/send', params));
    expect(json.result).toMatchObject({
      status: { state: 'completed' },
      history: [{ parts: [{ file: { uri: file.uri } }] }],
    });
  });

  test('0.3 marks the event at which a stream closes for input as final', async () => {
    const params = { message: legacyMessage({ kind: 'text', text: 'book' }) };
    const { text } = await http.post('/a2a/ask/', envelope('message/stream', params));
    expect(dataIn(text).at(-1).result).toMatchObject({ status: { state: 'input-required' }, final: true });
  });

  test('the error of a streaming method is an event in 0.3, and an ordinary response in 1.0', async () => {
    const legacy = await http.post('/a2a/idle/', envelope('tasks/resubscribe', { id: 'unknown' }));
    const current = await http.post('/a2a/idle/', envelope('SubscribeToTask', { id: 'unknown' }), V1);
    const notFound = { id: 7, error: { code: -32001 } };
    expect([dataIn(legacy.text), current.json]).toMatchObject([[notFound], notFound]);
  });

  const withPart = (part: string): string =>
    envelope('SendMessage', { message: { ...message(''), parts: ['PART'] } }).replace('"PART"', part);
  const withMessage = (fields: object): string =>
    envelope('SendMessage', { message: { ...message(''), ...fields } });

  test.each<[string, string | Buffer, number, string]>([
    ['broken JSON', '{"jsonrpc":', -32700, 'not JSON'],
    ['invalid UTF-8', Buffer.from(withPart('{"text":"\xff"}'), 'latin1'), -32700, 'not UTF-8'],
    ['a batch', `[${withMessage({})}]`, -32600, 'batches'],
    ['another JSON-RPC version', '{"jsonrpc":"1.0","id":1,"method":"GetTask"}', -32600, 'jsonrpc:'],
    ['an id that would be rounded', '{"jsonrpc":"2.0","id":9007199254740993}', -32600, 'id:'],
    ['a long id', `{"jsonrpc":"2.0","id":"${'a'.repeat(2000)}"}`, -32600, 'id:'],
    ['no method', '{"jsonrpc":"2.0","id":1}', -32600, 'method:'],
    ['an unknown method', envelope('constructor', {}), -32601, 'use one of SendMessage'],
    ['a method of 0.3', envelope('message/send', {}), -32601, 'A2A-Version: 0.3'],
    ['a list as parameters', envelope('GetTask', []), -32602, 'must be an object'],
    ['no message', envelope('SendMessage', {}), -32602, 'message'],
    ['an object as text', withPart('{"text":{}}'), -32602, 'message.parts[0].text: must be a string'],
    ['two contents in a part', withPart('{"text":"a","data":1}'), -32602, 'exactly one of'],
    ['null as a part', withPart('null'), -32602, 'message.parts[0]: must be an object'],
    ['invalid base64', withPart('{"raw":"a b!"}'), -32602, 'raw: must be base64'],
    ['truncated base64', withPart('{"raw":"AAAAA"}'), -32602, 'raw: must be base64'],
    ['an unpaired surrogate', withPart('{"text":"\\ud800"}'), -32602, 'text: has an unpaired surrogate'],
    ['an unpaired surrogate in a key', withPart('{"data":{"\\ud800":1}}'), -32602, 'unpaired surrogate'],
    ['a large integer', withPart('{"data":{"n":9007199254740993}}'), -32602, 'would be rounded'],
    ['an infinite number', withPart('{"data":1e999}'), -32602, 'data: is not a finite number'],
    ['deep nesting', withPart(`{"data":${'['.repeat(50_000)}${']'.repeat(50_000)}}`), -32602, 'levels deep'],
    ['too many parts', withPart(`${'0,'.repeat(10_000)}0`), -32602, 'parts: must have at most'],
    ['text as parts', withMessage({ parts: 'hi' }), -32602, 'parts: must be a list'],
    ['text as metadata', withMessage({ metadata: 'hi' }), -32602, 'metadata: must be an object'],
    ['the role of 0.3', withMessage({ role: 'user' }), -32602, 'role: must be one of ROLE_USER'],
    ['both spellings of a field', withMessage({ message_id: 'b' }), -32602, 'message_id: repeats messageId'],
    [
      'a fraction as a length',
      envelope('GetTask', { id: 'a', historyLength: 1.5 }),
      -32602,
      'historyLength:',
    ],
    ['text as a flag', envelope('ListTasks', { includeArtifacts: 'false' }), -32602, 'includeArtifacts:'],
    ['another tenant', envelope('ListTasks', { tenant: 'echo' }), -32602, 'tenant: differs'],
  ])('1.0 refuses %s, and publishes nothing', async (_name, body, code, cause) => {
    const { status, json } = await http.post(pathOf(STRICT), body, V1);
    expect([status, json.error]).toMatchObject([200, { code, message: expect.stringContaining(cause) }]);
    await expectNoTask();
  });

  test.each<[object, string]>([
    [{ text: 'a' }, 'kind is text, file or data'],
    [{ kind: 'text', text: 1 }, 'message.parts[0].text: must be a string'],
    [{ kind: 'file' }, 'file: must be an object'],
    [{ kind: 'file', file: { bytes: '!' } }, 'bytes: must be base64'],
    [{ kind: 'file', file: { bytes: '', uri: 'urn:example:a' } }, 'exactly one of bytes and uri'],
    [{ kind: 'data' }, 'data: must be an object'],
  ])('0.3 refuses the part %j, and publishes nothing', async (part, cause) => {
    const { json } = await http.post(
      pathOf(STRICT),
      envelope('message/send', { message: legacyMessage(part) }),
    );
    expect(json).toEqual({
      jsonrpc: '2.0',
      id: 7,
      error: { code: -32602, message: expect.stringContaining(cause) },
    });
    await expectNoTask();
  });

  test.each<[string, string, object, string, number, number]>([
    ['an unknown version', STRICT, { 'a2a-version': '2.0' }, '', 200, -32009],
    ['a form', STRICT, { 'content-type': 'application/x-www-form-urlencoded' }, '', 200, -32005],
    ['a body above limits.taskBytes', STRICT, {}, 'a'.repeat(TASK_BYTES), 413, -32000],
    ['an unknown mailbox', 'typo', {}, '', 404, -32000],
  ])('refuses %s', async (_name, mailbox, headers, text, status, code) => {
    const body = envelope('SendStreamingMessage', { message: message(text) });
    const reply = await http.post(pathOf(mailbox), body, { ...V1, ...headers, connection: 'keep-alive' });
    expect([reply.status, reply.json.error.code]).toEqual([status, code]);
    await expectNoTask();
  });
});

describe('REST', () => {
  test('responds with the media type of A2A, unless the client names only plain JSON', async () => {
    const typeFor = async (accept: string) =>
      (await http.get('/a2a/strict/tasks?A2A-Version=1.0', { headers: { accept } })).headers['content-type'];
    expect([await typeFor('*/*'), await typeFor('application/json')]).toEqual([
      'application/a2a+json',
      'application/json',
    ]);
  });

  test.each<[string, string, string, number, string, string]>([
    [
      'GET',
      '/a2a/strict/tasks?pageSize=ten',
      '',
      400,
      'INVALID_PARAMS',
      'pageSize: must be a 32-bit integer',
    ],
    ['GET', '/a2a/strict/tasks?status=done', '', 400, 'INVALID_PARAMS', 'status: must be one of'],
    ['GET', '/a2a/strict/tasks?status=1&status=2', '', 400, 'INVALID_PARAMS', 'more than once'],
    ['GET', '/a2a/strict/tasks?includeArtifacts=yes', '', 400, 'INVALID_PARAMS', 'true or false'],
    ['GET', '/a2a/strict/tasks?statusTimestampAfter=today', '', 400, 'INVALID_PARAMS', 'must be a time'],
    ['GET', '/a2a/strict/tasks/%ff', '', 400, 'INVALID_PARAMS', 'id: is not percent-encoded'],
    ['GET', '/a2a/%ff/tasks', '', 400, 'INVALID_PARAMS', 'mailbox: is not percent-encoded'],
    ['GET', '/a2a/strict/tasks/a:subscribe', '', 404, 'TASK_NOT_FOUND', ''],
    ['POST', '/a2a/strict/tasks/a:cancel', '{"id":"b"}', 400, 'INVALID_PARAMS', 'id: differs'],
    ['POST', '/a2a/strict/message:send', '{', 400, 'INVALID_PARAMS', 'not JSON'],
    ['POST', '/a2a/strict/message:send', '[]', 400, 'INVALID_PARAMS', 'body: must be an object'],
    ['POST', '/a2a/strict/message:send', '{"metadata":{"a":"\\udc00"}}', 400, 'INVALID_PARAMS', 'surrogate'],
    ['GET', '/a2a/strict/message:send', '', 405, 'UNIMPLEMENTED', 'use POST'],
    ['GET', '/a2a/type:a/b/tasks', '', 404, 'NOT_FOUND', '%2F'],
    ['GET', `/a2a/typo/${CARD}`, '', 404, 'NOT_FOUND', 'typo'],
  ])('refuses %s %s %s', async (method, path, body, code, reason, cause) => {
    const { status, json } = await http.get(path, { method, body, headers: V1 });
    expect([status, json.error]).toMatchObject([
      code,
      { code, message: expect.stringContaining(cause), details: [{ reason }] },
    ]);
  });

  test('refuses a request without a version, which means 0.3', async () => {
    const { json } = await http.get('/a2a/strict/tasks');
    expect(json.error).toMatchObject({ code: 400, details: [{ reason: 'VERSION_NOT_SUPPORTED' }] });
  });

  test('says when to retry a message for a full mailbox', async () => {
    const small = await own.start({ limits: { mailboxDepth: 1 } });
    await describeMailbox(small, 'idle');
    const body = JSON.stringify({ message: message(''), configuration: { returnImmediately: true } });
    const send = (): Promise<Reply> =>
      new HttpClient(small.embedded.httpPort).post('/a2a/idle/message:send', body, V1);
    expect((await send()).status).toBe(200);
    expect(await send()).toMatchObject({
      status: 429,
      headers: { 'retry-after': expect.stringMatching(/^\d+$/) },
      json: {
        error: { status: 'RESOURCE_EXHAUSTED', details: [{ metadata: { limit: 'limits.mailboxDepth' } }] },
      },
    });
  });
});

describe('gRPC', () => {
  const encode = (fields: object, tenant = STRICT): Buffer =>
    A2AService.sendMessage.requestSerialize(
      SendMessageRequest.fromJSON({ tenant, message: message('text'), ...fields }),
    );
  const replaced = (bytes: Buffer, from: string, to: string): Buffer =>
    Buffer.from(bytes.toString('latin1').replace(from, to), 'latin1');

  /** A request whose metadata holds nested lists, which the SDK's encoder could not write. */
  function nested(levels: number): Buffer {
    const writer = new BinaryWriter().raw(encode({}));
    const fields = [4, 1, 2, ...Array.from({ length: levels }, () => [6, 1]).flat()];
    for (const field of fields) writer.tag(field, 2).fork();
    for (const _ of fields) writer.join();
    return Buffer.from(writer.finish());
  }

  test.each<[string, Buffer, string]>([
    ['no tenant', encode({}, ''), 'a2a.defaultMailbox'],
    ['a truncated message', encode({}).subarray(0, -2), 'malformed message'],
    ['a field with the number 0', Buffer.concat([encode({}), Buffer.alloc(2)]), 'invalid tag'],
    ['invalid UTF-8', replaced(encode({}), 'text', 't\xffxt'), 'utf-8'],
    ['a number that JSON does not have', encode({ metadata: { n: NaN } }), 'metadata.n: is not a finite'],
    [
      'a key that would be lost',
      replaced(encode({ metadata: { __plato__: 1 } }), 'plato', 'proto'),
      '__proto__',
    ],
    ['nesting beyond the limit', nested(70), 'levels deep'],
    ['nesting beyond the stack', nested(10_000), 'levels deep'],
  ])('refuses %s, and publishes nothing', async (_name, request, cause) => {
    expect(await sendOverGrpc(broker, request)).toMatchObject({
      code: status.INVALID_ARGUMENT,
      details: expect.stringContaining(cause),
      info: { reason: 'INVALID_PARAMS', domain: 'a2a-protocol.org' },
    });
    await expectNoTask();
  });

  test("reports the broker's own errors with an ErrorInfo", async () => {
    expect(await sendOverGrpc(broker, encode({}, 'typo'))).toMatchObject({
      code: status.NOT_FOUND,
      info: { reason: 'NOT_FOUND', domain: 'agenthub' },
    });
    expect(await sendOverGrpc(broker, encode({ message: message('a'.repeat(TASK_BYTES)) }))).toMatchObject({
      code: status.RESOURCE_EXHAUSTED,
      info: { metadata: { limit: 'limits.taskBytes' } },
    });
  });

  test('refuses a call without a version, which means 0.3', async () => {
    const { info } = await sendOverGrpc(broker, encode({}), {});
    expect(info).toMatchObject({ reason: 'VERSION_NOT_SUPPORTED' });
  });

  test('sends a call without a tenant to a2a.defaultMailbox', async () => {
    const other = await own.start({ a2a: { defaultMailbox: 'idle' } });
    await describeMailbox(other, 'idle');
    const { code } = await sendOverGrpc(other, encode({ configuration: { returnImmediately: true } }, ''));
    const { json } = await new HttpClient(other.embedded.httpPort).get('/a2a/idle/tasks', { headers: V1 });
    expect([code, json.totalSize]).toEqual([status.OK, 1]);
  });

  test('frees the reader of a stream that its client cancels', async () => {
    const other = await own.start();
    await describeMailbox(other, 'idle');
    const { path, responseDeserialize } = A2AService.sendStreamingMessage;
    const open = () =>
      other.client
        .makeServerStreamRequest(
          path,
          same,
          responseDeserialize,
          encode({}, 'idle'),
          Metadata.fromHttp2Headers({ 'a2a-version': '1.0' }),
        )
        .on('error', () => {});
    const readers = async (): Promise<string | undefined> =>
      /^\w+_readers (\d+)/m.exec((await new HttpClient(other.embedded.httpPort).get('/metrics')).text)?.[1];
    const call = open();
    await until(async () => (await readers()) === '1');
    call.cancel();
    await until(async () => (await readers()) === '0');
  });
});

describe('a stream over HTTP', () => {
  const STREAM = {
    method: 'POST',
    headers: V1,
    body: envelope('SendStreamingMessage', { message: message('') }),
  };

  test('ends with an error when its broker stops, and a waiting send gets its task', async () => {
    const stopping = await own.start();
    await describeMailbox(stopping, 'idle');
    const client = new HttpClient(stopping.embedded.httpPort);
    const waiting = client.post('/a2a/idle/', envelope('SendMessage', { message: message('') }), V1);
    const response = await client.open('/a2a/idle/', STREAM);
    const stream = follow(response);
    await until(async () => (await client.get('/a2a/idle/tasks', { headers: V1 })).json.totalSize === 2);
    await Promise.all([stopping.stop(), stream.closed]);
    const unavailable = { id: 7, error: { code: -32603, data: [{ reason: 'UNAVAILABLE' }] } };
    expect([response.complete, dataIn(stream.text).at(-1)]).toMatchObject([true, unavailable]);
    expect((await waiting).json.result.task.status.state).toBe('TASK_STATE_SUBMITTED');
  });

  test('holds its task within the buffer budget until its client leaves', async () => {
    const small = await own.start({ http: { apiMaxBufferBytes: '1MiB' } });
    await describeMailbox(small, 'idle');
    const client = new HttpClient(small.embedded.httpPort, { headers: V1 });
    const body = JSON.stringify({
      message: message('a'.repeat(600_000)),
      configuration: { returnImmediately: true },
    });
    const path = `/a2a/idle/tasks/${(await client.post('/a2a/idle/message:send', body)).json.task.id}`;
    const subscription = (await client.open(`${path}:subscribe`)).resume();
    const get = (): Promise<Reply> => client.get(`${path}?historyLength=0`);
    expect(await get()).toMatchObject({
      status: 429,
      text: expect.stringContaining('http.apiMaxBufferBytes'),
    });
    subscription.destroy();
    await until(async () => (await get()).status === 200);
  });
});

type Json = ReturnType<typeof JSON.parse>;

function pathOf(mailbox: string): string {
  return `/a2a/${encodeURIComponent(mailbox)}/`;
}

function message(text: string): object {
  return { messageId: crypto.randomUUID(), role: 'ROLE_USER', parts: [{ text }] };
}

function legacyMessage(part: object): object {
  return { kind: 'message', messageId: crypto.randomUUID(), role: 'user', parts: [part] };
}

function envelope(method: string, params: object): string {
  return JSON.stringify({ jsonrpc: '2.0', id: 7, method, params });
}

function dataIn(stream: string): Json[] {
  return [...stream.matchAll(/^data: (.*)$/gm)].map(([, data]) => JSON.parse(data!));
}

function describeMailbox(at: TestBroker, mailbox: string, headers = {}): Promise<unknown> {
  return at.call(Registry.method.putCard, { mailbox, card: { description: 'Waits.' } }, headers);
}

async function expectNoTask(): Promise<void> {
  expect((await http.get(`${pathOf(STRICT)}tasks`, { headers: V1 })).json).toMatchObject({ totalSize: 0 });
}

function same(bytes: Buffer): Buffer {
  return bytes;
}

/** Calls SendMessage with any bytes, and returns the status with its `google.rpc.ErrorInfo`. */
function sendOverGrpc(
  at: TestBroker,
  request: Buffer,
  headers: Record<string, string> = { 'a2a-version': '1.0' },
): Promise<{ code: number; details?: string; info?: object }> {
  return new Promise((resolve) => {
    const { path } = A2AService.sendMessage;
    at.client.makeUnaryRequest(path, same, same, request, Metadata.fromHttp2Headers(headers), (error) => {
      if (!error) return resolve({ code: status.OK });
      const { code, details, metadata } = error;
      const [info] = decodeStatus(metadata.get(GRPC_STATUS_DETAILS_BIN)[0] as Buffer).details;
      resolve({ code, details, info: decodeErrorInfo(info!.value) });
    });
  });
}
