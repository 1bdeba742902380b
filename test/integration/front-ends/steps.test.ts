/** What the HTTP API and the command line show of a journal, and to whom. The worker writes its frames itself. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { create, toBinary } from '@bufbuild/protobuf';
import { status } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StepState } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { ContentSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { Agent } from '../../support/clients/agent.ts';
import { textContent } from '../../support/clients/event-text.ts';
import { eventsIn, HttpClient } from '../../support/clients/http-api.ts';

const POLICY = `
rules:
  - { who: ['token:backend', 'token:tenant'], be: [backend], publish: ['*'], work: ['*'], manage: ['*'] }
  - { who: ['token:worker'], work: ['type:*'] }
  - { who: ['token:listener'], read: ['reply:backend'] }
`;
const tokenOf = (name: string) => `the-secret-token-of-${name}`;
const as = (name: string) => ({ authorization: `Bearer ${tokenOf(name)}` });

let dir: string;
let broker: TestBroker;
const agents: Agent[] = [];

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-steps-'));
  const tokens = ['backend', 'worker', 'listener'].map((name) => `${tokenOf(name)} ${name}`);
  writeFileSync(join(dir, 'tokens'), [...tokens, `${tokenOf('tenant')} tenant namespace=acme`].join('\n'));
  writeFileSync(join(dir, 'policy.yaml'), POLICY);
  broker = new TestBroker({
    auth: { tokensFile: join(dir, 'tokens'), policyFile: join(dir, 'policy.yaml') },
    delivery: { backoffInitialMs: '0' },
    session: { timeoutMs: '5m' },
  });
  await broker.start();
});
afterEach(() => Promise.all(agents.splice(0).map((agent) => agent.drop())));
afterAll(async () => {
  await broker.remove();
  rmSync(dir, { recursive: true });
});

const http = (name = 'backend') => new HttpClient(broker.embedded.httpPort, { headers: as(name) });
const resultOf = (text: string) => toBinary(ContentSchema, create(ContentSchema, textContent(text)));
const chunk = (text: string, step = '', repeated = false) => ({ ...textContent(text), step, repeated });

function finished(id: string, text: string, more = {}) {
  const result = resultOf(text);
  const name = id.split('/').at(-1)!;
  return { id, name, state: StepState.SUCCEEDED, result, resultBytes: result.length, ...more };
}

/** Publishes the task `t`, and holds it. `next` waits for its next delivery. */
async function held(mailbox: string, { user = 'backend', query = '' } = {}) {
  const agent = await Agent.connect(broker, { readsJournals: true }, tokenOf(user));
  agents.push(agent);
  expect(await agent.attach(1, mailbox)).toMatchObject({ code: 0 });
  const tasks = `/v1/mailboxes/${mailbox}/tasks`;
  const publish = (more = '') =>
    http(user).post(`${tasks}?${query}${more}`, 'go', { 'idempotency-key': 't' });
  await publish();
  let { lease } = await agent.delivery();
  let number = 0;
  const settled = async () => expect((await agent.settled()).refused).toEqual([]);
  return {
    agent,
    publish,
    path: `${tasks}/t`,
    lease: () => ({ sessionId: agent.sessionId, lease }),
    async next() {
      ({ lease } = await agent.delivery());
      number = 0;
    },
    async write(write: object) {
      expect((await agent.write({ lease, number: ++number, ...write })).refused).toEqual([]);
    },
    suspend: (suspension: object) => (agent.suspend(lease, suspension), settled()),
    fail: (failure: object) => (agent.fail(lease, failure), settled()),
    complete: () => (agent.complete(lease), settled()),
  };
}

const FAILED = { state: StepState.FAILED, error: { type: 'Error', message: 'declined' } };
const APPROVAL = { step: 'q', question: textContent('Refund?'), schema: '{"type":"boolean"}' };

