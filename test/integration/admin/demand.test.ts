import { once } from 'node:events';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { Hub, TaskInput } from '../../../src/client/index.ts';
import { Admin, connect, PermanentError, RetryLater } from '../../../src/client/index.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const MAILBOX = 'type:ocr';
const { start } = brokers();

function hubOf({ embedded }: TestBroker, namespace = 'default'): Promise<Hub> {
  return connect({ address: `127.0.0.1:${embedded.grpcPort}`, namespace, env: {}, logger: false });
}

function getDemand({ embedded }: TestBroker, mailbox: string, namespace = 'default') {
  const http = new HttpClient(embedded.httpPort, { headers: { 'agenthub-namespace': namespace } });
  return http.get(`/v1/mailboxes/${encodeURIComponent(mailbox)}/demand`);
}

/** The labels and values of a metric, sorted. */
async function series({ embedded }: TestBroker, metric = 'agenthub_mailbox_demand'): Promise<string[]> {
  const { text } = await new HttpClient(embedded.httpPort).get('/metrics');
  const lines = text.split('\n').filter((line) => line.startsWith(`${metric}{`));
  return lines.map((line) => line.slice(metric.length)).sort();
}

function tasks(length: number, fields: Partial<TaskInput> = {}): TaskInput[] {
  return Array.from({ length }, () => ({ capability: 'ocr', ...fields }));
}

describe('the demand in a cluster', () => {
  let server: NatsServer;
  let cluster: TestCluster;
  let hub: Hub;
  /** Each test has a namespace, which must not count the tasks that the others have left. */
  let namespace = 'n';

  beforeAll(async () => {
    server = await NatsServer.start();
    cluster = new TestCluster(server, { shards: 6 });
    for (let started = 0; started < 3; started++) await cluster.add();
    await until(() => cluster.brokers.every(({ broker }) => broker.owners.length === 2));
  });

  afterAll(async () => {
    await cluster.remove();
    await server.remove();
  });

  beforeEach(async () => {
    hub = await hubOf(cluster.brokers[0]!, (namespace += 'x'));
  });

  afterEach(() => hub.close({ graceMs: 0 }));

  /** Resolves when the owners have applied the tasks. */
  async function publish(batch: TaskInput[]): Promise<void> {
    const named = batch.map((task) => ({ id: crypto.randomUUID(), ...task }));
    await hub.publishBatch(named);
    for (const { id } of named)
      await until(async () => (await hub.getTask({ mailbox: MAILBOX, id })) !== undefined);
  }

  /** Starts this many tasks, which run until the test ends. */
  async function run(concurrency: number): Promise<void> {
    let running = 0;
    await hub.work(MAILBOX, (_, { signal }) => (running++, once(signal, 'abort')), { concurrency });
    await until(() => running === concurrency);
  }

  async function expectDemand(demand: number): Promise<void> {
    const replies = await Promise.all(cluster.brokers.map((broker) => getDemand(broker, MAILBOX, namespace)));
    expect(replies.map(({ json }) => json)).toEqual([{ demand }, { demand }, { demand }]);
  }

  /** Waits for the sum over all brokers, which cache their gauges briefly. */
  function untilGaugeIs(expected: number, metric?: string): Promise<void> {
    const labels = `{namespace="${namespace}",mailbox="${MAILBOX}"}`;
    return until(async () => {
      const lines = (await Promise.all(cluster.brokers.map((broker) => series(broker, metric)))).flat();
      const own = lines.filter((line) => line.startsWith(labels));
      return own.reduce((sum, line) => sum + Number(line.slice(labels.length)), 0) === expected;
    });
  }

  async function place(spread: number, pool = 'default'): Promise<void> {
    const rules = [{ pool, match: { case: 'taskTypes' as const, value: 'ocr' }, spread }];
    const version = BigInt(cluster.brokers[0]!.broker.shardMap.layout.rules.version);
    await cluster.brokers[0]!.call(Admin.method.setPlacement, { rules, version });
    await until(() => cluster.brokers.every(({ broker }) => broker.shardMap.layout.rules.version > version));
  }

  test('queued and running tasks count on every broker, and in the gauge', async () => {
    await publish(tasks(5));
    await expectDemand(5);
    await run(2);
    await expectDemand(5);
    await untilGaugeIs(5);
    await untilGaugeIs(3, 'agenthub_mailbox_queued_tasks');
  });

  test('a mailbox that only another namespace has used has a demand of 0', () => expectDemand(0));

  test('delayed tasks, schedules, suspended tasks and dead letters do not count', async () => {
    await publish([
      ...tasks(1, { delay: 3_600_000 }),
      ...tasks(1, { repeat: { cron: '0 0 29 2 *' } }),
      ...tasks(1, { id: 'suspended' }),
      ...tasks(1, { id: 'dead' }),
    ]);
    await expectDemand(2);
    await hub.work(MAILBOX, ({ id }, { suspend }) =>
      id === 'dead' ? Promise.reject(new PermanentError('unreadable')) : suspend('Which language?'),
    );
    for (const id of ['suspended', 'dead'])
      await until(async () => (await hub.getTask({ mailbox: MAILBOX, id }))?.state === id);
    await expectDemand(0);
  });

  test('the tasks of one serial key count once', async () => {
    await publish([...tasks(3, { serialKey: 'ann' }), ...tasks(3, { serialKey: 'bob' })]);
    await expectDemand(2);
    await run(1);
    await expectDemand(2);
    await untilGaugeIs(5, 'agenthub_mailbox_queued_tasks');
  });

  test.each(['3', '3/1h', '100 cost', '100 cost/1h', '3 shared gpu'])(
    'the throttle "%s" caps the demand, with and without workers',
    async (limit) => {
      await hub.setThrottle(MAILBOX, limit);
      await publish(tasks(8, { cost: 30 }));
      await expectDemand(3);
      await run(2);
      await expectDemand(3);
      await untilGaugeIs(3);
    },
  );

  test('a paused mailbox has a demand of 0 until it is resumed', async () => {
    await publish(tasks(4));
    await run(1);
    await hub.pause(MAILBOX);
    await expectDemand(0);
    await hub.resume(MAILBOX);
    await expectDemand(4);
  });

  test('the queued tasks of a mailbox on hold do not count', async () => {
    await publish(tasks(4));
    await untilGaugeIs(4);
    await hub.work(MAILBOX, () => Promise.reject(new RetryLater(600_000, { holdMailbox: true })), {
      concurrency: 1,
    });
    await untilGaugeIs(0);
    await expectDemand(0);
  });

  test.each(['4', '4 shared gpu'])(
    'the partitions of a capability add up, within the limit %s',
    async (limit) => {
      await place(6);
      await publish(tasks(30));
      await expectDemand(30);
      await untilGaugeIs(30);
      await hub.setThrottle(MAILBOX, limit);
      await expectDemand(4);
    },
  );

  test('task list names the capability of a task that counts in a partition', async () => {
    await place(6);
    await publish(tasks(1));
    const target = [
      '--broker',
      `127.0.0.1:${cluster.brokers[0]!.embedded.grpcPort}`,
      '--namespace',
      namespace,
    ];
    const { stdout } = await new TestTerminal().run(...target, 'task', 'list', MAILBOX);
    expect(stdout).toMatch(/ type:ocr +queued /);
  });

  test('tasks that still run in a former partition count', async () => {
    await place(6);
    await publish(tasks(1));
    await run(1);
    await place(1);
    await expectDemand(1);
  });

  test('a mailbox whose pool has no broker is unavailable, and others are not', async () => {
    const other = await cluster.add({ pool: 'gpu' });
    await until(() => other.broker.owners.length > 0);
    await place(1, 'gpu');
    await cluster.brokers.pop()!.remove();
    const [first] = cluster.brokers as [TestBroker];
    await until(() => first.broker.cluster.members().length === 3);
    expect(await getDemand(first, MAILBOX)).toMatchObject({
      status: 503,
      text: expect.stringContaining('gpu'),
    });
    expect((await getDemand(first, 'ann')).json).toEqual({ demand: 0 });
  });
});

