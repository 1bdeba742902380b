import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { brokers, sharedBroker } from '../../support/brokers/broker.ts';
import { eventsIn, follow, HttpClient, replyOf } from '../../support/clients/http-api.ts';
import { scriptedWorker } from '../../support/clients/http-task.ts';
import { until } from '../../support/inbox.ts';

const JSON_TYPE = { 'content-type': 'application/json' };
const EVENTS = { accept: 'text/event-stream' };
const TIME = expect.stringMatching(/^\d{4}-\d\d-\d\dT[\d:.]+Z$/);

const shared = sharedBroker();
const own = brokers();
let http: HttpClient;
let hub: Hub;

beforeAll(async () => {
  const { httpPort, grpcPort } = shared.broker.embedded;
  http = new HttpClient(httpPort);
  hub = await connect({ address: `127.0.0.1:${grpcPort}`, agent: 'worker', logger: silent });
  await hub.work('upper', (task) => task.payload.toString().toUpperCase());
  await hub.work('asking', (_task, { inputs, suspend }) => {
    if (inputs.length === 0) suspend('Which one?');
    return 'thanks';
  });
  await hub.work('failing', () => Promise.reject(new Error('out of paper')));
});

afterAll(() => hub.close({ graceMs: 0 }));

async function eventsOf(task: string, query = '', headers = {}) {
  return eventsIn((await http.get(`${task}/events${query}`, { headers })).text);
}

async function suspendedTask(): Promise<string> {
  return (await http.post('/v1/mailboxes/asking/tasks?wait=1m')).headers.location!;
}

describe('publishing', () => {
  test('a publish answers 202 with the id and the location of the queued task', async () => {
    const { status, json, headers } = await http.post('/v1/mailboxes/type:idle/tasks', 'hello');
    expect([status, json]).toEqual([202, { id: expect.any(String), mailbox: 'type:idle' }]);
    expect((await http.get(headers.location!)).json).toEqual({
      ...json,
      state: 'queued',
      type: 'idle',
      priority: 'medium',
      maxAttempts: 5,
      attempts: 0,
      acceptedAt: TIME,
    });
  });

  test('the worker gets the body, its content type, the options and the trace context', async () => {
    const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01';
    const query = 'type=plan&requester=ann&priority=high&context=c1&header=a=b=c&header=d%20e=&maxAttempts=2';
    const payload = Buffer.of(0, 255, 10);
    await http.post(`/v1/mailboxes/options/tasks?${query}`, payload, {
      'content-type': 'image/png',
      traceparent,
    });
    const { promise, resolve } = Promise.withResolvers();
    await hub.work('options', (task) => resolve(task));
    expect(await promise).toMatchObject({
      type: 'plan',
      requester: 'ann',
      priority: 'high',
      contextId: 'c1',
      contentType: 'image/png',
      headers: { a: 'b=c', 'd e': '', traceparent },
      payload,
    });
  });

  test('delay and ttl are durations from the time of acceptance', async () => {
    const { json } = await http.get(await http.publish('later', '', 'delay=1h&ttl=2h'));
    expect(json.state).toBe('delayed');
    expect(Date.parse(json.deadline) - Date.parse(json.notBefore)).toBe(3_600_000);
  });

  test('no result is left in the reply mailbox of the requester', async () => {
    await http.post('/v1/mailboxes/upper/tasks?requester=quiet&wait=1m', 'a');
    expect((await http.get('/v1/mailboxes?prefix=reply:quiet')).json.mailboxes).toEqual([]);
  });

  test.each([
    'a/b',
    'a/../b',
    '100%',
    '%2F',
    'two words',
    'a.b',
    '...',
    'a?b&c=d+e',
    'k:v',
    'größe 🙂',
    'a\u2028b',
  ])('the name %j works as a mailbox and as an id', async (name) => {
    const key = { 'idempotency-key': Buffer.from(name).toString('latin1') };
    const { headers } = await http.post(`/v1/mailboxes/${encodeURIComponent(name)}/tasks`, Buffer.of(1), key);
    expect((await http.get(headers.location!)).json).toMatchObject({ id: name, mailbox: name });
  });

  test('a repeated Idempotency-Key attaches to the existing task', async () => {
    const key = { 'idempotency-key': 'once' };
    const first = await http.post('/v1/mailboxes/upper/tasks?wait=1m', 'first', key);
    const again = await http.post('/v1/mailboxes/upper/tasks?wait=1m', 'first', key);
    const streamed = await http.post('/v1/mailboxes/upper/tasks', 'first', { ...key, ...EVENTS });
    expect(again.json).toEqual(first.json);
    expect(eventsIn(streamed.text)).toMatchObject([{ event: 'end', data: { result: { text: 'FIRST' } } }]);
  });
});