describe('the HTTP API', () => {
  test('streams, lists and pages a run with every kind of step', async () => {
    const task = await held('type:all');
    const [api, { path }] = [http(), task];
    const large = resultOf('x'.repeat(1000));
    await task.write({
      chunks: [chunk('Hm', 'plan/model')],
      parts: [{ step: 'plan', result: large.subarray(0, 600) }],
      steps: [
        finished('plan/model', 'draft', { cost: 7, durationMs: 30, chunkCount: 1 }),
        finished('plan', '', { key: 'k', result: large.subarray(600), resultBytes: large.length }),
        { id: 'pay', name: 'pay', ...FAILED },
      ],
    });
    expect((await api.post(`${path}/input?name=paid`, 'early')).json).toMatchObject({ number: 7 });
    await task.suspend({ ...APPROVAL, timeoutMs: 60_000n });
    expect((await api.get(`${path}?explain=true`)).json).toMatchObject({
      hasSteps: true,
      question: { number: 8, step: 'q', schema: { type: 'boolean' }, timeoutAt: expect.any(String) },
      wait: { cause: 'input', until: expect.any(String) },
    });
    expect((await api.post(`${path}/input`, 'maybe')).json).toMatchObject({
      status: 400,
      detail: expect.stringContaining('must have the type "boolean"'),
    });
    await api.post(`${path}/input?question=8`, 'true');
    await task.next();
    await task.suspend({ step: 'r', question: textContent('Waiting'), inputName: 'paid' });
    await task.next();
    await task.suspend({ step: 's', sleepMs: 60_000n });
    expect((await api.get(`${path}?explain=true&actions=true`)).json).toMatchObject({
      state: 'delayed',
      wait: { cause: 'sleep' },
      actions: ['cancel', 'wake'],
    });
    expect((await api.get(`${path}/steps/11`)).json).toMatchObject({
      state: 'waiting',
      until: expect.any(String),
    });
    expect((await api.post(`${path}/wake`)).status).toBe(204);
    await task.next();
    expect((await api.post(`${path}/wake`)).status).toBe(409);
    await task.complete();

    const events = eventsIn((await api.get(`${path}/events`)).text);
    expect(events.map(({ id, event }) => `${id} ${event}`).join()).toBe(
      '1 attempt,2 output,3 stepPart,4 step,5 step,6 step,7 earlyInput,8 question,9 input,10 wait,11 wait,12 wait,13 end',
    );
    expect({ ...events.map(({ data }) => data) }).toMatchObject({
      1: { text: 'Hm', step: 'plan/model' },
      3: { id: 'plan/model', name: 'model', state: 'succeeded', cost: 7, durationMs: 30 },
      5: { state: 'failed', error: { message: 'declined' } },
      6: { name: 'paid', text: 'early' },
      9: { inputNumber: 7, inputName: 'paid' },
      11: { step: 's', woken: true },
    });
    const resumed = await api.get(`${path}/events`, { headers: { 'last-event-id': 3 } });
    expect(eventsIn(resumed.text)).toEqual(events.slice(3));

    const { steps } = (await api.get(`${path}/steps`)).json;
    expect(steps).toMatchObject([
      { number: 4, kind: 'step', name: 'model', depth: 1, cost: 7, state: 'succeeded' },
      { number: 5, name: 'plan', key: 'k', resultBytes: large.length },
      { number: 6, state: 'failed', error: { message: 'declined' } },
      { number: 8, kind: 'ask', question: { text: 'Refund?' }, state: 'succeeded' },
      { number: 10, kind: 'receive', name: 'paid', state: 'succeeded' },
      { number: 11, kind: 'sleep', state: 'succeeded' },
    ]);
    expect(Date.parse(steps[0].endedAt) - Date.parse(steps[0].startedAt)).toBe(30);
    expect(JSON.stringify([events, steps])).not.toContain('draft');
    const paged = [];
    for (let token = ''; token !== undefined;) {
      const { json } = await api.get(`${path}/steps?pageSize=1&pageToken=${token}`);
      paged.push(...json.steps);
      token = json.nextPageToken;
    }
    expect(paged).toEqual(steps);
    const read = await Promise.all(steps.map(({ number }) => api.get(`${path}/steps/${number}`)));
    expect(read.map(({ json }) => json.result)).toEqual([
      { text: 'draft' },
      { text: 'x'.repeat(1000) },
      undefined,
      { json: true },
      { text: 'early' },
      undefined,
    ]);
    for (const number of [2, 12, 99]) expect((await api.get(`${path}/steps/${number}`)).status).toBe(404);
  });

  test('a wait ends at a question that is not the last event, and a result has repeated chunks once', async () => {
    const task = await held('type:waits');
    await task.write({ chunks: [chunk('Plan. ', 'a')], steps: [finished('a', '', { chunkCount: 1 })] });
    await task.fail({ error: 'crash', retryable: true });
    await task.next();
    await task.write({ chunks: [chunk('Plan. ', 'a', true)] });
    await task.suspend(APPROVAL);
    await http().post(`${task.path}/input?name=later`, 'early');
    expect((await task.publish('wait=1h')).json).toMatchObject({
      question: { text: 'Refund?' },
      output: { text: 'Plan. ' },
    });
    await http().post(`${task.path}/input`, 'false');
    await task.next();
    await task.write({ chunks: [chunk('No.')] });
    await task.complete();
    expect((await task.publish('wait=1h')).json.result).toMatchObject({ text: 'Plan. No.' });
    const events = eventsIn((await http().get(`${task.path}/events`)).text);
    expect(events[4]!.data).toEqual({ text: 'Plan. ', step: 'a', repeated: true });
  });

  test('a question that has timed out, and one whose task was cancelled, are not listed as waiting', async () => {
    const task = await held('type:unanswered');
    await task.suspend({ ...APPROVAL, timeoutMs: 1n });
    await task.next();
    await task.suspend({ ...APPROVAL, step: 'again' });
    await http().post(`${task.path}/cancel`);
    expect((await http().get(`${task.path}/steps`)).json.steps).toMatchObject([
      { state: 'timedOut' },
      { state: 'abandoned' },
    ]);
    const events = eventsIn((await http().get(`${task.path}/events`)).text);
    expect(events[2]!.data).toMatchObject({ json: null, timedOut: true });
  });

  test.each([
    ['GET', 'steps?pageToken=x', 'pageToken'],
    ['GET', 'steps/0', 'number'],
    ['GET', 'steps/4294967296', 'number'],
    ['POST', 'input?name=', 'name'],
    ['POST', 'input?name=a&question=2', 'name'],
    ['POST', `input?name=${'n'.repeat(257)}`, 'name'],
  ])('%s %s is refused, and the error names the parameter', async (method, rest, field) => {
    const { json } = await http().get(`/v1/mailboxes/any/tasks/t/${rest}`, { method });
    expect(json).toMatchObject({ status: 400, field });
  });
});

