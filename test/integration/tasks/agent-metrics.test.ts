/** The metrics of steps, waits, holds and erasures. */
import { isDeepStrictEqual } from 'node:util';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { ErasureDocuments } from '../../../src/broker/erasure/erasure-documents.ts';
import { ErasureRunner } from '../../../src/broker/erasure/runner.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect, OUTAGE_RETRY, PermanentError, RetryLater } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { StepState } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { Agent } from '../../support/clients/agent.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const { start } = brokers();
const HOUR_MS = 3_600_000;
const DURABLE = { shards: 2, data: { log: 'file', sync: 'none' } };
const RUNS = /steps_total|runs_total/;
const BY_NAME = /^step_.*(count|total)$/;
const WAITS = /sleeping|postponed|backoff|open_questions|mailbox_held/;

function hubOf({ embedded }: TestBroker, namespace?: string): Promise<Hub> {
  return connect({ address: `127.0.0.1:${embedded.grpcPort}`, namespace, env: {}, logger: false });
}

/** The series that are not 0, summed over the brokers. A key has the end of the name, and the values of the labels. */
async function read(names: RegExp, ...scraped: TestBroker[]): Promise<Record<string, number>> {
  const sums: Record<string, number> = {};
  for (const { embedded } of scraped) {
    const text = await (await fetch(`http://127.0.0.1:${embedded.httpPort}/metrics`)).text();
    for (const [, name = '', labels = '', value] of text.matchAll(/^agenthub_(\w+)(\{.*\})? (\S+)$/gm)) {
      const key = [name.replace('mailbox_', ''), ...(labels.match(/(?<==")[^"]*/g) ?? [])].join(' ');
      if (names.test(name) && value !== '0') sums[key] = (sums[key] ?? 0) + Number(value);
    }
  }
  return sums;
}

async function expectSeries(
  names: RegExp,
  scraped: TestBroker[],
  expected: Record<string, number>,
): Promise<void> {
  const giveUpAt = Date.now() + 25_000;
  let last = {};
  await until(
    async () => isDeepStrictEqual((last = await read(names, ...scraped)), expected) || Date.now() > giveUpAt,
  );
  expect(last).toEqual(expected);
}

async function publish(hub: Hub, to: string, count: number): Promise<void> {
  await hub.publishBatch(Array.from({ length: count }, () => ({ to, requester: '', backoffMs: HOUR_MS })));
}

function fail(): never {
  throw new Error('bad luck');
}

test('each try of a step counts once, across retries, suspensions, sub-tasks and a restart', async () => {
  const broker = await start(DURABLE);
  await using hub = await hubOf(broker, 'acme');
  await hub.work('tool', async (_task, { step }) => {
    await step('call', () => {});
    throw new PermanentError('no');
  });
  await hub.work('type:turn', async (_task, { step, request, ask, attempt }) => {
    await request({ to: 'tool' }).catch(() => {});
    await step('retried', (one) => one.attempt === 3 || fail(), {
      retry: { maxAttempts: 3, backoffMs: 1 },
      cost: 5,
    });
    await ask('Go on?', { answer: {} });
    await step('discarded', () => attempt === 2 || fail(), { retry: false });
  });
  await hub.request({ to: 'type:turn', backoffMs: 1 }, { onQuestion: () => 'yes' });
  await expectSeries(RUNS, [broker], {
    'steps_total acme type:turn succeeded': 2,
    'steps_total acme type:turn failed': 3,
    'steps_total other other succeeded': 1,
    'repeated_steps_total acme type:turn retry': 2,
    'repeated_steps_total acme type:turn discarded': 1,
  });
  expect(await read(BY_NAME, broker)).toEqual({
    'step_duration_seconds_count acme type:turn retried': 3,
    'step_duration_seconds_count acme type:turn discarded': 2,
    'step_duration_seconds_count other other other': 1,
    'step_failures_total acme type:turn retried': 2,
    'step_failures_total acme type:turn discarded': 1,
    'step_cost_total acme type:turn retried': 15,
  });
  await hub.close();
  await broker.restart();
  expect(await read(RUNS, broker)).toEqual({});
  expect(await read(BY_NAME, broker)).toEqual({});
});

