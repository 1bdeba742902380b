/** Under a policy, the requester of a task steers it only where the handler allows that. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { status } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState } from '../../../src/wire/gen/compat/a2a_pb.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { HubAgent, next, stateName } from '../../support/clients/agenthub.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const POLICY = `
rules:
  - { who: ['token:customer'], be: [customer], publish: ['*'] }
  - { who: ['token:worker'], be: [worker], work: ['type:*'], publish: ['*'] }
  - { who: ['token:clerk'], read: ['*'], manage: ['*'] }
`;
const USERS = { customer: 'buyers', worker: '', clerk: '' };
const CURE = /"manage".*"requester"/;
const tokenOf = (name: string) => `the-secret-token-of-${name}`;
const as = (name: string) => ({ authorization: `Bearer ${tokenOf(name)}` });

const dir = mkdtempSync(join(tmpdir(), 'agenthub-requesters-'));
const tokens = Object.entries(USERS).map(([name, groups]) => `${tokenOf(name)} ${name} ${groups}`);
const withoutPolicy = {
  tokensFile: replacedFile(dir, 'tokens', tokens.join('\n')),
  adminTokens: tokenOf('admin'),
};
const auth = { ...withoutPolicy, policyFile: replacedFile(dir, 'policy.yaml', POLICY) };
const shared = new TestBroker({ auth });
const { start } = brokers();
const hubs: Hub[] = [];
let broker = shared;
let mailboxes = 0;

beforeAll(() => shared.start());
afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  broker = shared;
});
afterAll(async () => {
  await shared.remove();
  rmSync(dir, { recursive: true });
});

const address = () => `127.0.0.1:${broker.embedded.grpcPort}`;
const http = (name: string) => new HttpClient(broker.embedded.httpPort, { headers: as(name) });

async function hubOf(agent: string): Promise<Hub> {
  hubs.push(await connect({ address: address(), token: tokenOf(agent), agent, env: {}, logger: false }));
  return hubs.at(-1)!;
}

/** Publishes a task as the customer. */
async function published(mailbox = `type:m${++mailboxes}`) {
  const path = `/v1/mailboxes/${mailbox}/tasks/t`;
  const { status: accepted } = await http('customer').post(`/v1/mailboxes/${mailbox}/tasks`, 'go', {
    'idempotency-key': 't',
  });
  expect(accepted).toBe(202);
  const get = async (user = 'clerk') => (await http(user).get(`${path}?actions=true`)).json;
  return {
    mailbox,
    path,
    get,
    work: async (handler) => void (await (await hubOf('worker')).work(mailbox, handler)),
    send: (user: string, query = '') => http(user).post(`${path}/input?${query}`, user),
    asked: () => until(async () => Boolean((await get()).question ?? (await get()).subtaskQuestions)),
    async result() {
      await until(async () => (await get()).state === 'succeeded');
      const { text, json } = (await get('customer')).result;
      return text ?? json;
    },
  };
}

const WAITS = {
  ask: (answerers) => (_, job) => job.ask('Pay?', { answer: {}, answerers }),
  receive: (answerers) => (_, job) => job.receive('paid', { answerers }),
  suspend: (answerers) => (_, job) => job.inputs[0]?.text() ?? job.suspend('Pay?', undefined, { answerers }),
  'a concurrent ask': (answerers) => (_, job) =>
    Promise.race([job.ask('Pay?', { answer: {}, answerers }), job.sleep(3_600_000)]),
  'the ask of a sub-task': (answerers) => async (task, job) =>
    task.text() === 'go'
      ? (await job.request({ to: task.mailbox, payload: 'child' })).text()
      : job.ask('Pay?', { answer: {}, answerers }),
};

const CASES = [
  [undefined, ['clerk']],
  [['*'], ['clerk']],
  [['requester'], ['customer']],
  [['group:buyers'], ['customer']],
  [
    ['requester', '*'],
    ['customer', 'clerk'],
  ],
  [['requester', '*', '!token:customer'], ['clerk']],
] as const;

test.each(Object.keys(WAITS).flatMap((wait) => CASES.map((row) => [wait, ...row] as const)))(
  '%s with the answerers %j admits %j',
  async (wait, answerers, admitted: readonly string[]) => {
    const task = await published();
    await task.work(WAITS[wait](answerers));
    await task.asked();
    for (const user of ['customer', 'clerk']) {
      const request = { mailbox: task.mailbox, taskId: 't', answerers: [...(answerers ?? ['*'])] };
      const { isAnswerer } = await broker.call(Broker.method.getTask, request, as(user));
      const isOffered = (await task.get(user)).actions.includes('answer');
      expect([user, isAnswerer, isOffered]).toEqual([user, admitted.includes(user), admitted.includes(user)]);
      if (!isAnswerer) expect((await task.send(user)).status).toBe(403);
    }
    expect((await task.send(admitted[0]!)).status).toBe(200);
    expect(await task.result()).toBe(admitted[0]);
  },
);

test.each(['', 'name=paid'])('the refusal of an input with the query "%s" names the cure', async (query) => {
  const task = await published();
  await task.work(WAITS.receive(undefined));
  await task.asked();
  expect((await task.send('customer', query)).json).toMatchObject({
    status: 403,
    detail: expect.stringMatching(CURE),
  });
});

