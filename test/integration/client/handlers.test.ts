import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { afterEach, expect, jest, test } from '@jest/globals';
import type { ConnectOptions, Hub } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import type { BlockingWorkerData } from '../../support/programs/blocking-worker.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';

const hubs: Hub[] = [];
const threads: Worker[] = [];

afterEach(async () => {
  jest.restoreAllMocks();
  await Promise.all(threads.splice(0).map((thread) => thread.terminate()));
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
});

const { start } = brokers();

const addressOf = ({ embedded }: TestBroker): string => `127.0.0.1:${embedded.grpcPort}`;

async function hubOf(broker: TestBroker, options: ConnectOptions = {}): Promise<Hub> {
  const hub = await connect({ address: addressOf(broker), logger: false, ...options });
  hubs.push(hub);
  return hub;
}

test.each(['nothing', 'a promise', 'a timer'] as const)(
  'a result leaves the process before the next handler blocks, if handlers first await %s',
  async (awaits) => {
    const broker = await start();
    const hub = await hubOf(broker);
    const results = new Int32Array(new SharedArrayBuffer(4));
    const attempts = [1, 2, 3].map(async () => {
      const result = await hub.request({ to: 'blocking' });
      Atomics.add(results, 0, 1);
      Atomics.notify(results, 0);
      return result.attempts;
    });
    const workerData: BlockingWorkerData = { address: addressOf(broker), awaits, results };
    threads.push(
      new Worker(new URL('../../support/programs/blocking-worker.ts', import.meta.url), { workerData }),
    );
    expect(await Promise.all(attempts)).toEqual([1, 1, 1]);
  },
);

test('the last progress report of a handler arrives before its result', async () => {
  const broker = await start();
  await (await hubOf(broker)).work('w', (task, { progress }) => progress(100, task.id));
  const hub = await hubOf(broker);
  const requests = Array.from({ length: 10 }, async () => {
    const reports: string[] = [];
    const { taskId } = await hub.request({ to: 'w' }, { onProgress: ({ message }) => reports.push(message) });
    expect(reports).toEqual([taskId]);
  });
  await Promise.all(requests);
});

test('a wrapped PermanentError ends the task, and the dead letter has its text, stack and executor', async () => {
  const hub = await hubOf(await start());
  const error = new TypeError('step 2 failed', { cause: new PermanentError('no such form') });
  await hub.work('w', () => Promise.reject(error), { agent: 'clerk' });
  const text = 'TypeError: step 2 failed: no such form';
  await expect(hub.request({ to: 'w', id: 'a' })).rejects.toMatchObject({
    result: { error: text, attempts: 1 },
  });
  expect(await hub.getTask({ mailbox: 'w', id: 'a' })).toMatchObject({
    deadError: text,
    deadStack: expect.stringMatching(/handlers\.test[^]*Caused by: PermanentError/),
    executor: 'clerk',
  });
});

test('a publish with a used id reports a duplicate', async () => {
  const hub = await hubOf(await start());
  expect(await hub.publish({ to: 'w', id: 'a' })).toMatchObject({ duplicate: false });
  expect(await hub.publish({ to: 'w', id: 'a' })).toMatchObject({ duplicate: true });
  const { outcomes } = await hub.publishBatch([{ to: 'w' }, { to: 'w', id: 'a' }, { to: 'w', id: 'b' }]);
  expect(outcomes.map(({ duplicate }) => duplicate)).toEqual([false, true, false]);
});

test.each(['web', 'other'])(
  'a second requester named %s gets progress and the result while the first is connected',
  async (agent) => {
    const broker = await start();
    const started = Promise.withResolvers<void>();
    const seen = Promise.withResolvers<string>();
    const first = await hubOf(broker, { agent: 'web' });
    await first.work('w', (_task, { progress }) => {
      progress(50, 'half');
      return seen.promise;
    });
    const task = { to: 'w', id: 'a', keepResult: true };
    const firstResult = first.request(task, { onProgress: () => started.resolve() });
    await started.promise;
    const second = await hubOf(broker, { agent });
    const result = await second.request(task, { onProgress: ({ message }) => seen.resolve(message) });
    expect([result.text(), (await firstResult).text()]).toEqual(['half', 'half']);
  },
);

test('cancelling a parent cancels the sub-tasks that got its signal, however the handler waits', async () => {
  const hub = await hubOf(await start());
  const allRunning = Promise.withResolvers<void>();
  const aborts: Promise<unknown>[] = [];
  await hub.work('child', (_task, { signal }) => {
    const aborted = once(signal, 'abort');
    if (aborts.push(aborted) === 4) allRunning.resolve();
    return aborted;
  });
  await hub.work('parent', (_task, { signal }) => {
    const request = (): Promise<unknown> => hub.request({ to: 'child' }, { signal });
    void request();
    return Promise.all([Promise.race([request(), request()]), Promise.allSettled([request()])]);
  });
  const parent = await hub.publish({ to: 'parent' });
  await allRunning.promise;
  expect(await hub.cancel(parent)).toBe('cancelled');
  expect(await Promise.all(aborts)).toHaveLength(4);
});

test('close delivers the publishes that the program did not await', async () => {
  const broker = await start();
  const hub = await hubOf(broker, { maxUnacknowledgedBytes: 1 });
  void hub.publishBatch([{ to: 'w' }, { to: 'w' }]);
  for (let task = 0; task < 3; task++) void hub.publish({ to: 'w' });
  await hub.close({ graceMs: Infinity });
  const ids: string[] = [];
  for await (const { id } of (await hubOf(broker)).listTasks({ mailbox: 'w' })) ids.push(id);
  expect(ids).toHaveLength(5);
});

test('connect reads process.env, unless it is given another environment', async () => {
  const address = addressOf(await start());
  jest.replaceProperty(process, 'env', { ...process.env, AGENTHUB_BROKER_ADDR: address });
  hubs.push(await connect());
  process.env['AGENTHUB_CLIENT_TLS'] = 'maybe';
  await expect(connect({ address })).rejects.toMatchObject({ field: 'AGENTHUB_CLIENT_TLS' });
  hubs.push(await connect({ address, env: {} }));
  expect(hubs.map(({ state }) => state)).toEqual(['connected', 'connected']);
});