test('a step counts once if its write is sent again, and not at all if its write is refused', async () => {
  const broker = await start();
  const agent = await Agent.connect(broker);
  await agent.attach(1, 'type:turn');
  await agent.publish([{ to: 'type:turn' }]);
  const { lease } = await agent.delivery();
  const step = { id: 'a', name: 'two\nlines', state: StepState.SUCCEEDED, durationMs: 1500, cost: 7 };
  const write = { lease, number: 1, steps: [step] };
  await Promise.all([agent.write(write), agent.write(write)]);
  await agent.write(write);
  await agent.write({ lease, number: 2, steps: [step, { ...step, id: '' }] });
  expect(await read(/^step_.*(sum|total)$/, broker)).toEqual({
    'step_duration_seconds_sum default type:turn two\\nlines': 1.5,
    'step_cost_total default type:turn two\\nlines': 7,
  });
});

test('an erasure removes the step names of its namespace, unlike a dry run', async () => {
  const broker = await start();
  await using hub = await hubOf(broker);
  await using tenant = await hubOf(broker, 'acme');
  for (const one of [hub, tenant]) {
    await one.work('type:mail', (_task, { step }) => step('ann', () => {}));
    await one.request({ to: 'type:mail', headers: { user: 'ann' } });
  }
  const selector = { header: { name: 'user', value: 'ann' } };
  await tenant.erase(selector, { dryRun: true });
  await hub.erase(selector);
  expect(await read(BY_NAME, broker)).toEqual({ 'step_duration_seconds_count acme type:mail ann': 1 });
});

test('the replay of a dead letter counts the step that it repeats', async () => {
  const broker = await start();
  await using hub = await hubOf(broker);
  let calls = 0;
  await hub.work('type:turn', (_task, { step }) =>
    step('pay', () => ++calls > 1 || fail(), { retry: { maxAttempts: 1 } }),
  );
  await expect(hub.request({ to: 'type:turn', id: 't', backoffMs: 1 })).rejects.toThrow('bad luck');
  await hub.call(Admin.method.replayDeadLetters, { mailbox: 'type:turn' });
  await expectSeries(RUNS, [broker], {
    'steps_total default type:turn succeeded': 1,
    'steps_total default type:turn failed': 1,
    'repeated_steps_total default type:turn replay': 1,
  });
});

test('a time limit and a lost worker count as interrupted runs', async () => {
  const broker = await start({ session: { graceMs: 100 } });
  const agent = await Agent.connect(broker);
  await agent.attach(1, 'type:turn', { window: 2 });
  await agent.publish([{ to: 'type:turn' }, { to: 'type:turn', maxRunMs: 10, maxAttempts: 1 }]);
  const timedOut = { 'interrupted_runs_total default type:turn timeout': 1 };
  await expectSeries(RUNS, [broker], timedOut);
  await agent.drop();
  await expectSeries(RUNS, [broker], { ...timedOut, 'interrupted_runs_total default type:turn lost': 1 });
});

test('a question keeps its age when its task runs in between, and after a restart', async () => {
  const broker = await start(DURABLE);
  await using hub = await hubOf(broker);
  await hub.work('type:ask', (_task, { ask, sleep, step }) =>
    Promise.all([ask('ok?', { answer: {} }), sleep(HOUR_MS).then(() => step('remind', () => {}))]),
  );
  const task = { mailbox: 'type:ask', id: 't' };
  const publishedAt = Date.now();
  await hub.publish({ to: task.mailbox, id: task.id });
  const age = async () =>
    (await read(/oldest_question/, broker))['oldest_question_age_seconds default type:ask'];
  await expectSeries(/suspended/, [broker], { suspended_tasks: 1 });
  await new Promise((resolve) => setTimeout(resolve, 700));
  const before = (await age())!;
  await hub.wake(task);
  await expectSeries(/suspended|steps/, [broker], {
    suspended_tasks: 1,
    'steps_total default type:ask succeeded': 1,
  });
  await hub.close();
  await broker.restart();
  expect(await age()).toBeGreaterThan(before);
  expect(await age()).toBeLessThanOrEqual((Date.now() + 10 - publishedAt) / 1000);
  await using person = await hubOf(broker);
  await person.answer(task, 'yes');
  await expectSeries(/question/, [broker], {});
});

