/** Who may answer a question, and the record of who did. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { status } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { z } from 'zod';
import { connect, senderOf } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { WaitKind } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { Settings } from '../../support/brokers/broker.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { Agent } from '../../support/clients/agent.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { textContent } from '../../support/clients/event-text.ts';
import { eventsIn, HttpClient } from '../../support/clients/http-api.ts';

const POLICY = `
rules:
  - { who: ['token:customer'], be: [customer], publish: ['type:*'] }
  - { who: ['token:worker'], be: [worker], work: ['*'], publish: ['*'] }
  - { who: ['group:clerks'], read: ['*'], manage: ['*'] }
`;
const USERS = { customer: '', worker: '', ann: 'clerks', bob: 'clerks', tenant: 'clerks namespace=acme' };
const CLERKS = ['group:clerks'];
const ANYONE = ['requester', '*'];
const question = textContent('Pay?');
const tokenOf = (name: string) => `the-secret-token-of-${name}`;
const as = (name: string) => ({ authorization: `Bearer ${tokenOf(name)}` });

let dir: string;
let shared: TestBroker;
let broker: TestBroker;
let mailboxes = 0;
const brokers: TestBroker[] = [];
const agents: Agent[] = [];
const logged: Record<string, unknown>[] = [];

async function start(settings: Settings = {}) {
  const log = (fields) => void logged.push(fields);
  const logger = { ...silent, info: log, warn: log, child: () => logger };
  const auth = {
    tokensFile: join(dir, 'tokens'),
    policyFile: join(dir, 'policy.yaml'),
    adminTokens: tokenOf('admin'),
  };
  brokers.push((broker = new TestBroker({ auth, ...settings }, logger)));
  await broker.start();
  return broker;
}

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-answerers-'));
  const tokens = Object.entries(USERS).map(([name, more]) => `${tokenOf(name)} ${name} ${more}`);
  writeFileSync(join(dir, 'tokens'), tokens.join('\n'));
  writeFileSync(join(dir, 'policy.yaml'), POLICY);
  shared = await start();
});
afterEach(async () => {
  await Promise.all(agents.splice(0).map((agent) => agent.drop()));
  broker = shared;
  logged.length = 0;
});
afterAll(async () => {
  await Promise.all(brokers.map((one) => one.remove()));
  rmSync(dir, { recursive: true });
});

const http = (name: string) => new HttpClient(broker.embedded.httpPort, { headers: as(name) });
const address = () => `127.0.0.1:${broker.embedded.grpcPort}`;
const flags = (name: string) => ['--broker', address(), '--token', tokenOf(name)];

/** Publishes a task as the customer. */
async function published(mailbox = `type:m${++mailboxes}`, query = '') {
  const path = `/v1/mailboxes/${mailbox}/tasks/t`;
  await http('customer').post(`/v1/mailboxes/${mailbox}/tasks?${query}`, 'go', { 'idempotency-key': 't' });
  const steps = async (more = '') => (await http('ann').get(`${path}/steps?${more}`)).json.steps;
  return {
    mailbox,
    path,
    steps,
    senders: async () => (await steps()).map((step) => step.answeredBy ?? step.state),
    send: (user: string, more = '', id?: string, text = user) =>
      http(user).post(`${path}/input?${more}`, text, id ? { 'idempotency-key': id } : {}),
  };
}

/** Holds the task of a mailbox, and writes its journal. */
async function hold({ mailbox }: { mailbox: string }) {
  const agent = await Agent.connect(broker, { readsJournals: true, replayVersion: 2 }, tokenOf('worker'));
  agents.push(agent);
  await agent.attach(1, mailbox);
  const { lease } = await agent.delivery();
  let number = 0;
  const header = { entry: { case: 'header', value: { replayVersion: 2 } } } as const;
  const write = async (entry) =>
    (await agent.write({ lease, number: ++number, entries: [header, { entry }] })).refused;
  const open = (
    id: string,
    kind: WaitKind,
    answerers: string[],
    inputName = kind === WaitKind.ASK ? '' : 'paid',
  ) => write({ case: 'openWait', value: { id, kind, question, inputName, answerers, concurrent: true } });
  return {
    open,
    write,
    withdraw: (value: string) => write({ case: 'withdrawWait', value }),
    suspend: (suspension: object) => (agent.suspend(lease, suspension), agent.settled()),
  };
}

