/** What the HTTP API and the command line show of a journal, and to whom. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { create, toBinary } from '@bufbuild/protobuf';
import { status } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import type { Handler } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StepState, WaitKind } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { ContentSchema, Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { Agent } from '../../support/clients/agent.ts';
import { textContent } from '../../support/clients/event-text.ts';
import { eventsIn, HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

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
  const agent = await Agent.connect(broker, { readsJournals: true, replayVersion: 2 }, tokenOf(user));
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

/** Runs a command as `backend`. Words are separated by spaces. */
function cli(command: string, terminal = new TestTerminal()) {
  const address = `127.0.0.1:${broker.embedded.grpcPort}`;
  return terminal.run('--broker', address, '--token', tokenOf('backend'), ...command.split(' '));
}

/** Starts a worker whose tasks return the answer to the question of their sub-task. */
async function delegating(mailbox: string, user: string) {
  const address = `127.0.0.1:${broker.embedded.grpcPort}`;
  const hub = await connect({ address, token: tokenOf(user), agent: 'backend', env: {}, logger: false });
  const clerk: Handler = (_task, { ask }) => ask('Refund?', { answer: { type: 'boolean' } });
  await hub.work(`${mailbox}-clerk`, clerk);
  await hub.work(mailbox, async (_task, { request }) => (await request({ to: `${mailbox}-clerk` })).json());
  return hub;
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

  test.each(['backend', 'tenant'])(
    'the question of a descendant ends a wait at the root of %s, and a task token answers it there',
    async (user) => {
      await using _hub = await delegating('type:root', user);
      const publish = () =>
        http(user).post('/v1/mailboxes/type:root/tasks?wait=1h', '', { 'idempotency-key': 't' });
      const { status: code, json, headers } = await publish();
      const question = {
        subtask: { mailbox: 'type:root-clerk' },
        text: 'Refund?',
        schema: { type: 'boolean' },
      };
      expect([code, json]).toMatchObject([202, { state: 'running', subtaskQuestions: [question] }]);
      const [path, { number }] = [headers.location!, json.subtaskQuestions[0]];
      const { token } = (await http(user).post(`${path}/tokens?allow=input`)).json;
      const page = new HttpClient(broker.embedded.httpPort);
      expect((await page.get(`${path}?token=${token}&actions=true`)).json).toMatchObject({
        subtaskQuestions: [question],
        actions: ['answer'],
      });
      expect((await page.post(`${path}/input?token=${token}&question=${number}`, 'true')).status).toBe(200);
      expect((await publish()).json).toMatchObject({ state: 'succeeded', result: { json: true } });
      const events = eventsIn((await page.get(`${path}/events?token=${token}`)).text);
      expect(events.filter(({ event }) => event.startsWith('subtask'))).toMatchObject([
        { id: number, event: 'subtaskQuestion', data: question },
        { event: 'subtaskQuestionClosed', data: { number } },
      ]);
    },
  );

  test('a schema that would break the parsers of readers fails its task', async () => {
    const task = await held('type:deep');
    await task.suspend({ ...APPROVAL, schema: `${'{"not":'.repeat(101)}true${'}'.repeat(101)}` });
    expect((await task.publish('wait=1h')).json.error).toContain('must have at most 100 levels');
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

describe('the command line', () => {
  const CLEAR_SCREEN = '\u001b[2J';

  test('lists steps, prints a result, and explains and ends each wait', async () => {
    const task = await held('type:cli');
    const run = (command: string) => cli(`task ${command} --mailbox type:cli`);
    await task.write({
      steps: [
        finished('plan/model', 'draft', { cost: 1200, durationMs: 30 }),
        finished('plan', 'final', { key: `k${CLEAR_SCREEN}`, durationMs: 2000 }),
        { id: 'pay', name: 'pay', ...FAILED },
      ],
    });
    await task.suspend({ ...APPROVAL, timeoutMs: 3_600_000n });
    const { stdout } = await run('get t');
    expect(stdout).toMatch(/^schema +\{"type":"boolean"\}\ntimes out +20/m);
    expect(stdout.trimEnd().split('\n').slice(-4)).toEqual([
      expect.stringMatching(/^ +3 {2}plan \(k \[2J\) +succeeded .* 2s +result of 7 B$/),
      expect.stringMatching(/^ +2 {4}model +succeeded .* 30ms +1,200 /),
      expect.stringMatching(/^ +4 {2}pay +failed .* Error: declined$/),
      expect.stringMatching(/^ +5 {2}ask +waiting .* Refund\?$/),
    ]);
    expect(await cli('task get t --mailbox type:cli --step 2')).toMatchObject({ code: 0, stdout: 'draft' });
    expect(await run('get t --step 4')).toMatchObject({
      code: 4,
      stderr: expect.stringContaining('declined'),
    });
    expect(await run('get t --step 1')).toMatchObject({
      code: 4,
      stderr: expect.stringContaining('no step'),
    });
    expect((await run('why t')).stdout).toMatch(/its question, for at most \w+: agenthub task answer t/);

    expect((await run('answer t yes --name paid --question 5')).code).toBe(2);
    expect((await run('answer t yes --name paid')).code).toBe(0);
    expect((await run('answer t maybe')).stderr).toContain('must have the type "boolean"');
    await run('answer t true');
    await task.next();
    await task.suspend({ step: 's', sleepMs: 3_600_000n });
    expect((await run('why t')).stdout).toContain('agenthub task wake t --mailbox type:cli');
    expect((await cli('task list type:cli')).stdout).toMatch(/delayed.*sleeping until 20/);
    expect((await run('wake t')).code).toBe(0);
    await task.next();
    expect([(await run('wake t')).code, (await run('wake other')).code]).toEqual([5, 4]);
    await task.fail({ error: 'no' });
    expect((await run('why t')).stdout).toContain(
      'to continue after its finished steps: agenthub dead replay',
    );
    await cli('dead replay type:cli t');
    await task.next();
    await task.write({ steps: Array.from({ length: 60 }, (_, index) => finished(`turn-${index}`, '')) });
    await task.complete();
    expect((await run('get t')).stdout).toMatch(/turn-59.*\nTo see all 65 steps, add --all.\n$/);
    expect((await run('get t --all')).stdout).toContain('model');
    expect(JSON.parse((await run('get t --json')).stdout).steps).toHaveLength(65);
  });

  test('task follow prints the output of a finished step once', async () => {
    const task = await held('type:follow');
    await task.write({ chunks: [chunk('Plan. ', 'a')], steps: [finished('a', '', { chunkCount: 1 })] });
    await task.fail({ error: 'crash', retryable: true });
    await task.next();
    await task.write({ chunks: [chunk('Plan. ', 'a', true), chunk('Done.')] });
    await task.complete();
    expect(await cli('task follow t --mailbox type:follow')).toEqual({
      code: 0,
      stdout: 'Plan. Done.',
      stderr: expect.stringMatching(/^Attempt 2 .*finished steps stays valid.*\nThe task has succeeded.\n$/),
    });
    const lines = (await cli('task follow t --mailbox type:follow --json')).stdout.trim().split('\n');
    expect(lines.slice(2, 5).map((line) => JSON.parse(line))).toMatchObject([
      { kind: 'step', name: 'a', state: 'succeeded' },
      { kind: 'attempt' },
      { kind: 'output', step: 'a', repeated: true },
    ]);
  });

  test('every command that shows a root says how to answer the question of its descendant', async () => {
    await using _hub = await delegating('type:boss', 'backend');
    const [publisher, follower] = [new TestTerminal(), new TestTerminal()];
    const published = cli('task publish type:boss go --id t --requester backend --wait', publisher);
    await until(() => publisher.stderr.text.includes('To answer'));
    const followed = cli('task follow t --mailbox type:boss', follower);
    await until(() => follower.stderr.text.includes('To answer'));
    const shown =
      /Question of the sub-task \w+ in type:boss-clerk: Refund\?\n.*boolean.*\nTo answer: agenthub (.*)/;
    const command = shown.exec(follower.stderr.text)![1]!;
    expect(shown.exec(publisher.stderr.text)![1]).toBe(command);
    expect(shown.exec((await cli('task get t --mailbox type:boss')).stdout)![1]).toBe(command);
    expect((await cli('task why t --mailbox type:boss')).stdout).toContain(command);
    await cli(command.replace('<answer>', 'false'));
    expect([(await published).stdout, (await followed).stdout]).toEqual(['false', 'false']);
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

describe('with replay version 2', () => {
  const entry = (kind: string, value: unknown) => ({ entry: { case: kind, value } });
  const HEADER = entry('header', { replayVersion: 2 });
  const ask = (id: string) => entry('openWait', { id, kind: WaitKind.ASK, question: textContent(`${id}?`) });

  test('warnings are shown before and after the end, to those who may read the events', async () => {
    const task = await held('type:warned');
    const warning = { kind: 'keys', message: 'give \u001b[2Jeach step a key' };
    await task.write({ entries: [HEADER, entry('warning', warning)], steps: [finished('a', 'x')] });
    for (const next of [async () => {}, task.complete]) {
      await next();
      expect((await http().get(task.path)).json.replayWarnings).toEqual([warning]);
      const hidden = await http('worker').get(task.path);
      expect([hidden.status, hidden.json.replayWarnings]).toEqual([200, undefined]);
      const { stdout } = await cli('task get t --mailbox type:warned');
      expect(stdout).toMatch(/Replay warning \(keys\): give .*each step a key/);
      expect(stdout).not.toContain('\u001b');
      expect(
        JSON.parse((await cli('task get t --mailbox type:warned -o json')).stdout).replayWarnings,
      ).toEqual([warning]);
    }
  });

  test('a running task is answered, and its events and failed tries are listed', async () => {
    const task = await held('type:tries');
    const [api, { path }] = [http(), task];
    const error = { type: 'Busy', message: 'later', fields: '{"status":429}' };
    await task.write({
      entries: [HEADER, ask('refund'), entry('handOver', { id: 'x' })],
      steps: [
        { id: 'pay', name: 'pay', ...FAILED, error, retryAfterMs: 2000 },
        { id: 'child', name: 'request', ...FAILED, subtask: true },
      ],
    });
    expect((await api.get(`${path}?actions=true`)).json).toMatchObject({
      state: 'running',
      question: { number: 2, text: 'refund?' },
      actions: ['cancel', 'answer'],
    });
    await api.post(`${path}/input?question=2`, 'yes');
    await task.complete();
    const events = eventsIn((await api.get(`${path}/events`)).text);
    expect(events.map(({ id, event }) => `${id} ${event}`).join()).toBe(
      '1 attempt,2 waitOpened,3 journal,4 step,5 journal,6 earlyInput,7 waitEnded,8 end',
    );
    const failedTry = { state: 'failed', retryAfterMs: 2000, error: { fields: { status: 429 } } };
    expect({ ...events.map(({ data }) => data) }).toMatchObject({
      1: { id: 'refund', kind: 'ask', question: { text: 'refund?' } },
      3: failedTry,
      6: { id: 'refund', end: 'input', inputNumbers: [6] },
    });
    const steps = [{ kind: 'ask', state: 'succeeded' }, failedTry];
    expect((await api.get(`${path}/steps`)).json).toMatchObject({ steps });
    expect(JSON.parse((await cli('task get t --mailbox type:tries -o json')).stdout)).toMatchObject({
      steps,
    });
    expect((await cli('task get t --mailbox type:tries')).stdout).toMatch(
      /Busy: later {"status":429} \(next try after 2/,
    );
  });

  test('the command line prints a repeated question once, and says that it was withdrawn', async () => {
    const task = await held('type:repeats');
    const note = entry('openWait', {
      id: 'note',
      kind: WaitKind.RECEIVE,
      inputName: 'note',
      question: textContent(''),
    });
    await task.write({ entries: [HEADER, ask('refund')] });
    for (const text of ['a', 'b']) {
      await task.write({ entries: [note], chunks: [chunk(text)] });
      await task.suspend({ idle: { waits: ['refund', 'note'] } });
      await http().post(`${task.path}/input?name=note`, text);
      await task.next();
    }
    await task.write({ entries: [entry('withdrawWait', 'refund')] });
    await task.complete();
    const questions = eventsIn((await http().get(`${task.path}/events`)).text).filter(
      ({ event }) => event === 'question',
    );
    expect(questions.map(({ data }) => [data.openedNumber, data.repeated])).toEqual([
      [2, undefined],
      [2, true],
    ]);
    const { stdout, stderr } = await cli('task follow t --mailbox type:repeats');
    expect(stdout).toBe('ab');
    expect(stderr.match(/Question: refund\?|withdrawn|timed out/g)).toEqual([
      'Question: refund?',
      'withdrawn',
    ]);
  });

  test('task why says that the workers are too old for the journal', async () => {
    const task = await held('type:newer');
    await task.write({ entries: [HEADER], steps: [finished('a', 'x')] });
    task.agent.send({ detach: [{ attachment: 1 }] });
    await task.fail({ retryable: true });
    const old = await Agent.connect(broker, { readsJournals: true }, tokenOf('worker'));
    agents.push(old);
    await old.attach(1, 'type:newer');
    await until(async () => (await http().get(task.path)).json.state === 'queued');
    expect((await cli('task why t --mailbox type:newer')).stdout).toContain('too old for its journal');
  });

  test('a cleanup needs the permission to publish, and stays in its namespace', async () => {
    const task = await held('type:trip', { user: 'tenant' });
    const parent = { mailbox: 'type:trip', id: 't', detached: true, cleanupOn: [Outcome.FAILED] };
    const codes = [];
    for (const user of ['worker', 'backend', 'tenant']) {
      const agent = await Agent.connect(broker, {}, tokenOf(user));
      agents.push(agent);
      codes.push((await agent.publish([{ id: 'seat', to: 'type:undo', parent }])).refused[0]?.code);
    }
    expect(codes).toEqual([status.PERMISSION_DENIED, status.FAILED_PRECONDITION, undefined]);
    await task.fail({ error: 'declined' });
    await task.agent.attach(2, 'type:undo');
    expect((await task.agent.delivery()).task).toMatchObject({ id: 'seat', to: 'type:undo' });
    expect((await http().get('/v1/mailboxes/type:undo/tasks/seat')).status).toBe(404);
    expect((await http('tenant').post('/v1/mailboxes/type:trip/dead-letters/replay')).json).toMatchObject({
      field: 'confirm',
      detail: expect.stringContaining('published to type:undo,'),
    });
  });
});
