import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Agent } from '../../support/clients/agent.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestIndexer } from '../../support/brokers/cluster-history.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const MAILBOX = 'type:ocr';
const QUICK = { backoffInitialMs: 1, backoffMaxMs: 1 };

const { start } = brokers();
const { start: startCluster } = clusters();
const fixtures = new NatsFixtures();
const dir = mkdtempSync(join(tmpdir(), 'agenthub-failures-'));
afterAll(() => rmSync(dir, { recursive: true }));

async function workerAt(broker: TestBroker, name: string, token?: string): Promise<Agent> {
  const agent = await Agent.connect(broker, {}, token);
  await agent.attach(1, MAILBOX, { agent: name });
  return agent;
}

/** Fails the next delivery. With `isLast`, the worker gets no further one. */
async function failNext(agent: Agent, error: string, { isLast = false, retryable = true } = {}) {
  const { lease } = await agent.delivery();
  if (isLast) agent.send({ detach: [{ attachment: 1 }] });
  agent.fail(lease, { error, stack: `at ${error}`, retryable });
  expect((await agent.settled()).refused).toEqual([]);
}

async function completeNext(agent: Agent): Promise<void> {
  agent.complete((await agent.delivery()).lease);
  await agent.settled();
}

async function taskAt({ embedded }: TestBroker, id: string, token?: string) {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  const path = `/v1/mailboxes/${MAILBOX}/tasks/${id}`;
  return (await new HttpClient(embedded.httpPort).get(path, { headers })).json;
}

async function failuresAt(broker: TestBroker, id: string, token?: string): Promise<string[] | undefined> {
  const { failures } = await taskAt(broker, id, token);
  return failures?.map(({ attempt, executor, error }: never) => [attempt, executor, error].join(' '));
}

test.each([true, false])('failures survive restarts and a later success (retain: %s)', async (retain) => {
  const broker = await start({ data: { log: 'file' }, delivery: QUICK });
  const first = await workerAt(broker, 'ann');
  await first.publish([{ id: 'a', to: MAILBOX, retain }]);
  expect(await taskAt(broker, 'a')).not.toHaveProperty('failures');
  await failNext(first, 'one', { isLast: true });
  const { failures } = await taskAt(broker, 'a');
  const at = expect.stringMatching(/^20.*Z$/);
  expect(failures).toEqual([{ attempt: 1, executor: 'ann', at, error: 'one', stack: 'at one' }]);
  await broker.restart();
  expect((await taskAt(broker, 'a')).failures).toEqual(failures);

  const second = await workerAt(broker, 'bob');
  await failNext(second, 'two');
  await completeNext(second);
  expect(await failuresAt(broker, 'a')).toEqual(['1 ann one', '2 bob two']);
  await broker.restart();
  expect(await taskAt(broker, 'a')).toMatchObject({
    state: 'succeeded',
    failures: [failures[0], { attempt: 2, stack: 'at two' }],
  });
});

test.each([true, false])(
  'a dead letter has its first and last seven failures, and its replay has none (retain: %s)',
  async (retain) => {
    const broker = await start({ delivery: QUICK });
    const agent = await workerAt(broker, 'ann');
    await agent.publish([{ id: 'a', to: MAILBOX, maxAttempts: 10, retain }]);
    for (let attempt = 1; attempt <= 10; attempt++) await failNext(agent, `e${attempt}`);
    expect(await failuresAt(broker, 'a')).toEqual([1, 4, 5, 6, 7, 8, 9, 10].map((n) => `${n} ann e${n}`));

    await broker.call(Admin.method.replayDeadLetters, { mailbox: MAILBOX });
    expect(await failuresAt(broker, 'a')).toBeUndefined();
    await failNext(agent, 'again', { retryable: false });
    expect(await failuresAt(broker, 'a')).toEqual(['1 ann again']);
  },
);

test('a time limit and a lost worker are failures', async () => {
  const broker = await start({ delivery: QUICK, session: { graceMs: 0 } });
  const agent = await workerAt(broker, 'ann');
  await agent.publish([{ id: 'lost', to: MAILBOX }]);
  await agent.publish([{ id: 'slow', to: MAILBOX, maxRunMs: 20, maxAttempts: 1 }]);
  await agent.abort();
  await agent.drop();
  await until(async () => (await failuresAt(broker, 'lost')) !== undefined);
  expect([await failuresAt(broker, 'slow'), await failuresAt(broker, 'lost')]).toEqual([
    ['1 ann it ran longer than its max_run_ms'],
    [
      '1 ann its worker died, or lost its connection, while it had the task (session_expired, connection closed)',
    ],
  ]);
});