describe('waiting for the result', () => {
  test('wait answers 200 with the result, which GET then has too', async () => {
    const { status, json, headers } = await http.post('/v1/mailboxes/upper/tasks?wait=1m', 'hello');
    const ended = {
      state: 'succeeded',
      result: { text: 'HELLO' },
      executor: 'worker',
      attempts: 1,
      finishedAt: TIME,
    };
    expect([status, json]).toMatchObject([200, ended]);
    const later = await http.get(`${headers.location}?payload=true`);
    expect(later.json).toMatchObject({ ...json, payload: { text: 'hello' }, acceptedAt: TIME });
    expect((await http.get(headers.location!)).json).not.toHaveProperty('payload');
  });

  test('a failed task is a 200 with its error, and has the same state as a dead letter', async () => {
    const { status, json, headers } = await http.post('/v1/mailboxes/failing/tasks?wait=1m&maxAttempts=1');
    const failed = { mailbox: 'failing', state: 'failed', error: expect.stringContaining('out of paper') };
    expect([status, json]).toMatchObject([200, failed]);
    expect((await http.get(headers.location!)).json).toMatchObject({ ...failed, deadLetter: {} });
  });

  test('a wait that runs out answers 202 with the state', async () => {
    const { status, json } = await http.post('/v1/mailboxes/nobody/tasks?wait=10ms');
    expect([status, json.state]).toEqual([202, 'queued']);
  });

  test('a wait that meets a question answers 202 with the question', async () => {
    const { status, json } = await http.post('/v1/mailboxes/asking/tasks?wait=1h');
    expect([status, json]).toMatchObject([
      202,
      { state: 'suspended', question: { number: 2, text: 'Which one?' } },
    ]);
  });

  test('a wait for a task whose question is answered continues to the result', async () => {
    const key = { 'idempotency-key': 'asked' };
    const { headers } = await http.post('/v1/mailboxes/asking/tasks?wait=1h', '', key);
    await http.post(`${headers.location}/input`, 'this one');
    const { json } = await http.post('/v1/mailboxes/asking/tasks?wait=1h', '', key);
    expect(json.result.text).toBe('thanks');
  });

  test('the output of an agent that only streams is its result, and precedes its question', async () => {
    await hub.work('streaming', async (_task, { inputs, emit, suspend }) => {
      for (const text of inputs.length === 0 ? ['A ', 'or B.'] : [' Done.']) await emit(text);
      if (inputs.length === 0) suspend('Which one?');
    });
    const wait = () => http.post('/v1/mailboxes/streaming/tasks?wait=1m', '', { 'idempotency-key': 'one' });
    const { json, headers } = await wait();
    expect(json).toMatchObject({ output: { text: 'A or B.' }, question: { text: 'Which one?' } });
    const task = headers.location!;
    await http.post(`${task}/input`, 'A');
    expect((await wait()).json.result.text).toBe('A or B. Done.');
    const { token } = (await http.post(`${task}/tokens`)).json;
    expect((await http.get(`${task}?token=${token}`)).json.result.text).toBe('A or B. Done.');
    expect((await http.get(`${task}/result`)).text).toBe('A or B. Done.');
    expect((await eventsOf(task)).at(-1)!.data).not.toHaveProperty('result');
  });

  test('an integer of 64 bits keeps its digits in a payload, a chunk, an input and a result', async () => {
    const json = '{"id":18446744073709551615}';
    await hub.work('echoing', async (task, { inputs, emit, suspend }) => {
      if (inputs.length > 0) return inputs[0]!.json();
      await emit(task.json());
      return suspend('Again?');
    });
    const { text, headers } = await http.post('/v1/mailboxes/echoing/tasks?wait=1m', json, JSON_TYPE);
    expect(text).toContain(`"output":{"json":${json}`);
    await http.post(`${headers.location!}/input`, json, JSON_TYPE);
    expect((await http.get(`${headers.location!}/events`)).text.split(json)).toHaveLength(4);
    expect((await http.get(`${headers.location!}?payload=true`)).text.split(json)).toHaveLength(3);
  });

  test('a result that looks like a page is served as inert JSON', async () => {
    const { headers, json } = await http.post('/v1/mailboxes/upper/tasks?wait=1m', '<script>', {
      'content-type': 'text/html',
      accept: 'text/html',
    });
    expect(json.result.text).toBe('<SCRIPT>');
    expect(headers).toMatchObject({
      'content-type': 'application/json',
      'x-content-type-options': 'nosniff',
      'content-security-policy': expect.stringContaining('sandbox'),
      'cache-control': 'no-store',
    });
  });
});