async function asking(answerers = CLERKS) {
  const task = await published();
  const run = await hold(task);
  await run.open('q', WaitKind.ASK, answerers);
  await run.suspend({ idle: { waits: ['q'] } });
  return task;
}

test('only an answerer answers, and the events, the steps, the CLI and the audit log name the answerer', async () => {
  const answerers = [...CLERKS, '!token:bob'];
  const { path, mailbox, send, steps } = await asking(answerers);
  const refusals = await Promise.all(
    ['customer', 'admin', 'bob', 'tenant'].map((user) => send(user, 'onBehalfOf=token:ann', 'same')),
  );
  expect(refusals.map((reply) => reply.status)).toEqual([403, 403, 403, 404]);
  expect(refusals[0]!.text).toContain('its answerers are group:clerks, !token:bob');
  expect((await http('ann').post(`${path}/wake`)).text).toContain('does not sleep');
  for (const [user, actions] of [
    ['customer', ['cancel']],
    ['ann', ['cancel', 'answer']],
  ] as const) {
    expect((await http(user).get(`${path}?actions=true`)).json).toMatchObject({
      actions,
      question: { answerers },
    });
    const { isAnswerer } = await broker.call(
      Broker.method.getTask,
      { mailbox, taskId: 't', answerers },
      as(user),
    );
    expect(isAnswerer).toBe(user === 'ann');
  }
  const cli = (command: string) =>
    new TestTerminal().run(...flags('ann'), 'task', ...command.split(' '), '--mailbox', mailbox);
  expect((await cli('get t')).stdout).toContain('group:clerks, !token:bob');
  expect(await cli('answer t yes --id same --on-behalf-of kim')).toMatchObject({ code: 0 });
  await http('ann').post(`${path}/cancel`);

  const sender = { answeredBy: 'token:ann', onBehalfOf: 'kim' };
  const input = eventsIn((await http('customer').get(`${path}/events`)).text).find(
    ({ event }) => event === 'input',
  )!;
  expect(input.data).toEqual({ id: 'same', text: 'yes', at: expect.any(String), ...sender });
  expect(await steps()).toMatchObject([{ answerers, ...sender, answeredAt: input.data['at'] }]);
  for (const command of ['get t', 'follow t']) {
    const { stdout, stderr } = await cli(command);
    expect(stdout + stderr).toContain('by token:ann on behalf of "kim"');
  }
  expect(logged).toContainEqual(
    expect.objectContaining({ who: 'token:customer', result: 'permission', on: `task "t" in ${mailbox}` }),
  );
  expect(logged.filter(({ action }) => action === 'sendInput')).toMatchObject([
    { who: 'token:ann', result: 'done', on: `task "t" in ${mailbox}, event ${input.id}, on behalf of "kim"` },
  ]);
});

test('a client can neither set its sender nor publish a task with inputs', async () => {
  const { mailbox, senders } = await asking();
  const request = {
    mailbox,
    taskId: 't',
    content: question,
    sender: { name: 'token:bob', groups: ['clerks'] },
  };
  await expect(broker.call(Broker.method.sendInput, request, as('customer'))).rejects.toMatchObject({
    code: status.PERMISSION_DENIED,
  });
  await broker.call(Broker.method.sendInput, request, as('ann'));
  expect(await senders()).toEqual(['token:ann']);
  const tasks = [
    { to: mailbox, requester: 'customer', continuation: { inputs: [{ answeredBy: 'token:ann' }] } },
  ];
  const { ack } = await broker.call(Broker.method.publish, { tasks }, as('customer'));
  expect(ack!.refused).toMatchObject([{ code: status.INVALID_ARGUMENT }]);
});