test('without a history, an unfinished task and a dead letter have their last failure', async () => {
  const broker = await start({ delivery: QUICK, history: { enabled: false } });
  const agent = await workerAt(broker, 'ann');
  await agent.publish([{ id: 'a', to: MAILBOX }]);
  await failNext(agent, 'one');
  await failNext(agent, 'two');
  expect(await failuresAt(broker, 'a')).toEqual(['2 ann two']);
  await failNext(agent, 'three', { retryable: false });
  expect(await failuresAt(broker, 'a')).toEqual(['3 ann three']);
});

test('the requester sees the failures of a task in its namespace, and a worker of the mailbox does not', async () => {
  const [app, worker, operator, triage] = ['app', 'worker', 'operator', 'triage'].map(
    (name) => `the-long-token-of-${name}`,
  );
  const [tokensFile, policyFile] = [join(dir, 'tokens'), join(dir, 'policy')];
  const lines = Object.entries({ app, worker, operator, triage }).map(
    ([name, token]) => `${token} ${name} namespace=acme`,
  );
  writeFileSync(tokensFile, lines.join('\n'));
  const rules = [
    { who: ['token:app'], be: ['app'], publish: [MAILBOX] },
    { who: ['token:worker'], be: ['ann'], work: [MAILBOX] },
    { who: ['token:triage'], read: [MAILBOX, `dead:${MAILBOX}`] },
    { who: ['token:operator'], read: [MAILBOX, `dead:${MAILBOX}`], manage: [MAILBOX] },
  ];
  writeFileSync(policyFile, JSON.stringify({ rules }));
  const broker = await start({ delivery: QUICK, auth: { tokensFile, policyFile } });
  const agent = await workerAt(broker, 'ann', worker);
  await (await Agent.connect(broker, {}, app)).publish([{ id: 'a', to: MAILBOX, requester: 'app' }]);
  const readAll = async (token: string): Promise<string> => {
    const headers = { authorization: `Bearer ${token}` };
    const http = new HttpClient(broker.embedded.httpPort);
    const paths = [`mailboxes/${MAILBOX}/dead-letters`, `dead-letter-groups?mailbox=${MAILBOX}`];
    const documents = await Promise.all([
      taskAt(broker, 'a', token),
      broker.call(Broker.method.getTask, { mailbox: MAILBOX, taskId: 'a', explain: true }, headers),
      broker.call(Broker.method.listTasks, { mailbox: MAILBOX }, headers),
      broker.call(Broker.method.watchTasks, { mailbox: MAILBOX, after: cursor }, headers),
      ...paths.map(async (path) => (await http.get(`/v1/${path}`, { headers })).json),
    ]);
    return JSON.stringify(documents, (_, value) => (typeof value === 'bigint' ? Number(value) : value));
  };
  const { next: cursor } = await broker.call(
    Broker.method.watchTasks,
    { mailbox: MAILBOX },
    { authorization: `Bearer ${worker}` },
  );
  const expected: string[] = [];
  for (const retryable of [true, false]) {
    await failNext(agent, 'secret', { retryable });
    expected.push(`${expected.length + 1} ann secret`);
    expect(await failuresAt(broker, 'a', app)).toEqual(expected);
    if (!retryable) break;
    const seen = await readAll(worker);
    expect(seen).toContain('"id":"a"');
    expect(seen).not.toContain('secret');
  }
  expect(JSON.parse(await readAll(operator))).toMatchObject([
    { error: 'secret' },
    { task: { deadError: 'secret' } },
    { tasks: [{ deadStack: 'at secret' }] },
    { events: expect.arrayContaining([expect.objectContaining({ error: 'secret' })]) },
    { tasks: [{ error: 'secret' }] },
    { groups: [{ error: 'secret' }] },
  ]);
  // The permission for dead letters covers their errors, but not those of earlier attempts.
  const [document, , , , deadLetters, groups] = JSON.parse(await readAll(triage));
  expect([document.error, document.failures]).toEqual(['secret', undefined]);
  expect([deadLetters.tasks[0].error, groups.groups[0].error]).toEqual(['secret', 'secret']);
});

