import { describe, expect, test } from '@jest/globals';
import type { Delivery } from '../../../../src/client/connection/delivery.ts';
import { PermanentError, RetryLater } from '../../../../src/client/tasks/failures.ts';
import type { Hub } from '../../../../src/client/hub/hub.ts';
import { FakeBroker, leaseNo } from '../../../support/brokers/fake-broker.ts';

async function attached(attach: (hub: Hub) => Promise<unknown>): Promise<FakeBroker> {
  const broker = new FakeBroker();
  const worker = attach(await broker.connected());
  await broker.settle();
  await worker;
  return broker;
}

/** The settlements so far, such as `released 2` for lease number 2. */
function verdicts({ link }: FakeBroker): string[] {
  return link.settlements.map(({ lease, verdict }) => `${verdict.case ?? 'completed'} ${lease[4]}`);
}

async function abort(broker: FakeBroker, ...leases: number[]): Promise<void> {
  broker.link.send({ abort: leases.map((number) => ({ lease: leaseNo(number), reason: 'cancelled' })) });
  await broker.settle();
}

describe('after an abort', () => {
  test('an aborted task is released at once if it is waiting, and otherwise when its handler has returned', async () => {
    const handler = Promise.withResolvers<void>();
    const broker = await attached((hub) =>
      hub.work('w', () => handler.promise, { concurrency: 1, window: 2 }),
    );
    for (const number of [1, 2]) broker.link.deliver(1, leaseNo(number), {});
    await abort(broker, 1, 2);
    await broker.pass(9_000);
    expect(verdicts(broker)).toEqual(['released 2']);
    handler.reject(new Error('cleaned up'));
    await broker.settle();
    expect(verdicts(broker)).toEqual(['released 2', 'released 1']);
  });

  test('a late result is the only settlement of its lease', async () => {
    const handler = Promise.withResolvers<string>();
    const broker = await attached((hub) => hub.work('w', () => handler.promise));
    broker.link.deliver(1, leaseNo(1), {});
    await abort(broker, 1);
    handler.resolve('done anyway');
    await broker.settle();
    expect(verdicts(broker)).toEqual(['completed 1']);
  });

  test('the unacknowledged release of an aborted lease is not in the in-flight list', async () => {
    const broker = await attached((hub) =>
      hub.work(
        'w',
        (_task, { signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)),
      ),
    );
    broker.autoReplies.settled = false;
    broker.link.deliver(1, leaseNo(1), {});
    await abort(broker, 1);
    broker.link.send({ listInFlight: true });
    await broker.settle();
    expect(verdicts(broker)).toEqual(['released 1']);
    expect(broker.link.frames.at(-1)!.inFlight?.leases).toEqual([]);
  });

  test('closing the worker does not free the slot of a handler that still runs', async () => {
    const broker = new FakeBroker();
    const attaching = (await broker.connected()).work('w', () => new Promise(() => {}));
    await broker.settle();
    broker.link.deliver(1, leaseNo(1), {});
    await abort(broker, 1);
    void (await attaching).close({ graceMs: 0 });
    await broker.pass(1_000);
    expect(verdicts(broker)).toEqual([]);
  });

  test('a batch worker releases a task that waits, that its handler settles, or whose handler has returned', async () => {
    const handler = Promise.withResolvers<void>();
    const seen: Delivery[] = [];
    let failFirst = (): void => {};
    const broker = await attached((hub) =>
      hub.workBatch('w', (deliveries, worker) => {
        seen.push(...deliveries);
        failFirst = () => worker.fail(deliveries[0]!, 'stopped');
        return handler.promise;
      }),
    );
    broker.link.send({ delivery: [1, 2].map((n) => ({ attachment: 1, lease: leaseNo(n), task: {} })) });
    broker.link.deliver(1, leaseNo(3), {});
    await abort(broker, 1, 2, 3);
    expect(verdicts(broker)).toEqual(['released 3']);
    failFirst();
    await broker.settle();
    expect(verdicts(broker)).toEqual(['released 3', 'released 1']);
    handler.resolve();
    await broker.pass(1_000);
    expect(verdicts(broker)).toEqual(['released 3', 'released 1', 'released 2']);
    expect(seen).toHaveLength(2);
  });
});

test.each<[Error, object]>([
  [new PermanentError('never'), { error: 'never', retryable: false, stack: expect.stringContaining(' at ') }],
  [new Error('wrapped', { cause: new RetryLater(5_000) }), { afterMs: 5_000 }],
])('the error of a batch handler is classified like that of any handler: %s', async (error, value) => {
  const broker = await attached((hub) => hub.workBatch('w', () => Promise.reject(error)));
  broker.link.deliver(1, leaseNo(1), {});
  await broker.settle();
  expect(broker.link.settlements).toMatchObject([{ verdict: { value } }]);
});

test.each([1, 1_000])(
  'the last progress report is sent in a frame before the settlement, with batches of %i',
  async (batchTasks) => {
    const broker = new FakeBroker();
    broker.limits = { ...broker.limits, batchTasks };
    void (await broker.connected()).work('w', (_task, { progress }) => progress(100, 'done'));
    await broker.settle();
    const before = broker.link.frames.length;
    broker.link.deliver(1, leaseNo(1), {});
    await broker.settle();
    expect(broker.link.frames.slice(before)).toMatchObject([
      { progress: [{ message: 'done' }], settle: [] },
      { progress: [], settle: [{}] },
    ]);
  },
);