test.each([
  [CLERKS, 403],
  [['*', '!token:ann'], 403],
  [['task-token:token:ann'], 200],
])("with the answerers %j, a clerk's task token gets %i", async (answerers, expected) => {
  const { path } = await asking(answerers);
  const { token } = (await http('ann').post(`${path}/tokens?allow=input`)).json;
  expect((await http('').post(`${path}/input`, 'yes', { authorization: `Bearer ${token}` })).status).toBe(
    expected,
  );
});

test('the question of a sub-task keeps its answerers at the root, also over A2A', async () => {
  await using hub = await connect({
    address: address(),
    token: tokenOf('worker'),
    agent: 'worker',
    env: {},
    logger: false,
  });
  await hub.work('type:root', (_, { request }) => request({ to: 'type:child', payload: '' }));
  await hub.work('type:child', async (_, { ask }) => {
    const asked = ask('Pay?', { answer: {}, answerers: CLERKS });
    await asked;
    const { answeredBy, onBehalfOf } = senderOf(asked);
    return `${answeredBy} for ${onBehalfOf}`;
  });
  const { send } = await published('type:root', 'wait=30s');
  expect((await send('customer')).status).toBe(403);
  const a2a = (user: string, method: string, params: object) =>
    http(user).post('/a2a/type:root', JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }), {
      'content-type': 'application/json',
      'a2a-version': '1.0',
    });
  const metadata = { 'agenthub.onBehalfOf': 'kim' };
  const message = { messageId: 'm', taskId: 't', role: 'ROLE_USER', parts: [{ text: 'yes' }], metadata };
  expect((await a2a('customer', 'SendMessage', { message })).text).toContain(
    'its answerers are group:clerks',
  );
  expect((await a2a('customer', 'GetTask', { id: 't' })).text).toContain(
    '"agenthub.answerers":["group:clerks"]',
  );
  expect((await a2a('ann', 'SendMessage', { message })).text).toContain('token:ann for kim');
});

test.each(['HTTP', 'A2A'])('an answer over %s is checked and decoded for a sub-task', async (protocol) => {
  await using hub = await connect({
    address: address(),
    token: tokenOf('worker'),
    agent: 'worker',
    env: {},
    logger: false,
  });
  const [root, child] = [`type:m${++mailboxes}`, `type:m${++mailboxes}`];
  const answered = Promise.withResolvers();
  await hub.work(root, (_, { request }) => request({ to: child, payload: '' }));
  await hub.work(child, async (_, { ask }) => {
    const answer = { type: 'number', exclusiveMinimum: 0 };
    const asked = ask('How much?', { answer, answerers: CLERKS });
    answered.resolve({ value: await asked, ...senderOf(asked) });
  });
  const { path } = await published(root, 'wait=30s');
  const send = (text: string) => {
    if (protocol === 'HTTP') return http('ann').post(`${path}/input`, text, { 'idempotency-key': 'm' });
    const message = { messageId: 'm', taskId: 't', role: 'ROLE_USER', parts: [{ text }] };
    const call = { jsonrpc: '2.0', id: 1, method: 'SendMessage', params: { message } };
    return http('ann').post(`/a2a/${root}`, JSON.stringify(call), {
      'content-type': 'application/json',
      'a2a-version': '1.0',
    });
  };
  expect((await send('-500')).text).toContain('must be greater than 0');
  await send('5');
  expect(await answered.promise).toMatchObject({ value: 5, answeredBy: 'token:ann' });
});

test("an invalid early input does not hide another sender's input with its id", async () => {
  const task = await published();
  for (const user of ['customer', 'ann']) await task.send(user, 'name=paid', 'order-1');
  await (
    await hold(task)
  ).suspend({ step: 'r', question, inputName: 'paid', schema: '{"const":"ann"}', answerers: ANYONE });
  expect(await task.senders()).toEqual(['token:ann']);
});