describe('events', () => {
  let ended: string;

  beforeAll(async () => {
    await hub.work('mixed', async function* () {
      yield 'one\n\nid: 9\r';
      yield { two: 2 };
      yield Uint8Array.of(3);
      return 'done';
    });
    ended = (await http.post('/v1/mailboxes/mixed/tasks?wait=1m')).headers.location!;
  });

  test('an ended task has its attempt, its text, JSON and byte chunks, and its end', async () => {
    expect(await eventsOf(ended)).toEqual([
      { id: 1, event: 'attempt', data: { attempt: 1, executor: 'worker', at: TIME } },
      { id: 2, event: 'output', data: { text: 'one\n\nid: 9\r' } },
      { id: 3, event: 'output', data: { json: { two: 2 } } },
      { id: 4, event: 'output', data: { data: 'Aw==' } },
      {
        id: 5,
        event: 'end',
        data: expect.objectContaining({
          state: 'succeeded',
          result: expect.objectContaining({ text: 'done' }),
        }),
      },
    ]);
  });

  test.each([
    ['Last-Event-ID', '', { 'last-event-id': '3' }],
    ['?after', '?after=3', {}],
    ['Last-Event-ID, which overrides ?after', '?after=1', { 'last-event-id': '3' }],
  ])('a stream resumes by %s', async (_how, query, headers) => {
    expect((await eventsOf(ended, query, headers)).map(({ id }) => id)).toEqual([4, 5]);
  });

  test.each(['5', '99'])('the cursor %s, at or past the end, gets 204', async (cursor) => {
    expect((await http.get(`${ended}/events`, { headers: { 'last-event-id': cursor } })).status).toBe(204);
  });

  test('a publish that accepts events streams each chunk as it is emitted, unbuffered', async () => {
    const script = await scriptedWorker(hub, 'live');
    const response = await http.open('/v1/mailboxes/live/tasks', { method: 'POST', headers: EVENTS });
    expect(response.headers).toMatchObject({
      'content-type': 'text/event-stream',
      'x-accel-buffering': 'no',
      location: expect.stringContaining('/v1/mailboxes/live/tasks/'),
    });
    const stream = follow(response);
    await until(() => stream.text.includes(': keep-alive\n\n'));
    script.push('first');
    await until(() => stream.text.includes('first'));
    script.push(null);
    await stream.closed;
    expect(eventsIn(stream.text).map(({ event }) => event)).toEqual(['attempt', 'output', 'end']);
  });

  test('a streaming publish that is repeated with Last-Event-ID resumes, and never starts a task', async () => {
    await hub.work('counting', async function* () {
      yield* ['one', 'two'];
    });
    const publish = (headers: Record<string, string>) =>
      http.post('/v1/mailboxes/counting/tasks', 'go', { ...EVENTS, ...headers });
    const resume = (key: string, after: number) =>
      publish({ 'idempotency-key': key, 'last-event-id': String(after) });
    const events = eventsIn((await publish({ 'idempotency-key': 'known' })).text);
    expect(eventsIn((await resume('known', 2)).text)).toEqual(events.slice(2));
    expect((await resume('known', events.length)).status).toBe(204);
    expect((await resume('forgotten', 2)).status).toBe(404);
    expect((await publish({ 'last-event-id': '2' })).json).toMatchObject({
      status: 400,
      field: 'last-event-id',
    });
  });

  test('HEAD of a running stream answers with the headers', async () => {
    const { status, headers } = await http.get(`${await http.publish('nobody')}/events`, { method: 'HEAD' });
    expect([status, headers['content-type']]).toEqual([200, 'text/event-stream']);
  });

  test('a stopping broker ends streams and waits so that their clients can continue', async () => {
    const broker = await own.start();
    const client = new HttpClient(broker.embedded.httpPort);
    const response = await client.open(`${await client.publish('nobody')}/events`);
    const waiting = client.post('/v1/mailboxes/nobody/tasks?wait=1h', '', { 'idempotency-key': 'waiting' });
    await until(async () => (await client.get('/v1/mailboxes/nobody/tasks/waiting')).status === 200);
    const [stream, wait] = await Promise.all([replyOf(response), waiting, broker.stop()]);
    expect([stream.status, eventsIn(stream.text)]).toEqual([200, []]);
    expect([wait.status, wait.json.id]).toEqual([202, 'waiting']);
  });
});

