import { setTimeout } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { Admin, Broker, connect, RetryLater } from '../../src/client/index.ts';
import { WaitCause } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { until } from '../support/inbox.ts';
import type { Deployment } from './deployment.ts';
import { oneBroker, threeBrokers } from './deployment.ts';

const SETTINGS = { shards: 6 };

describe.each([
  ['one broker', oneBroker],
  ['three brokers', threeBrokers],
])('%s', (_name, deploy) => {
  let deployment: Deployment;
  let hub: Hub;
  beforeAll(async () => {
    deployment = await deploy(SETTINGS);
    hub = await connect({ address: `127.0.0.1:${deployment.far.embedded.grpcPort}`, env: {}, logger: false });
  });
  afterAll(async () => {
    await hub.close({ graceMs: 0 });
    await deployment.remove();
  });

  /** Names that are spread over all shards. */
  const mailboxesOf = (prefix: string): string[] =>
    Array.from({ length: 6 }, (_, index) => `${prefix}-${index}`);

  const untilWaiting = (mailbox: string, id: string, cause: string): Promise<void> =>
    until(async () => (await hub.getTask({ mailbox, id }))?.waitsFor === cause);

  test('a limit on cost reserves estimates, counts reported costs, and lets no smaller task overtake', async () => {
    const to = deployment.name('chat');
    await hub.setThrottle(to, '100 cost/1h');
    const started: string[] = [];
    await hub.work(to, ({ id }, context) => {
      started.push(id);
      context.reportCost(30);
    });
    await hub.request({ to, id: 'less', cost: 100 });
    await hub.request({ to, id: 'more', cost: 10 });
    await hub.publishBatch([
      { to, id: 'large', cost: 41 },
      { to, id: 'small', cost: 1 },
    ]);
    await untilWaiting(to, 'large', 'throttle');
    expect(started).toEqual(['less', 'more']);
    await hub.setThrottle(to, '102 cost/1h');
    await until(() => started.length === 4);
    expect(started).toEqual(['less', 'more', 'large', 'small']);
  });

  test("a customer's steps wait for its own tokens in all mailboxes, and another customer's don't", async () => {
    await hub.setThrottle('bill-*', '100 cost/1h per key shared tokens');
    for (const mailbox of ['bill-0', 'bill-1'])
      await hub.work(
        mailbox,
        (_task, { step, reportCost }) => step('model', () => reportCost(40), { cost: 60 }),
        { concurrency: 5 },
      );
    for (const to of ['bill-0', 'bill-1']) await hub.request({ to, fairnessKey: 'acme' });
    const over = hub.request({ to: 'bill-0', id: 'over', fairnessKey: 'acme' });
    const getTask = () =>
      hub.call(Broker.method.getTask, { mailbox: 'bill-0', taskId: 'over', explain: true });
    await until(async () => (await getTask().catch(() => {}))?.wait?.throttledKey === 'acme');
    await hub.request({ to: 'bill-0', fairnessKey: 'globex' });
    expect((await getTask()).wait).toMatchObject({ cause: WaitCause.STEP_COST, throttledKey: 'acme' });
    await hub.removeThrottle('bill-*');
    await over;
  });

  test('a customer gets back what its tasks have not used of their estimates', async () => {
    const to = deployment.name('refund');
    await hub.setThrottle(to, '100 cost/1h per key');
    await hub.work(to, (_task, { reportCost }) => reportCost(10));
    for (let count = 0; count < 3; count++) await hub.request({ to, fairnessKey: 'acme', cost: 80 });
    await hub.publish({ to, id: 'over', fairnessKey: 'acme', cost: 80 });
    await untilWaiting(to, 'over', 'throttle');
    await hub.request({ to, fairnessKey: 'globex', cost: 80 });
  });

  test('a batch finishes under a limit of one task for its customer', async () => {
    const to = deployment.name('batch');
    await hub.setThrottle(to, '1 per key');
    let [running, peak] = [0, 0];
    await hub.work(
      to,
      async (task, { request }) => {
        if (task.type === 'batch') {
          await Promise.all(['a', 'b', 'c'].map((key) => request({ to, fairnessKey: 'acme' }, { key })));
          return;
        }
        peak = Math.max(peak, ++running);
        await setTimeout(5);
        running--;
      },
      { concurrency: 10 },
    );
    await Promise.all([1, 2].map(() => hub.request({ to, type: 'batch', fairnessKey: 'acme' })));
    expect(peak).toBe(1);
  });

  test('mailboxes with a shared concurrency limit run that many tasks together, and all are served', async () => {
    await hub.setThrottle('gpu-*', '2 shared gpu');
    let [running, peak] = [0, 0];
    const finishers: (() => void)[] = [];
    for (const mailbox of mailboxesOf('gpu')) {
      await hub.work(mailbox, async () => {
        peak = Math.max(peak, ++running);
        await new Promise<void>((finish) => finishers.push(finish));
        running--;
      });
    }
    const results = mailboxesOf('gpu').flatMap((to) => [hub.request({ to }), hub.request({ to })]);
    for (let left = results.length; left > 0; left--) {
      await until(() => finishers.length >= Math.min(2, left));
      finishers.shift()!();
    }
    await Promise.all(results);
    expect(peak).toBe(2);
  });

  test('mailboxes with a shared cost limit get back what a handler has not used', async () => {
    await hub.setThrottle('llm-*', '100 cost/1h shared llm');
    const mailboxes = mailboxesOf('llm');
    let started = 0;
    for (const mailbox of mailboxes) {
      await hub.work(mailbox, (_task, context) => {
        started++;
        context.reportCost(10);
      });
    }
    // Together the estimates are more than the limit.
    await Promise.all(mailboxes.map((to) => hub.request({ to, cost: 50 })));
    await hub.request({ to: 'llm-0', cost: 40 });
    await hub.publish({ to: 'llm-1', id: 'over', cost: 31 });
    await untilWaiting('llm-1', 'over', 'throttle');
    expect(started).toBe(7);
    await hub.removeThrottle('llm-*');
    await until(() => started === 8);
  });

  test('a handler that holds its mailbox keeps the other tasks from starting', async () => {
    const mailbox = deployment.name('refused');
    await hub.publishBatch(['a', 'b', 'c'].map((id) => ({ to: mailbox, id })));
    const started: string[] = [];
    const refuse = ({ id }: { readonly id: string }): never => {
      started.push(id);
      throw new RetryLater(3_600_000, { holdMailbox: true });
    };
    await hub.work(mailbox, refuse, { window: 1 });
    await untilWaiting(mailbox, 'c', 'throttle');
    expect(started).toEqual(['a']);
  });

  test('a paused mailbox accepts tasks, and delivers them in order when it is resumed', async () => {
    const mailbox = deployment.name('paused');
    const started: string[] = [];
    await hub.work(mailbox, ({ id }) => void started.push(id));
    await hub.pause(mailbox);
    await hub.publishBatch(['a', 'b'].map((id) => ({ to: mailbox, id })));
    await untilWaiting(mailbox, 'a', 'paused');
    expect(started).toEqual([]);
    await hub.resume(mailbox);
    await until(() => started.length === 2);
    expect(started).toEqual(['a', 'b']);
  });
});