test('early inputs keep their senders through a restart and a restore, and on every page of steps', async () => {
  await start({ data: { log: 'file' } });
  const task = await published();
  for (const user of ['customer', 'ann', 'customer', 'bob']) await task.send(user, 'name=paid');
  await broker.restart();
  const { bytes } = await backUpToPipe(flags('admin'));
  await start();
  expect(await restoreFromPipe(bytes, flags('admin'))).toMatchObject({ code: 0 });
  const run = await hold(task);
  await run.open('a', WaitKind.RECEIVE, CLERKS);
  await run.open('b', WaitKind.TAKE, CLERKS);
  await run.open('c', WaitKind.RECEIVE, CLERKS);
  await run.open('d', WaitKind.TAKE, ANYONE);
  expect(await task.senders()).toEqual([
    'token:ann',
    'token:bob',
    'waiting',
    'token:customer',
    'token:customer',
  ]);
  expect(await task.steps('pageToken=4')).toEqual(await task.steps());
  expect((await task.send('customer', 'name=paid')).status).toBe(403);
});

test('an input goes to the first wait that accepts its sender, also after a withdrawal', async () => {
  const task = await published();
  const run = await hold(task);
  await run.open('clerk', WaitKind.RECEIVE, CLERKS);
  await run.open('anyone', WaitKind.RECEIVE, ANYONE);
  await task.send('customer', 'name=paid');
  expect(await task.senders()).toEqual(['waiting', 'token:customer']);
  await run.withdraw('anyone');
  await task.send('ann', 'name=paid');
  await run.withdraw('clerk');
  await run.open('again', WaitKind.RECEIVE, CLERKS);
  expect(await task.senders()).toEqual(['abandoned', 'abandoned', 'token:ann']);
});

test('a sender that fills the task with early inputs does not keep an answerer out', async () => {
  const task = await published();
  await Promise.all(Array.from({ length: 100 }, () => task.send('customer', 'name=paid')));
  expect((await task.send('customer', 'name=paid')).status).toBe(429);
  expect((await task.send('ann', 'name=paid')).status).toBe(200);
  expect(await (await hold(task)).open('a', WaitKind.RECEIVE, CLERKS)).toEqual([]);
  expect(await task.senders()).toEqual(['token:ann']);
});

test.each([
  ['paid', CLERKS, 'token:ann'],
  ['note', CLERKS, 'token:ann'],
  ['paid', ANYONE, 'token:customer'],
])(
  'after another sender has used its id for %s, an input counts once for %j',
  async (name, answerers, sender) => {
    const task = await published();
    const run = await hold(task);
    await task.send('customer', `name=${name}`, 'order-1', 'ann');
    await run.open('note', WaitKind.RECEIVE, ANYONE, 'note');
    const send = async () => (await task.send('ann', 'name=paid', 'order-1')).json.duplicate;
    expect([await send(), await send()]).toEqual([false, true]);
    await run.open('a', WaitKind.TAKE, answerers);
    expect(await send()).toBe(true);
    await run.open('b', WaitKind.TAKE, ANYONE);
    expect((await task.senders()).slice(1)).toEqual([sender]);
  },
);

test("another sender's answer with a used id is a duplicate only if its content is equal", async () => {
  const { path, send } = await asking();
  await send('ann', '', 'd', 'yes');
  for (const code of ['conflict', 'precondition']) {
    expect((await send('bob', '', 'd', 'no')).json).toMatchObject({ status: 409, code });
    expect((await send('ann', 'onBehalfOf=kim', 'd', 'no')).json).toMatchObject({ code });
    expect((await send('bob', '', 'd', 'yes')).json.duplicate).toBe(true);
    expect((await send('ann', '', 'd', 'no')).json.duplicate).toBe(true);
    await http('ann').post(`${path}/cancel`);
  }
});