describe('input and cancellation', () => {
  test.each([
    ['text', 'the red one', { 'content-type': 'application/x-www-form-urlencoded' }, { text: 'the red one' }],
    ['JSON', '{\n"n": 1}', JSON_TYPE, { json: { n: 1 } }],
    ['bytes', Buffer.of(255), { 'content-type': 'image/png' }, { data: '/w==', contentType: 'image/png' }],
  ])('an input of %s resumes the task, and is an event', async (_kind, body, headers, content) => {
    const task = await suspendedTask();
    const reply = await http.post(`${task}/input?question=2`, body, { ...headers, 'idempotency-key': 'i1' });
    expect([reply.status, reply.json]).toEqual([200, { number: 3, duplicate: false }]);
    expect((await eventsOf(task, '?after=1')).slice(0, 2)).toEqual([
      { id: 2, event: 'question', data: { text: 'Which one?', at: TIME } },
      { id: 3, event: 'input', data: { id: 'i1', ...content, at: TIME, answeredBy: 'loopback' } },
    ]);
  });

  test('an input that is sent again is a duplicate, and another one is a conflict', async () => {
    const task = await suspendedTask();
    const send = (id: string) => http.post(`${task}/input`, 'yes', { 'idempotency-key': id });
    await send('first');
    expect((await send('first')).json).toEqual({ number: 3, duplicate: true });
    expect((await send('second')).status).toBe(409);
  });

  test.each([
    ['invalid JSON', '', '{', JSON_TYPE, 400],
    ['text that is not UTF-8', '', Buffer.of(255), {}, 400],
    ['the answer to another question', '?question=7', 'yes', {}, 409],
    ['an input above limits.chunkBytes', '', 'x'.repeat(2 ** 21), {}, 413],
  ])('%s is refused, and the task keeps waiting', async (_what, query, body, headers, status) => {
    const task = await suspendedTask();
    expect((await http.post(`${task}/input${query}`, body, headers)).status).toBe(status);
    expect((await http.get(task)).json.state).toBe('suspended');
  });

  test('a cancellation ends the stream with its reason, and a second one is too late', async () => {
    const task = await http.publish('nobody');
    const response = await http.open(`${task}/events`);
    expect((await http.post(`${task}/cancel?reason=enough`)).json).toEqual({ outcome: 'cancelled' });
    expect(eventsIn((await replyOf(response)).text)).toMatchObject([
      { data: { state: 'cancelled', error: 'enough' } },
    ]);
    expect((await http.post(`${task}/cancel`)).json).toEqual({ outcome: 'too_late' });
  });
});