describe('access', () => {
  test('the results of steps need the permissions for both the events and the payload', async () => {
    const task = await held('type:secret');
    await task.write({ steps: [finished('plan', 'secret')] });
    const { token } = (await http().post(`${task.path}/tokens?allow=input,cancel`)).json;
    const holder = new HttpClient(broker.embedded.httpPort, {
      headers: { authorization: `Bearer ${token}` },
    });
    const statuses = (api: HttpClient) =>
      Promise.all(
        [api.get(`${task.path}/steps`), api.get(`${task.path}/steps/2`), api.post(`${task.path}/wake`)].map(
          async (reply) => (await reply).status,
        ),
      );
    expect(await statuses(http('backend'))).toEqual([200, 200, 409]);
    expect(await statuses(http('listener'))).toEqual([200, 403, 403]);
    expect(await statuses(http('worker'))).toEqual([403, 403, 403]);
    expect(await statuses(http('tenant'))).toEqual([404, 404, 404]);
    expect(await statuses(holder)).toEqual([200, 403, 403]);
    expect((await holder.get('/v1/mailboxes/type:secret/tasks/other/steps')).status).toBe(403);
    expect((await holder.post(`${task.path}/input?name=paid`, 'yes')).status).toBe(200);
  });

  test('a lease works only with its session, its mailbox and its namespace, and only while it lasts', async () => {
    const [task, foreign] = [await held('type:leased'), await held('type:leased', { user: 'tenant' })];
    await task.write({ steps: [finished('plan', 'secret')] });
    const codes = (user: string, more = {}) => {
      const request = { mailbox: 'type:leased', taskId: 't', lease: task.lease(), step: 'a', ...more };
      return Promise.all(
        [Broker.method.readJournal, Broker.method.reserveCost].map((method) =>
          broker.call(method, request, as(user)).then(
            () => 'OK',
            ({ code }) => status[code],
          ),
        ),
      );
    };
    const twice = (code: string) => [code, code];
    expect(await codes('worker')).toEqual(twice('OK'));
    expect(await codes('listener')).toEqual(twice('PERMISSION_DENIED'));
    expect(await codes('tenant')).toEqual(twice('INVALID_ARGUMENT'));
    expect(await codes('worker', { lease: foreign.lease() })).toEqual(twice('INVALID_ARGUMENT'));
    expect(await codes('worker', { mailbox: 'type:other' })).toEqual(twice('INVALID_ARGUMENT'));
    const ofOtherSession = { ...task.lease(), sessionId: foreign.agent.sessionId };
    expect(await codes('worker', { lease: ofOtherSession })).toEqual(twice('ABORTED'));
    await task.complete();
    expect(await codes('worker')).toEqual(twice('ABORTED'));
  });
});