test.each([
  ['no', 'token:bob', false],
  ['yes', 'waiting', true],
])('an early %s with the id of a yes counts, or causes a warning', async (text, second, warns) => {
  const task = await published();
  await task.send('ann', 'name=paid', 'd', 'yes');
  const send = async () => (await task.send('bob', 'name=paid', 'd', text)).json.duplicate;
  expect([await send(), await send()]).toEqual([false, true]);
  const run = await hold(task);
  await run.open('a', WaitKind.RECEIVE, CLERKS);
  await run.open('b', WaitKind.RECEIVE, [...CLERKS, '!token:ann']);
  expect(await task.senders()).toEqual(['token:ann', second]);
  expect((await http('ann').get(task.path)).text.includes('dropped as a retry')).toBe(warns);
  expect(await send()).toBe(true);
  await http('ann').post(`${task.path}/cancel`);
  expect(await send()).toBe(true);
});

test('a corrected input with the id of a dropped one counts once', async () => {
  const task = await published();
  const send = async (text: string) => (await task.send('ann', 'name=paid', 'd', text)).json.duplicate;
  await send('many');
  const value = { id: 'a', kind: WaitKind.RECEIVE, question, inputName: 'paid', schema: '{"type":"number"}' };
  await (await hold(task)).write({ case: 'openWait', value });
  expect([await send('5'), await send('5')]).toEqual([false, true]);
  expect(await task.senders()).toEqual(['token:ann']);
});

test('a journal of replay version 1 enforces answerers', async () => {
  const task = await published();
  await task.send('customer', 'name=paid');
  await (await hold(task)).suspend({ step: 'r', question, inputName: 'paid', answerers: CLERKS });
  for (const query of ['', 'name=paid']) expect((await task.send('customer', query)).status).toBe(403);
  await task.send('ann');
  expect(await task.senders()).toEqual(['token:ann']);
});

test('malformed answerers and users are refused', async () => {
  const task = await published();
  for (const user of ['a%0Ab', 'x'.repeat(513)])
    expect((await task.send('ann', `name=paid&onBehalfOf=${user}`)).status).toBe(400);
  expect(await (await hold(task)).open('q', WaitKind.ASK, ['clerks'])).toMatchObject([
    { code: status.INVALID_ARGUMENT },
  ]);
});

test("an input that only the handler's type refuses is one warning, with its sender and without its value", async () => {
  await using hub = await connect({
    address: address(),
    token: tokenOf('worker'),
    agent: 'worker',
    env: {},
    logger: false,
  });
  const task = await published();
  for (const [user, iban] of [
    ['ann', 'secret'],
    ['bob', 'DE1'],
  ] as const)
    await http(user).post(`${task.path}/input?name=paid`, JSON.stringify({ iban }));
  const iban = z.string().refine((text) => text.startsWith('DE'), 'secret is no IBAN');
  const ended = Promise.withResolvers();
  await hub.work(task.mailbox, async (_, { takeInputs, sleep, ask }) => {
    const taken = takeInputs('paid', { answer: z.object({ iban }) });
    await taken;
    await sleep(50);
    ended.resolve(senderOf(taken).answeredBy);
    await ask('Done?', { answer: {} });
  });
  expect(await ended.promise).toBe('token:bob');
  const { text, json } = await http('ann').get(task.path);
  expect(json.replayWarnings).toEqual([
    {
      kind: 'input',
      message: expect.stringMatching(/"paid" from token:ann at .* does not count.*iban: custom/),
    },
  ]);
  expect(text).not.toContain('secret');
});

test('auth.localGroups lets a local caller answer as a clerk', async () => {
  await start({ auth: { localGroups: 'clerks' } });
  const task = await asking();
  await new HttpClient(broker.embedded.httpPort).post(`${task.path}/input`, 'yes');
  expect(await task.senders()).toEqual(['loopback']);
});