describe('search and administration', () => {
  test('search filters ended tasks, and pages them newest first', async () => {
    for (const word of ['plum', 'pear', 'peach'])
      await http.post('/v1/mailboxes/upper/tasks?wait=1m&context=fruit&header=kind=tree', word);
    const search = async (query: string) => (await http.get(`/v1/tasks?context=fruit&${query}`)).json;
    const found = async (query: string) =>
      (await search(query)).tasks.map(({ payload }: never) => payload['text']);
    await until(async () => (await found('')).length === 3);
    expect(await found('mailbox=upper&state=failed,succeeded&header=kind=tree')).toEqual([
      'peach',
      'pear',
      'plum',
    ]);
    expect(await found('text=plum')).toEqual(['plum']);
    for (const filter of ['type', 'requester', 'executor', 'idPrefix', 'mailbox'])
      expect([filter, await found(`${filter}=other`)]).toEqual([filter, []]);
    expect(await found('state=failed')).toEqual([]);
    expect(await found('until=1970-01-01T00:00:00Z')).toEqual([]);
    const { nextPageToken } = await search('pageSize=2');
    expect(await found(`pageSize=2&pageToken=${encodeURIComponent(nextPageToken)}`)).toEqual(['plum']);
  });

  test('mailboxes, agents and the cluster are described', async () => {
    await http.publish('counted');
    expect((await http.get('/v1/mailboxes?prefix=counted')).json).toMatchObject({
      mailboxes: [{ mailbox: 'counted', queued: 1, workers: 0 }],
    });
    expect((await http.get('/v1/agents?prefix=worker')).json.agents).toContainEqual(
      expect.objectContaining({ agent: 'worker', mailbox: 'upper', connected: true, attachedAt: TIME }),
    );
    expect((await http.get('/v1/cluster')).json).toMatchObject({
      log: 'memory',
      durability: 'memory',
      brokers: [{ id: shared.broker.broker.id, shards: 4 }],
    });
  });

  test('dead letters can be listed, replayed and deleted', async () => {
    const worker = await hub.work('doomed', () => Promise.reject(new Error('no')));
    for (const id of ['a', 'b', 'c'])
      await http.post('/v1/mailboxes/doomed/tasks?wait=1m&maxAttempts=1', id, { 'idempotency-key': id });
    await worker.close();
    const path = '/v1/mailboxes/doomed/dead-letters';
    expect((await http.post(`${path}/replay?id=a`)).json).toEqual({ replayed: 1 });
    expect((await http.get(`${path}?id=b`, { method: 'DELETE' })).json).toEqual({ purged: 1 });
    expect((await http.get(`${path}?payload=true`)).json.tasks).toMatchObject([
      { id: 'c', mailbox: 'doomed', state: 'failed', payload: { text: 'c' } },
    ]);
    expect((await http.get('/v1/mailboxes/doomed/tasks/a')).json.state).toBe('queued');
  });

  test('the header agenthub-namespace selects the namespace', async () => {
    const headers = { 'agenthub-namespace': 'acme' };
    const task = (await http.post('/v1/mailboxes/upper/tasks', '', headers)).headers.location!;
    expect((await http.get(task)).status).toBe(404);
    expect((await http.get(task, { headers })).json).toMatchObject({ mailbox: 'upper', state: 'queued' });
  });

  test('the OpenAPI document requires only the parameters in the path, the limit of a throttle, the step of a replay, and the key of a cancellation', async () => {
    const { json } = await http.get('/v1/openapi.json');
    const operations = Object.values<object>(json.paths).flatMap((methods) => Object.values(methods));
    const required = operations.flatMap(({ parameters }) => parameters).filter((one) => one.required);
    expect(new Set(required.map(({ name }) => name))).toEqual(
      new Set(['mailbox', 'mailboxes', 'broker', 'id', 'number', 'limit', 'step', 'fairnessKey']),
    );
  });

  test('the OpenAPI document describes parameters and events', async () => {
    const { json } = await http.get('/v1/openapi.json');
    expect(json.paths['/v1/mailboxes/{mailbox}/tasks'].post.parameters).toContainEqual(
      expect.objectContaining({
        name: 'maxAttempts',
        required: false,
        schema: expect.objectContaining({ type: 'integer' }),
      }),
    );
    expect(json.components.schemas.EndEvent.required).toContain('state');
  });
});