test('in a cluster, failures survive a takeover, and any broker reads them from the history', async () => {
  const server = await fixtures.server();
  const settings = { nats: { servers: server.url, streamPrefix: 'failures' } };
  const cluster = await startCluster(server, 3, { ...settings, delivery: QUICK });
  const indexer = new TestIndexer(settings);
  fixtures.defer(() => indexer.remove());
  await indexer.start();
  await until(() => cluster.served.every((count) => count > 0) && cluster.ownerOf(MAILBOX) !== undefined);
  const owner = cluster.ownerOf(MAILBOX)!;
  const others = cluster.brokers.filter((broker) => broker !== owner);
  const first = await workerAt(others[0], 'ann');
  await first.publish([
    { id: 'retained', to: MAILBOX, retain: true },
    { id: 'plain', to: MAILBOX },
  ]);
  const deliveries = await first.deliveries.take(2);
  first.send({ detach: [{ attachment: 1 }] });
  for (const { lease } of deliveries) {
    first.fail(lease, { error: 'one', retryable: true });
    await first.settled();
  }
  await owner.stop();
  const all = () =>
    Promise.all(others.flatMap((broker) => ['retained', 'plain'].map((id) => failuresAt(broker, id))));
  const second = await workerAt(others[1], 'bob');
  await until(() => second.deliveries.pending.length === 2);
  expect(await all()).toEqual(Array(4).fill(['1 ann one']));

  await completeNext(second);
  await completeNext(second);
  await until(() => others.every(({ broker }) => broker.owners.every(({ state }) => state.liveBytes === 0)));
  await until(async () => !(await all()).includes(undefined));
  expect(await all()).toEqual(Array(4).fill(['1 ann one']));
});

test('a requester learns neither the id nor the progress text of a task of another requester', async () => {
  const [one, other, worker] = ['one', 'other', 'worker'].map((name) => `the-long-token-of-${name}`);
  const [tokensFile, policyFile] = [join(dir, 'key-tokens'), join(dir, 'key-policy')];
  writeFileSync(tokensFile, `${one} one\n${other} other\n${worker} worker`);
  const rules = [
    ...['one', 'other'].map((name) => ({ who: [`token:${name}`], be: [name], publish: [MAILBOX] })),
    { who: ['token:worker'], be: ['ann'], work: [MAILBOX] },
  ];
  writeFileSync(policyFile, JSON.stringify({ rules }));
  const broker = await start({ auth: { tokensFile, policyFile } });
  const get = (taskId: string, token: string) =>
    broker.call(
      Broker.method.getTask,
      { mailbox: MAILBOX, taskId, explain: true },
      { authorization: `Bearer ${token}` },
    );
  const agent = await workerAt(broker, 'ann', worker);
  for (const [id, requester, token] of [
    ['a', 'one', one],
    ['b', 'one', one],
    ['c', 'other', other],
  ])
    await (await Agent.connect(broker, {}, token)).publish([{ id, to: MAILBOX, requester, serialKey: 'k' }]);
  agent.send({ progress: [{ lease: (await agent.delivery()).lease, percent: 50, message: 'secret' }] });
  await until(async () => (await get('a', one)).task?.progress?.message === 'secret');
  expect((await get('a', worker)).task?.progress).toMatchObject({ percent: 50, message: '' });
  const waits = await Promise.all([get('b', one), get('c', other), get('c', worker)]);
  expect(waits.map(({ wait }) => wait?.blockedBy)).toEqual(['a', '', 'a']);
});

test('the command line says why a dead sub-task is not replayed', async () => {
  const broker = await start();
  const agent = await workerAt(broker, 'ann');
  await agent.publish([{ id: 'root', to: 'planner' }]);
  await agent.publish([{ id: 'a', to: MAILBOX, parent: { mailbox: 'planner', id: 'root' } }]);
  await failNext(agent, 'no', { retryable: false });
  const run = (...args: string[]) =>
    new TestTerminal().run(...args, '--broker', `127.0.0.1:${broker.embedded.grpcPort}`);
  const reason = expect.stringMatching(/its root has not ended.*task why root --mailbox planner/);
  expect(await run('task', 'why', 'a')).toMatchObject({ code: 0, stdout: reason });
  const { code, stderr } = await run('dead', 'replay', MAILBOX, 'a');
  expect([code, stderr.match(/has not ended/g)]).toEqual([5, ['has not ended']]);
  expect(stderr).toMatch(/its root root in planner has not ended.*task why root --mailbox planner/s);
  expect(await run('dead', 'replay', MAILBOX, '--all')).toMatchObject({
    code: 5,
    stderr: expect.stringMatching(/skipped 1.*task why root --mailbox planner/s),
  });
});