test('the public port serves the demand of an agent', async () => {
  const broker = await start({ http: { privatePort: 0 } });
  await using hub = await hubOf(broker);
  await hub.publish({ to: 'team/ann' });
  expect((await getDemand(broker, 'team/ann')).json).toEqual({ demand: 1 });
});

test('the demand of results, dead letters, broadcasts and single partitions is refused', async () => {
  const broker = await start();
  for (const mailbox of ['reply:ann', 'dead:ann', '*', 'type:ocr~1']) {
    const text = expect.stringContaining('no other mailbox has a demand');
    expect(await getDemand(broker, mailbox)).toMatchObject({ status: 400, text });
  }
});

test.each([
  [
    'all capabilities by default',
    {},
    ['default type:\\"x\\\\ 1', 'default type:asr 2', 'default type:ocr 3'],
  ],
  ['the mailboxes that match a glob', { mailboxes: 'a*,type:ocr' }, ['default ann 1', 'default type:ocr 3']],
  ['the highest demands, and sums up the rest', { maxMailboxes: 1 }, ['default type:ocr 3', 'other other 3']],
])('the gauge has %s', async (_, metrics, expected) => {
  const broker = await start({ metrics });
  await using hub = await hubOf(broker);
  await hub.publishBatch([
    { to: 'ann' },
    { capability: '"x\\' },
    ...tasks(2, { capability: 'asr' }),
    ...tasks(3),
  ]);
  expect(await series(broker)).toEqual(
    expected.map((row) => row.replace(/^(\S+) (\S+)/, '{namespace="$1",mailbox="$2"}')),
  );
});