describe('a split capability on three brokers', () => {
  let deployment: Deployment;
  beforeAll(async () => void (deployment = await threeBrokers(SETTINGS)));
  afterAll(() => deployment.remove());

  /** More than enough ids to reach all partitions. */
  const IDS = Array.from({ length: 24 }, (_, index) => `t${index}`);
  const hubOf = (namespace: string): Promise<Hub> =>
    connect({ address: `127.0.0.1:${deployment.near.embedded.grpcPort}`, namespace, env: {}, logger: false });

  async function split(taskTypes: string): Promise<void> {
    const { placement } = await deployment.near.call(Admin.method.getPlacement, {});
    await deployment.near.call(Admin.method.setPlacement, {
      version: placement!.version,
      rules: [{ pool: 'default', match: { case: 'taskTypes', value: taskTypes }, spread: 6 }],
    });
    await until(() => deployment.brokers.every(({ broker }) => broker.shardMap.isSplit(`type:${taskTypes}`)));
  }

  /** Starts a worker whose handlers run until their finishers are called. */
  async function work(on: Hub, mailbox: string): Promise<(() => void)[]> {
    const finishers: (() => void)[] = [];
    await on.work(mailbox, () => new Promise<void>((finish) => finishers.push(finish)), { concurrency: 50 });
    return finishers;
  }

  /** Waits until the throttle holds up the next task of every partition. */
  const untilAllWait = (on: Hub, mailbox: string, queued: number): Promise<void> =>
    until(async () => {
      const tasks = await Array.fromAsync(on.listTasks({ mailbox, states: ['queued'] }));
      return tasks.length === queued && tasks.every(({ waitsFor }) => waitsFor === 'throttle');
    });

  test.each([
    ['ocr', '2'],
    ['crawl', '2/1h'],
    ['draw', '25 cost'],
    ['embed', '25 cost/1h'],
  ])('the throttle type:%s=%s counts all partitions together, in each namespace', async (type, limit) => {
    const to = `type:${type}`;
    await split(type);
    await using red = await hubOf('red');
    await using blue = await hubOf('blue');
    const started: (() => void)[][] = [];
    for (const tenant of [red, blue]) {
      await tenant.setThrottle(to, limit);
      await tenant.publishBatch(IDS.map((id) => ({ to, id, cost: 10 })));
      started.push(await work(tenant, to));
      await untilAllWait(tenant, to, IDS.length - 2);
    }
    await until(() => started.every(({ length }) => length === 2));
    const { mailboxes } = await deployment.near.call(
      Admin.method.listMailboxes,
      {},
      { 'agenthub-namespace': 'red' },
    );
    const views = mailboxes.filter(({ mailbox }) => mailbox.startsWith(to));
    expect(new Set(views.flatMap(({ limits }) => limits))).toEqual(new Set([limit]));
    for (const { usage } of views)
      expect(usage[0]!.used).toBeGreaterThanOrEqual(limit.includes('cost') ? 20 : 2);
    await Promise.all([red, blue].map((tenant) => tenant.close({ graceMs: 0 })));
  });

  test('tasks from before the split still count, and all partitions are served', async () => {
    const to = 'type:scan';
    await using hub = await hubOf('default');
    await hub.setThrottle(to, 2);
    await hub.publishBatch(IDS.map((id) => ({ to, id })));
    const finishers = await work(hub, to);
    await until(() => finishers.length === 2);
    await split('scan');
    await until(async () => {
      const tasks = await Array.fromAsync(hub.listTasks({ mailbox: to }));
      return new Set(tasks.map(({ shard }) => shard)).size > 2;
    });
    await untilAllWait(hub, to, IDS.length - 2);
    for (let left = IDS.length; left > 0; left--) {
      await until(() => finishers.length >= Math.min(2, left));
      expect(finishers.length).toBeLessThanOrEqual(2);
      finishers.shift()!();
    }
  });
});
