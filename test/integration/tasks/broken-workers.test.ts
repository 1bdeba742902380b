/** A worker that fails every task, beside healthy ones. */
import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const { start } = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const MAILBOX = 'type:render';
const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;
const hubOf = (broker, agent) => connect({ address: addressOf(broker), agent, env: {}, logger: false });
const fail = () => Promise.reject(new Error('no GPU'));
const many = (count, make) => Array.from({ length: count }, (_, index) => make(index));

test('tasks with serial keys leave a broken worker at another broker', async () => {
  const settings = { shards: 4, delivery: { backoffInitialMs: '10ms' } };
  const [first, second] = (await startCluster(await nats.server(), 2, settings)).brokers;
  await using broken = await hubOf(first, 'broken');
  await using healthy = await hubOf(second, 'healthy');
  await broken.work(MAILBOX, fail);
  await healthy.work(MAILBOX, () => 'done');
  const results = await Promise.all(
    many(15, (n) => healthy.request({ to: MAILBOX, serialKey: `chat-${n}` })),
  );
  expect(results.map((result) => result.text())).toEqual(many(15, () => 'done'));
});

test('the last try of a step runs on another worker', async () => {
  const broker = await start();
  await using broken = await hubOf(broker, 'broken');
  await using healthy = await hubOf(broker, 'healthy');
  let failedTries = 0;
  const options = { concurrency: 20 };
  await broken.work(MAILBOX, (_, { step }) => step('infer', () => (failedTries++, fail())), options);
  await healthy.work(MAILBOX, (_, { step }) => step('infer', () => 'done'), options);
  const results = await Promise.all(
    many(20, (n) => healthy.request({ to: MAILBOX, serialKey: `chat-${n}` })),
  );
  expect(results.map((result) => result.text())).toEqual(many(20, () => 'done'));
  expect(failedTries).toBe(10 * 4);
});

test('task why, the overview and the metrics show a worker that is set aside, and its backlog waits', async () => {
  const broker = await start({ delivery: { backoffInitialMs: '1ms' } });
  const http = new HttpClient(broker.embedded.httpPort);
  await using broken = await hubOf(broker, 'broken');
  await using healthy = await hubOf(broker, 'healthy');
  const gate = Promise.withResolvers();
  const isOpen = Promise.withResolvers();
  const work = async ({ id }) => (await isOpen.promise, id.startsWith('t') ? gate.promise : 'done');
  await healthy.work(MAILBOX, work, { concurrency: 1, window: 1 });
  let failures = 0;
  await broken.work(MAILBOX, () => (++failures === 3 && isOpen.resolve(), fail()));
  await Promise.all(many(4, (n) => healthy.request({ to: MAILBOX, id: `first-${n}`, maxAttempts: 2 })));
  const requests = many(10, (n) => healthy.request({ to: MAILBOX, id: `t${n}`, maxAttempts: 1 }));

  const waitOf = async (id) =>
    (await http.get(`/v1/mailboxes/${MAILBOX}/tasks/${id}?explain=true`)).json.wait;
  await until(async () => (await waitOf('t9'))?.avoided === 1 && (await waitOf('t9')).setAside !== undefined);
  expect(await waitOf('t9')).toMatchObject({ cause: 'credit', setAside: ['broken'] });
  const { stdout } = await new TestTerminal().run('--broker', addressOf(broker), 'task', 'why', 't9');
  expect(stdout).toMatch(/waits for a busy worker, because the free ones \(1\) are set aside.*may get it in/);
  expect(stdout).toMatch(/set aside +broken, because other workers have completed/);
  expect((await http.get('/v1/overview')).json.attention.setAside.top).toMatchObject([
    {
      mailbox: MAILBOX,
      workers: ['broken'],
      errors: [{ worker: 'broken', error: expect.stringContaining('no GPU') }],
    },
  ]);
  expect((await http.get('/metrics')).text).toMatch(/^agenthub_mailbox_set_aside_workers\{.*\} 1$/m);

  gate.resolve('done');
  expect((await Promise.all(requests)).map(({ executor }) => executor)).toEqual(many(10, () => 'healthy'));

  // The error may quote an erased task.
  const erasure = JSON.stringify({ contextId: 'any' });
  expect((await http.post('/v1/erasures', erasure, { 'content-type': 'application/json' })).status).toBe(202);
  await until(async () => !(await http.get('/v1/overview')).text.includes('no GPU'));
  expect((await http.get('/v1/overview')).json.attention.setAside.mailboxes).toBe(1);
});
