import { describe, expect, test } from '@jest/globals';
import { MAX_COST } from '../../../../src/wire/native/tasks/task-options.ts';
import { failureOf } from '../../../../src/client/tasks/handler-error.ts';
import type { BatchHandler, Handler, WorkOptions } from '../../../../src/client/index.ts';
import { RetryLater } from '../../../../src/client/index.ts';
import { ERRORS, HubError } from '../../../../src/std/errors.ts';
import { FakeBroker, leaseNo } from '../../../support/brokers/fake-broker.ts';

const HOLD = { holdMailbox: true };

async function working(handler: Handler, options: WorkOptions = {}): Promise<FakeBroker> {
  const broker = new FakeBroker();
  void (await broker.connected()).work('w', handler, options);
  await broker.settle();
  return broker;
}

async function workingInBatches(handler: BatchHandler): Promise<FakeBroker> {
  const broker = new FakeBroker();
  void (await broker.connected()).workBatch('w', handler);
  await broker.settle();
  return broker;
}

/** Delivers tasks in one frame. Their ids are the numbers of their leases. */
async function deliver(broker: FakeBroker, ...numbers: number[]): Promise<void> {
  const delivery = numbers.map((n) => ({ attachment: 1, lease: leaseNo(n), task: { id: String(n) } }));
  broker.link.send({ delivery });
  await broker.settle();
}

function released(n: number, afterMs = 0, holdMailbox = false): object {
  return { lease: Buffer.from(leaseNo(n)), verdict: { case: 'released', value: { afterMs, holdMailbox } } };
}

function raise(error: Error): never {
  throw error;
}

describe('the estimate', () => {
  test.each([0, 1, MAX_COST])('a cost of %d reaches the broker', async (cost) => {
    const broker = new FakeBroker();
    void (await broker.connected()).publish({ to: 'x', cost });
    await broker.settle();
    expect(broker.link.publishes[0]!.tasks).toMatchObject([{ cost }]);
  });

  test.each([-1, 1.5, NaN, MAX_COST + 1, '5'])('a task with a cost of %p is refused', async (cost) => {
    const hub = await new FakeBroker().connected();
    await expect(hub.publish({ to: 'x', cost: cost as number })).rejects.toMatchObject({
      code: 'invalid',
      field: 'task.cost',
    });
  });
});

describe('reportCost', () => {
  test.each<[string, Handler, string | undefined]>([
    ['an empty result', () => {}, undefined],
    ['a result', () => 'done', 'completed'],
    ['a failure', () => raise(new Error('no')), 'failed'],
    ['a release', () => raise(new RetryLater(5)), 'released'],
    ['a suspension', (_task, { suspend }) => suspend('why?'), 'released'],
  ])('the sum of the reports is sent with %s', async (_name, end, verdict) => {
    const broker = await working((task, context) => {
      context.reportCost(100);
      context.reportCost(200);
      return end(task, context);
    });
    await deliver(broker, 1);
    expect(broker.link.settlements.map((one) => [one.cost, one.verdict.case])).toEqual([[300, verdict]]);
  });

  test.each([
    [[], undefined],
    [[0], 0],
    [[MAX_COST, 1], MAX_COST],
  ])('the reports %j are sent as %p', async (reports, sum) => {
    const broker = await working((_task, { reportCost }) => reports.forEach((cost) => reportCost(cost)));
    await deliver(broker, 1);
    expect(broker.link.settlements.map(({ cost }) => cost)).toEqual([sum]);
  });

  test.each([undefined, -1, 0.5, NaN, MAX_COST + 1])('a report of %p is refused', async (cost) => {
    const broker = await working((_task, { reportCost }) => reportCost(cost!));
    await deliver(broker, 1);
    const [settlement] = broker.link.settlements;
    expect(settlement!.verdict.value).toMatchObject({ error: expect.stringContaining('cost must be a') });
    expect(settlement!.cost).toBeUndefined();
  });

  test('the cost is sent again after a reconnect', async () => {
    const broker = await working((_task, { reportCost }) => reportCost(7));
    broker.autoReplies.settled = false;
    await deliver(broker, 1);
    broker.link.break(new HubError('unavailable', 'gone'));
    await broker.pass(1_000);
    expect(broker.links.map((link) => link.settlements.map(({ cost }) => cost))).toEqual([[7], [7]]);
  });

  test('the failure that replaces an oversized result keeps the cost', async () => {
    const broker = await working((_task, { reportCost }) => reportCost(7));
    broker.autoReplies.settled = false;
    await deliver(broker, 1);
    const refused = [{ index: 0, code: ERRORS.exhausted.grpc, message: 'too large' }];
    broker.link.send({ settleAck: [{ batch: broker.link.settles[0]!.batch, refused }] });
    await broker.settle();
    expect(broker.link.settlements[1]).toMatchObject({ cost: 7, verdict: { case: 'failed' } });
  });

  test('a batch handler reports the cost of each delivery', async () => {
    const broker = await workingInBatches((deliveries, worker) => {
      worker.reportCost(deliveries[1]!, 9);
      worker.settleAll(deliveries);
    });
    await deliver(broker, 1, 2, 3);
    expect(broker.link.settlements.map(({ cost }) => cost)).toEqual([undefined, 9, undefined]);
  });
});