test('without a policy, every agent is the requester', async () => {
  broker = await start({ auth: withoutPolicy });
  const task = await published();
  await task.work(WAITS.ask(['requester']));
  await task.asked();
  await task.send('clerk');
  expect(await task.result()).toBe('clerk');
});

test("the requester's early inputs are left with a warning, also after a restart and a restore", async () => {
  const flags = () => ['--broker', address(), '--token', tokenOf('admin')];
  broker = await start({ auth, data: { log: 'file' } });
  const task = await published();
  for (const user of ['customer', 'clerk', 'customer', 'clerk']) await task.send(user, 'name=paid');
  await broker.restart();
  const { bytes } = await backUpToPipe(flags());
  broker = await start({ auth });
  expect(await restoreFromPipe(bytes, flags())).toMatchObject({ code: 0 });
  await task.work(async (_, { receive, takeInputs, ask }) => {
    const own = await receive('paid', { answerers: ['requester'] });
    const taken = [own, await receive('paid'), await takeInputs('paid')];
    await ask('Done?', { answer: {} });
    return [...taken, await takeInputs('paid', { answerers: ['requester'] })];
  });
  await task.asked();
  expect((await task.get()).replayWarnings).toEqual([
    { kind: 'input', message: expect.stringMatching(CURE) },
  ]);
  await task.send('clerk');
  expect(await task.result()).toEqual(['customer', 'clerk', ['clerk'], ['customer']]);
});

test('a withdrawn wait does not pass the input of the requester to a wait for others', async () => {
  const task = await published();
  await task.send('customer', 'name=paid');
  await task.work(async (_, { receive }) => {
    const lost = new AbortController();
    const own = receive('paid', { answerers: ['requester'], signal: lost.signal }).catch(() => {});
    lost.abort();
    await own;
    return receive('paid');
  });
  await task.asked();
  await task.send('clerk', 'name=paid');
  expect(await task.result()).toBe('clerk');
});

test.each([
  ['customer', undefined, 403],
  ['customer', ['requester'], 200],
  ['clerk', undefined, 200],
  ['clerk', ['requester'], 403],
])('the task token of the %s, for the answerers %j, gets %i', async (creator, answerers, expected) => {
  const task = await published();
  await task.work(WAITS.ask(answerers));
  await task.asked();
  const { token } = (await http(creator).post(`${task.path}/tokens?allow=input`)).json;
  const page = new HttpClient(broker.embedded.httpPort, { headers: { authorization: `Bearer ${token}` } });
  expect((await page.get(`${task.path}?actions=true`)).json.actions).toEqual(
    expected === 200 ? ['answer'] : [],
  );
  expect((await page.post(`${task.path}/input`, 'yes')).status).toBe(expected);
});

test.each([
  [undefined, 403],
  [['requester'], 200],
])(
  'through a root in its own mailbox, an agent gets for the answerers %j: %i',
  async (answerers, expected) => {
    const to = `type:m${++mailboxes}`;
    await (await hubOf('worker')).work(to, WAITS.ask(answerers));
    const customer = await hubOf('customer');
    await customer.work('customer', (_, { request }) => request({ to, payload: '' }));
    const root = { mailbox: 'customer', id: `root-${mailboxes}` };
    await customer.publish({ to: 'customer', id: root.id, payload: '' });
    await until(async () => (await customer.getTask(root))?.subtaskQuestions.length === 1);
    const path = `/v1/mailboxes/customer/tasks/${root.id}`;
    expect((await http('customer').get(`${path}?actions=true`)).json.actions.includes('answer')).toBe(
      expected === 200,
    );
    expect((await http('customer').post(`${path}/input`, 'yes')).status).toBe(expected);
    await customer.cancel(root);
  },
);

test('only a manager ends a sleep', async () => {
  const task = await published();
  await task.work((_, { sleep }) => sleep(3_600_000).then(() => 'paid'));
  await until(async () => (await task.get()).actions.includes('wake'));
  expect((await task.get('customer')).actions).toEqual(['cancel']);
  expect((await http('customer').post(`${task.path}/wake`)).json).toMatchObject({
    status: 403,
    detail: expect.stringContaining('"manage"'),
  });
  expect((await http('clerk').post(`${task.path}/wake`)).status).toBe(204);
  expect(await task.result()).toBe('paid');
});

test("an agent of the AgentHub service gets its requester's answer", async () => {
  const [customer, worker] = ['customer', 'worker'].map((name) => new HubAgent(broker, name, tokenOf(name)));
  const tasks = await worker!.tasks();
  await customer!.request('worker', 'trip', 'book');
  await next(tasks);
  await worker!.status('trip', TaskState.INPUT_REQUIRED, 'Which day?');
  await customer!.request('worker', 'trip', 'Monday');
  expect(await next(tasks, 2)).toEqual(['status trip INPUT_REQUIRED', 'task trip book,Monday']);
  tasks.call.cancel();
});

test('over the AgentHub service, a refused answer is an error, and starts no other run', async () => {
  const [customer, to] = [new HubAgent(broker, 'customer', tokenOf('customer')), `type:m${++mailboxes}`];
  await (await hubOf('worker')).work(to, WAITS.ask(undefined));
  await customer.request(to, 'refund');
  await until(async () => stateName(await customer.get('refund')) === 'INPUT_REQUIRED');
  await expect(customer.request(to, 'refund', 'yes')).rejects.toMatchObject({
    code: status.PERMISSION_DENIED,
    details: expect.stringMatching(CURE),
  });
});