test('holds have their reason, and the tasks that they delay stay visible after a restart', async () => {
  const broker = await start({ ...DURABLE, delivery: { backoffMaxMs: HOUR_MS } });
  await using hub = await hubOf(broker);
  const overloaded = Object.assign(new Error('overloaded'), {
    status: 503,
    headers: { 'retry-after': '600' },
  });
  await hub.work('type:model', (_task, { step }) =>
    step('call', () => Promise.reject(overloaded), { retry: OUTAGE_RETRY }),
  );
  await hub.work('type:limited', () => Promise.reject(new RetryLater(HOUR_MS, { holdMailbox: true })));
  await hub.pause('type:paused');
  await publish(hub, 'type:model', 5);
  await publish(hub, 'type:limited', 1);
  await publish(hub, 'type:paused', 1);
  await hub.publish({ to: 'type:later', delay: HOUR_MS });
  const durable = { 'held default type:paused paused': 1, 'backoff_tasks default type:limited': 1 };
  await expectSeries(WAITS, [broker], {
    ...durable,
    'held default type:limited handler': 1,
    'held default type:model outage': 1,
    'postponed_tasks default type:model': 5,
  });
  await hub.close();
  await broker.restart();
  await expectSeries(WAITS, [broker], { ...durable, 'backoff_tasks default type:model': 5 });
});

test('unlisted and further mailboxes share one series, and sleeping tasks still count as queued', async () => {
  const broker = await start({ metrics: { maxMailboxes: 1 } });
  await using hub = await hubOf(broker);
  for (const [to, count] of Object.entries({ 'type:a': 1, 'type:b': 2, private: 4 })) {
    await hub.work(to, (_task, { sleep }) => sleep(HOUR_MS), { concurrency: count });
    await publish(hub, to, count);
  }
  await expectSeries(/sleeping|^queued_tasks/, [broker], {
    'sleeping_tasks default type:b': 2,
    'sleeping_tasks other other': 5,
    queued_tasks: 7,
  });
});

test('erasures are pending until they are done, also after a restart, and overdue after their due time', async () => {
  const broker = await start(DURABLE);
  using poll = jest.spyOn(ErasureRunner.prototype, 'poll').mockImplementation(() => {});
  using create = jest.spyOn(ErasureDocuments.prototype, 'create');
  await using hub = await hubOf(broker, 'acme');
  for (const value of ['ann', 'bob'])
    await hub.erase({ header: { name: 'user', value } }, { until: 'started' });
  expect(await read(/erasures/, broker)).toEqual({ 'pending_erasures deleting': 2 });
  const documents = create.mock.contexts[0] as ErasureDocuments;
  const overdue = await documents.change(documents.all()[0]!.id, () => ({ dueAtMs: 1 }));
  await documents.create({ ...overdue, id: '0'.repeat(16), isDryRun: true });
  await hub.close();
  await broker.restart();
  expect(await read(/erasures/, broker)).toEqual({ 'pending_erasures deleting': 2, overdue_erasures: 1 });
  poll.mockRestore();
  await expectSeries(/erasures/, [broker], {});
});

describe('in a cluster', () => {
  const { start: startCluster } = clusters();
  let server: NatsServer;
  beforeAll(async () => {
    server = await NatsServer.start();
  });
  afterAll(() => server.remove());

  test('sleeping tasks and questions move with their shards, and their steps do not count again', async () => {
    const cluster = await startCluster(server, 1, { shards: 2 });
    const first = cluster.brokers[0]!;
    await using hub = await hubOf(first);
    await hub.work('type:nap', (_task, { sleep }) => sleep(HOUR_MS), { concurrency: 3 });
    await hub.work(
      'type:ask',
      (_task, { ask, step }) => step('plan', () => {}).then(() => ask('ok?', { answer: {} })),
      {
        concurrency: 2,
      },
    );
    await publish(hub, 'type:nap', 3);
    await publish(hub, 'type:ask', 2);
    const expected = { 'sleeping_tasks default type:nap': 3, 'open_questions default type:ask': 2 };
    await expectSeries(WAITS, [first], expected);
    await hub.close();
    const second = await cluster.add();
    await until(() => cluster.served.join() === '1,1');
    await expectSeries(WAITS, [first, second], expected);
    expect(await read(BY_NAME, first, second)).toEqual({
      'step_duration_seconds_count default type:ask plan': 2,
    });
    await first.stop();
    await expectSeries(WAITS, [second], expected);
    expect(await read(BY_NAME, second)).toEqual({});
  });
});