describe('holdMailbox', () => {
  const ONE_AT_A_TIME = { concurrency: 1, window: 10 };

  test('RetryLater takes its options with or without a message', () => {
    const cause = new Error('429');
    expect(new RetryLater(5, 'busy', { ...HOLD, cause })).toMatchObject({ message: 'busy', cause, ...HOLD });
    expect(new RetryLater(5, HOLD)).toMatchObject({ message: 'try again in 5 ms', ...HOLD });
    expect(new RetryLater(5, 'busy').holdMailbox).toBe(false);
  });

  test('a group of errors holds the mailbox if any member does', () => {
    const group = new AggregateError([new RetryLater(9), new Error('x', { cause: new RetryLater(5, HOLD) })]);
    expect(failureOf(group)).toEqual({ kind: 'later', afterMs: 9, holdMailbox: true });
  });

  test.each<[string, (error: Error) => unknown]>([
    ['synchronous', raise],
    ['asynchronous', (error) => Promise.reject(error)],
  ])('a %s handler that holds releases the prefetched tasks in order', async (_name, fail) => {
    const broker = await working(() => fail(new RetryLater(500, HOLD)), ONE_AT_A_TIME);
    await deliver(broker, 1, 2, 3);
    expect(broker.link.settlements).toMatchObject([released(1, 500, true), released(2), released(3)]);
  });

  test('a RetryLater without a hold lets the prefetched tasks start', async () => {
    const broker = await working(() => raise(new RetryLater(500)), ONE_AT_A_TIME);
    await deliver(broker, 1, 2);
    expect(broker.link.settlements).toMatchObject([released(1, 500), released(2, 500)]);
  });

  test('tasks that arrive before the hold is acknowledged are released, and later ones start', async () => {
    const started: string[] = [];
    const broker = await working(({ id }) => {
      if (started.push(id) === 1) throw new RetryLater(500, HOLD);
    });
    broker.autoReplies.settled = false;
    await deliver(broker, 1);
    await deliver(broker, 2);
    expect(broker.link.settlements).toMatchObject([released(1, 500, true), released(2)]);
    broker.link.send({ settleAck: [{ batch: broker.link.settles[0]!.batch }] });
    await broker.settle();
    await deliver(broker, 3);
    expect(started).toEqual(['1', '3']);
  });

  test.each<[string, BatchHandler]>([
    ['throws', () => raise(new RetryLater(500, HOLD))],
    ['releases', ([delivery], worker) => worker.release(delivery!, 500, HOLD)],
  ])('a batch handler that %s with a hold releases the waiting batches', async (_name, hold) => {
    const answered = Promise.withResolvers<void>();
    const broker = await workingInBatches((...args) => answered.promise.then(() => hold(...args)));
    await deliver(broker, 1);
    await deliver(broker, 2, 3);
    answered.resolve();
    await broker.settle();
    expect(broker.link.settlements).toMatchObject([released(1, 500, true), released(2), released(3)]);
  });
});