describe('request bodies', () => {
  const GZIP = { 'content-encoding': 'gzip' };
  const MIB = 2 ** 20;

  test('a payload, an input and a card may be compressed with gzip', async () => {
    const published = await http.post('/v1/mailboxes/upper/tasks?wait=1m', gzipSync('hello'), GZIP);
    expect(published.json.result.text).toBe('HELLO');
    const task = await suspendedTask();
    await http.post(`${task}/input`, gzipSync('[1]'), { ...JSON_TYPE, ...GZIP });
    expect((await eventsOf(task)).find(({ event }) => event === 'input')!.data).toMatchObject({ json: [1] });
    const body = gzipSync('{"description":"Zipped"}');
    await http.get('/v1/mailboxes/zipped/card', { method: 'PUT', headers: GZIP, body });
    expect((await http.get('/v1/mailboxes/zipped/card')).json.description).toBe('Zipped');
  });

  test('a payload that is large only after decompression becomes an upload', async () => {
    const { headers } = await http.post('/v1/mailboxes/idle/tasks', gzipSync(Buffer.alloc(5 * MIB)), GZIP);
    expect((await http.get(`${headers.location!}?payload=true`)).json.payload.large.bytes).toBe(5 * MIB);
  });

  test.each([
    ['too large after decompression', gzipSync(Buffer.alloc(5 * MIB)), 413, 'limits.chunkBytes'],
    ['truncated', gzipSync('[1]').subarray(0, -1), 400, 'body: is not valid gzip'],
    ['not gzip', Buffer.from('[1]'), 400, 'body: is not valid gzip'],
    ['too deep, before it is parsed', gzipSync('['.repeat(MIB / 4)), 400, 'body: is nested more than'],
  ])('a gzip body is refused if it is %s', async (_, body, status, detail) => {
    const { json } = await http.post('/v1/mailboxes/a/tasks/b/input', body, { ...JSON_TYPE, ...GZIP });
    expect(json).toMatchObject({ status, detail: expect.stringContaining(detail) });
  });
});

describe('errors', () => {
  test.each([
    ['POST /v1/mailboxes/a/tasks?wait=soon', 400, 'wait: use a duration'],
    ['POST /v1/mailboxes/a/tasks?wiat=1s', 400, 'wiat: unknown parameter'],
    ['POST /v1/mailboxes/a/tasks?maxAttempts=', 400, 'maxAttempts: '],
    ['POST /v1/mailboxes/a/tasks?header=a', 400, 'header: must be name=value'],
    ['POST /v1/mailboxes/a/tasks?type=a&type=b', 400, 'type: '],
    ['POST /v1/mailboxes/a/tasks?durability=synced', 409, 'memory'],
    ['POST /v1/mailboxes/*/tasks', 400, 'broadcast'],
    ['POST /v1/mailboxes/a%0Ab/tasks', 400, 'control characters'],
    ['POST /v1/mailboxes/100%/tasks', 400, 'percent-encoded'],
    ['POST /v1/mailboxes/%2e%2e/tasks', 400, 'dot segment'],
    ['POST /v1/mailboxes/a/b/tasks', 404, '%2F'],
    ['GET /v1/mailboxes/a/tasks/unknown', 404, 'no task unknown in a'],
    ['GET /v1/mailboxes/a/tasks/unknown/events', 404, 'no task unknown in a'],
    ['GET /v1/mailboxes/a/tasks/unknown/events?after=-1', 400, 'after: '],
    ['POST /v1/mailboxes/a/tasks/unknown/input', 404, 'no task unknown in a'],
    ['POST /v1/mailboxes/a/tasks/unknown/cancel', 404, 'no task unknown in a'],
    ['GET /v1/tasks?since=yesterday', 400, 'since: '],
    ['DELETE /v1/mailboxes/a/dead-letters?id=', 400, 'id: '],
    ['PUT /v1/cluster', 405, 'use GET, HEAD'],
  ])('%s is a problem with status %i', async (call, status, detail) => {
    const [method, path] = call.split(' ');
    const reply = await http.get(path!, { method });
    expect([reply.status, reply.headers['content-type']]).toEqual([status, 'application/problem+json']);
    expect(reply.json).toMatchObject({
      status,
      title: expect.any(String),
      detail: expect.stringContaining(detail),
    });
  });

  test.each([
    ['idempotency-key', '..'],
    ['idempotency-key', '\xff'],
    ['content-encoding', 'br'],
  ])('a publish with %s: %j is refused, naming the header', async (field, value) => {
    const { json } = await http.post('/v1/mailboxes/a/tasks', Buffer.of(1), { [field]: value });
    expect(json).toMatchObject({ status: 400, field });
  });

  test('responses are counted by status', async () => {
    await http.get('/v1/cluster', { method: 'PUT' });
    expect((await http.get('/metrics')).text).toMatch(
      /^agenthub_http_api_responses_total\{status="405"\} [1-9]/m,
    );
  });
});
