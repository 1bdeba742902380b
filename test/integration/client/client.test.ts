import { once } from 'node:events';
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ConnectOptions, Hub, ReceivedTask, TaskContext } from '../../../src/client/index.ts';
import { connect, PermanentError, RetryLater } from '../../../src/client/index.ts';
import { EventBus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { CERTIFICATE, KEY } from '../../support/access/certificate.ts';
import { freePort } from '../../support/network/ports.ts';
import { startProxy } from '../../support/network/proxy.ts';
import type { Proxy } from '../../support/network/proxy.ts';

const hubs: Hub[] = [];
const proxies: Proxy[] = [];

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  await Promise.all(proxies.splice(0).map((proxy) => proxy.close()));
});

const { start } = brokers();

async function hubAt(address: string, options: ConnectOptions = {}): Promise<Hub> {
  const hub = await connect({ address, ...options });
  hubs.push(hub);
  return hub;
}

const hubOf = ({ embedded }: TestBroker, options: ConnectOptions = {}): Promise<Hub> =>
  hubAt(`127.0.0.1:${embedded.grpcPort}`, options);

async function proxyOf({ embedded }: TestBroker): Promise<Proxy> {
  const proxy = await startProxy(embedded.grpcPort);
  proxies.push(proxy);
  return proxy;
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

/** A signal that a test can wait for. */
function gate(): { promise: Promise<void>; open: () => void } {
  const { promise, resolve } = Promise.withResolvers<void>();
  return { promise, open: () => resolve() };
}

describe('requests and workers', () => {
  test('a request reaches a worker, and receives progress and the result', async () => {
    const broker = await start();
    const worker = await hubOf(broker);
    await worker.work(
      'type:greet',
      async (task, { progress }) => {
        progress(50, 'thinking', { half: true });
        await new Promise((resolve) => setImmediate(resolve));
        return { hello: task.json<{ name: string }>()?.name, by: task.headers['tenant'] };
      },
      { agent: 'greeter' },
    );
    const hub = await hubOf(broker, { agent: 'planner' });
    const progressSeen: unknown[] = [];
    const result = await hub.request(
      { capability: 'greet', payload: { name: 'Ada' }, headers: { tenant: 'x' }, contextId: 'c' },
      { onProgress: (progress) => progressSeen.push([progress.percent, progress.message, progress.json()]) },
    );
    expect(result.json()).toEqual({ hello: 'Ada', by: 'x' });
    expect(result).toMatchObject({
      executor: 'greeter',
      requester: 'planner',
      attempts: 1,
      contextId: 'c',
      outcome: 'succeeded',
    });
    expect(progressSeen).toEqual([[50, 'thinking', { half: true }]]);
  });

  test('many agents share a connection, and each gets only its own tasks', async () => {
    const broker = await start();
    const hub = await hubOf(broker, { agent: 'planner' });
    const names = Array.from({ length: 100 }, (_, index) => `agent-${index}`);
    await Promise.all(names.map((name) => hub.work(name, (task) => `${name} did ${task.text()}`)));
    const results = await Promise.all(names.map((name) => hub.request({ to: name, payload: name })));
    expect(results.map((result) => result.text())).toEqual(names.map((name) => `${name} did ${name}`));
  });

  test('workers share tasks within their concurrency, and no task runs twice', async () => {
    const broker = await start();
    const seen: string[] = [];
    let maxRunning = 0;
    for (const name of ['a', 'b', 'c']) {
      const hub = await hubOf(broker);
      let running = 0;
      await hub.work(
        'type:job',
        async (task) => {
          maxRunning = Math.max(maxRunning, ++running);
          await new Promise((resolve) => setImmediate(resolve));
          running--;
          seen.push(task.id);
          return name;
        },
        { concurrency: 4 },
      );
    }
    const hub = await hubOf(broker, { agent: 'planner' });
    const results = await Promise.all(Array.from({ length: 300 }, () => hub.request({ capability: 'job' })));
    expect(new Set(results.map((result) => result.text()))).toEqual(new Set(['a', 'b', 'c']));
    expect(new Set(seen).size).toBe(300);
    expect(seen).toHaveLength(300);
    expect(maxRunning).toBeLessThanOrEqual(4);
  });

  test("a listener gets copies of a worker's tasks", async () => {
    const broker = await start();
    const hub = await hubOf(broker, { agent: 'planner' });
    const copies: string[] = [];
    await hub.listen('planner', (task) => copies.push(task.text()));
    await hub.work('planner', (task) => task.text().toUpperCase());
    const results = await Promise.all(['a', 'b'].map((payload) => hub.request({ to: 'planner', payload })));
    expect(results.map((result) => result.text())).toEqual(['A', 'B']);
    expect(copies.sort()).toEqual(['a', 'b']);
  });

  test('batches of raw bytes arrive in order, and are settled in batches', async () => {
    const broker = await start();
    const hub = await hubOf(broker, { agent: 'planner' });
    const total = 20_000;
    const ids: string[] = [];
    const complete = gate();
    const worker = await hub.workBatch('sink', (deliveries, batch) => {
      for (const { frame, start: from } of deliveries) {
        // The id is the first field of what this client publishes.
        ids.push(Buffer.from(frame.buffer, frame.byteOffset + from + 2, frame[from + 1]).toString());
      }
      batch.settleAll(deliveries);
      if (ids.length >= total) complete.open();
    });
    const wanted: string[] = [];
    for (let from = 0; from < total; from += 500) {
      const tasks = Array.from({ length: 500 }, (_, index) => ({
        to: 'sink',
        type: 't',
        id: `task-${from + index}`,
        requester: '',
      }));
      wanted.push(...tasks.map(({ id }) => id));
      void hub.publishBatch(tasks);
    }
    await complete.promise;
    await worker.close();
    expect(ids).toEqual(wanted);
    expect(await all(hub.listTasks({ mailbox: 'sink' }))).toEqual([]);
  });

  test('an undefined option counts as omitted', async () => {
    const none = undefined;
    const broker = await start();
    const hub = await hubOf(broker, { agent: 'planner', token: none, tls: none, logger: none });
    await hub.work('clerk', () => 'done', { concurrency: none, window: none, types: none, agent: none });
    const task = {
      to: 'clerk',
      capability: none,
      type: none,
      payload: none,
      id: none,
      headers: none,
      delay: none,
    };
    const options = { timeoutMs: none, signal: none, onProgress: none, durability: none };
    expect((await hub.request(task, options)).text()).toBe('done');
    expect(await all(hub.listTasks({ mailbox: 'clerk', states: none, type: none }))).toEqual([]);
  });

  test('results wait for an offline requester, and are delivered once', async () => {
    const broker = await start({ session: { graceMs: '100ms' } });
    const worker = await hubOf(broker);
    const done = gate();
    const before = await hubOf(broker, { agent: 'planner' });
    await before.publish({ to: 'clerk', id: 'a', payload: 'form' });
    await before.publish({ to: 'clerk', id: 'b', payload: 'form' });
    await before.close();
    let count = 0;
    await worker.work('clerk', () => {
      if (++count === 2) done.open();
      return 'stamped';
    });
    await done.promise;
    const after = await hubOf(broker, { agent: 'planner' });
    const got: string[] = [];
    for await (const result of after.results()) {
      got.push(`${result.taskId} ${result.text()}`);
      if (got.length === 2) break;
    }
    expect(got.sort()).toEqual(['a stamped', 'b stamped']);
    await after.close();
    const again = await hubOf(broker, { agent: 'planner' });
    const echo = await hubOf(broker);
    await echo.work('echo', () => 'echo');
    const nothing = again.results();
    expect((await again.request({ to: 'echo' })).text()).toBe('echo');
    await nothing.return!();
  });
});

test('unread results block no request, and reach a later reader', async () => {
  const broker = await start({ limits: { window: 8 } });
  const worker = await hubOf(broker);
  await worker.work('clerk', (task) => task.id);
  const hub = await hubOf(broker, { agent: 'planner' });
  const ids = Array.from({ length: 20 }, (_, index) => `form-${index}`);
  expect((await hub.request({ to: 'clerk', id: 'first' })).text()).toBe('first');
  await hub.publishBatch(ids.map((id) => ({ to: 'clerk', id })));
  expect((await hub.request({ to: 'clerk', id: 'last' })).text()).toBe('last');
  const read = new Set<string>();
  for await (const { taskId } of hub.results()) if (read.add(taskId).size === ids.length) break;
  expect([...read].sort()).toEqual(ids.sort());
});

describe('inspection', () => {
  test('listTasks returns all queued tasks, page by page, in order of acceptance', async () => {
    const broker = await start();
    const hub = await hubOf(broker, { agent: 'planner' });
    const ids = Array.from({ length: 250 }, (_, index) => `task-${index}`);
    await hub.publishBatch(ids.map((id) => ({ to: 'pile', type: id === 'task-7' ? 'odd' : 'even', id })));
    const listed = await all(hub.listTasks({ mailbox: 'pile', pageSize: 100 }));
    expect(listed.map(({ id }) => id)).toEqual(ids);
    const [odd] = await all(hub.listTasks({ mailbox: 'pile', type: 'odd', includeTask: true }));
    expect(odd).toMatchObject({ id: 'task-7', state: 'queued', requester: 'planner', task: { type: 'odd' } });
    expect(await hub.getTask({ id: 'task-9' })).toMatchObject({ mailbox: 'pile', state: 'queued' });
    expect(await hub.getTask({ id: 'task-9', mailbox: 'elsewhere' })).toBeUndefined();
    await hub.publish({ to: 'pile', id: 'turn', contextId: 'thread' });
    expect(await all(hub.listTasks({ contextId: 'thread' }))).toMatchObject([{ id: 'turn' }]);
  });
});

describe('failures and limits', () => {
  test('a permanent failure has its reason, and becomes a dead letter', async () => {
    const broker = await start();
    const hub = await hubOf(broker, { agent: 'planner', logger: false });
    await hub.work('clerk', (task) => {
      if (task.type === 'poison') throw new Error('every time');
      throw new PermanentError('no such form');
    });
    await expect(hub.request({ to: 'clerk', type: 'form', id: 'a' })).rejects.toMatchObject({
      message: expect.stringContaining('no such form'),
      result: { outcome: 'failed', attempts: 1 },
    });
    await expect(
      hub.request({ to: 'clerk', type: 'poison', id: 'b', maxAttempts: 3, backoffMs: 1 }),
    ).rejects.toMatchObject({
      result: { outcome: 'failed', attempts: 3, error: expect.stringContaining('every time') },
    });
    expect(await hub.getTask({ mailbox: 'clerk', id: 'b' })).toMatchObject({ state: 'dead', attempts: 3 });
    const dead = await all(hub.listTasks({ states: ['dead'] }));
    expect(dead.map(({ id }) => id).sort()).toEqual(['a', 'b']);
  });

  test('RetryLater never uses an attempt', async () => {
    const hub = await hubOf(await start(), { agent: 'planner' });
    let busy = 3;
    await hub.work('clerk', (_task, { attempt }) => {
      if (busy-- > 0) throw new RetryLater(1, 'too many requests');
      return attempt;
    });
    const result = await hub.request({ to: 'clerk', maxAttempts: 1 });
    expect([result.json(), result.attempts]).toEqual([1, 1]);
  });

  test("a handler's error is logged to standard error, unless logging is off", async () => {
    const seen = jest.spyOn(console, 'error').mockReturnValue();
    const broker = await start();
    const err = new PermanentError('no such form');
    const handler = () => Promise.reject(err);
    await (await hubOf(broker, { logger: false })).work('quiet', handler);
    await (await hubOf(broker)).work('loud', handler);
    const planner = await hubOf(broker);
    for (const to of ['quiet', 'loud']) await expect(planner.request({ to })).rejects.toThrow('no such form');
    const diagnostic = expect.stringMatching(/PermanentError: no such form.*mailbox: 'loud'/s);
    expect(seen.mock.calls).toEqual([['agenthub:', 'a task failed permanently', diagnostic]]);
    seen.mockRestore();
  });

  test('a cancellation finds a task that was published just before', async () => {
    const hub = await hubOf(await start(), { agent: 'hasty' });
    const ids = Array.from({ length: 20 }, (_, n) => `task-${n}`);
    const outcomes = ids.map(async (id) => {
      const publishing = hub.publish({ to: 'slow', id });
      const outcome = await hub.cancel({ mailbox: 'slow', id });
      await publishing;
      return outcome;
    });
    expect(new Set(await Promise.all(outcomes))).toEqual(new Set(['cancelled']));
  });

  test('a cancellation reaches the handler, and the requester', async () => {
    const broker = await start();
    const hub = await hubOf(broker, { agent: 'planner' });
    const begun = gate();
    const aborted = gate();
    await hub.work('slow', (_task, { signal }) => {
      signal.addEventListener('abort', aborted.open);
      begun.open();
      return new Promise((_resolve, reject) =>
        signal.addEventListener('abort', () => reject(new Error('stopped'))),
      );
    });
    const request = hub.request({ to: 'slow', id: 'a' });
    request.catch(() => {});
    await begun.promise;
    expect(await hub.cancel({ mailbox: 'slow', id: 'a', reason: 'not needed' })).toBe('cancelled');
    await aborted.promise;
    await expect(request).rejects.toMatchObject({ code: 'cancelled', result: { outcome: 'cancelled' } });
    expect(await hub.cancel({ mailbox: 'slow', id: 'a' })).toBe('too_late');
    expect(await hub.cancel({ mailbox: 'slow', id: 'nobody knows' })).toBe('not_found');
  });

  test('aborting a request cancels its task', async () => {
    const broker = await start();
    const hub = await hubOf(broker, { agent: 'planner' });
    const controller = new AbortController();
    const request = hub.request({ to: 'nobody', id: 'a' }, { signal: controller.signal });
    request.catch(() => {});
    await hub.publish({ to: 'other' });
    controller.abort();
    await expect(request).rejects.toMatchObject({ code: 'cancelled' });
    let state = 'queued';
    while (state === 'queued') state = (await hub.getTask({ mailbox: 'nobody', id: 'a' }))?.state ?? 'gone';
    expect(state).toBe('cancelled');
  });

  test('a full mailbox refuses with its limit and a delay, and a retrying publish waits', async () => {
    const broker = await start({ limits: { mailboxDepth: 2 } });
    const hub = await hubOf(broker, { agent: 'planner' });
    await hub.publish({ to: 'small' });
    await hub.publish({ to: 'small' });
    await expect(hub.publish({ to: 'small' }, { retry: false })).rejects.toMatchObject({
      code: 'exhausted',
      limit: 'limits.mailboxDepth',
      retryAfterMs: expect.any(Number),
    });
    const { outcomes } = await hub.publishBatch([{ to: 'small' }, { to: 'large' }]);
    expect(outcomes.map(({ error }) => error?.limit)).toEqual(['limits.mailboxDepth', undefined]);
    const waits = hub.publish({ to: 'small', id: 'patient' });
    await hub.work('small', () => {});
    expect(await waits).toMatchObject({ id: 'patient' });
  });

  test('an oversized task or result is refused, and the connection stays open', async () => {
    const broker = await start({ limits: { taskBytes: '64KiB' } });
    const hub = await hubOf(broker, { agent: 'planner', logger: false });
    await expect(hub.publish({ to: 'x', payload: new Uint8Array(65_536) })).rejects.toMatchObject({
      code: 'invalid',
      limit: 'limits.taskBytes',
    });
    await hub.work('x', () => new Uint8Array(65_537));
    await expect(hub.request({ to: 'x' })).rejects.toMatchObject({
      result: { outcome: 'failed', error: expect.stringContaining('65536 bytes') },
    });
  });

  test('a task whose payload is not JSON fails permanently in json()', async () => {
    const hub = await hubOf(await start(), { agent: 'planner', logger: false });
    await hub.work('strict', (task) => task.json());
    await expect(hub.request({ to: 'strict', payload: 'Hello' })).rejects.toMatchObject({
      result: { attempts: 1, error: expect.stringContaining('the payload is not JSON') },
    });
  });

  test('attempts do not multiply when a sub-task has used up its own', async () => {
    const broker = await start({ delivery: { backoffInitialMs: '1ms' } });
    const hub = await hubOf(broker, { agent: 'planner', logger: false });
    let attempts = 0;
    await hub.work('inner', () => {
      attempts++;
      throw new Error('no idea');
    });
    await hub.work('outer', () => hub.request({ to: 'inner', maxAttempts: 3 }));
    await expect(hub.request({ to: 'outer' })).rejects.toMatchObject({
      result: { outcome: 'failed', attempts: 1, error: expect.stringContaining('no idea') },
    });
    expect(attempts).toBe(3);
  });

  test('the timeout of a request says that no worker takes its task', async () => {
    const broker = await start();
    const hub = await hubOf(broker, { agent: 'planner' });
    // The broker can explain the wait only once it has flushed the task.
    const late = (type: string) => hub.request({ capability: 'paint', type }, { timeoutMs: 500 });
    await expect(late('oil')).rejects.toMatchObject({
      code: 'deadline',
      message: expect.stringContaining('had no result within 500 ms: there is no worker for type:paint;'),
    });
    await hub.work({ capability: 'paint' }, (_task, { signal }) => once(signal, 'abort'), {
      types: ['water'],
    });
    await expect(late('oil')).rejects.toThrow('no worker of type:paint accepts its type;');
    await expect(late('water')).rejects.toThrow('had no result within 500 ms; its task');
  });

  test('the timeout of a request says that only listeners have received its task', async () => {
    const broker = await start();
    const hub = await hubOf(broker, { agent: 'planner' });
    const stream = broker.subscribe(EventBus.method.subscribeToTasks, { agentId: 'diary' });
    const late = hub.request({ to: 'diary' }, { timeoutMs: 2_000 });
    await stream.next();
    stream.cancel();
    await expect(late).rejects.toMatchObject({
      code: 'deadline',
      message: expect.stringContaining(': only listeners to diary have received it;'),
    });
  });

  test('a task that can never fit into the log is refused at once, and the largest that fit are accepted', async () => {
    const broker = await start({ data: { log: 'file', maxBytes: '2MiB' } });
    const hub = await hubOf(broker, { agent: 'planner', publishTimeoutMs: Infinity });
    await expect(hub.publish({ to: 'x', payload: new Uint8Array(2 ** 21) })).rejects.toMatchObject({
      code: 'invalid',
      limit: 'limits.taskBytes',
    });
    await hub.work('x', () => {});
    for (let task = 0; task < 10; task++) {
      await hub.request({ to: 'x', payload: new Uint8Array(2 ** 19 - 1000) });
    }
  });

  test('results for another program reach it while their publisher is connected', async () => {
    const broker = await start();
    const publisher = await hubOf(broker, { agent: 'clerk' });
    const collector = await hubOf(broker, { agent: 'librarian' });
    await publisher.work('indexer', () => 'indexed');
    await publisher.publish({ to: 'indexer', requester: 'librarian' });
    expect(await collector.results().next()).toMatchObject({
      value: { requester: 'librarian', outcome: 'succeeded' },
    });
    expect(publisher.state).toBe('connected');
  });

  test("a durability that the broker can't provide is refused", async () => {
    const broker = await start();
    const hub = await hubOf(broker);
    await expect(hub.publish({ to: 'x' }, { durability: 'synced' })).rejects.toMatchObject({
      code: 'precondition',
    });
    expect(await hub.publish({ to: 'x' }, { durability: 'memory' })).toMatchObject({ durability: 'memory' });
  });

  test('a client without the token is refused', async () => {
    const broker = await start({ auth: { tokens: ['a-token-for-agents'] } });
    await expect(hubOf(broker, { token: 'another' })).rejects.toMatchObject({ code: 'unauthenticated' });
    // With a line break, as read from a file.
    const hub = await hubOf(broker, { token: () => 'a-token-for-agents\n' });
    expect(await hub.publish({ to: 'x' })).toMatchObject({ mailbox: 'x' });
  });

  test('over TLS the client trusts only a broker with the right certificate', async () => {
    const files = await start();
    const [certFile, keyFile] = [join(files.dir, 'cert.pem'), join(files.dir, 'key.pem')];
    writeFileSync(certFile, CERTIFICATE);
    writeFileSync(keyFile, KEY);
    const broker = await start({ tls: { certFile, keyFile } });
    const hub = await hubOf(broker, { tls: { ca: CERTIFICATE } });
    expect(await hub.publish({ to: 'x' })).toMatchObject({ mailbox: 'x' });
    await expect(hubOf(broker, { tls: {}, connectTimeoutMs: 300 })).rejects.toMatchObject({
      code: 'unavailable',
    });
  });
});

describe('connection failures', () => {
  test('a worker keeps its task across a reconnect, and the task runs once', async () => {
    const broker = await start();
    const proxy = await proxyOf(broker);
    const states: string[] = [];
    const worker = await hubAt(proxy.address, { onStateChange: (state) => states.push(state) });
    const begun = gate();
    const go = gate();
    const runs: TaskContext[] = [];
    const handler = async (_task: ReceivedTask, context: TaskContext): Promise<string> => {
      runs.push(context);
      begun.open();
      await go.promise;
      return context.signal.aborted ? 'aborted' : 'done';
    };
    await worker.work('type:long', handler);
    const hub = await hubOf(broker, { agent: 'planner' });
    const other = await hubOf(broker);
    const request = hub.request({ capability: 'long' });
    await begun.promise;
    await other.work('type:long', handler);
    proxy.cut();
    while (states.at(-1) !== 'reconnecting') await new Promise((resolve) => setImmediate(resolve));
    go.open();
    expect((await request).text()).toBe('done');
    expect(runs).toHaveLength(1);
    while (worker.state !== 'connected') await new Promise((resolve) => setImmediate(resolve));
    expect(states).toEqual(['connected', 'reconnecting', 'connected']);
  });

  test('after an outage longer than the grace period, a worker continues a task that was not redelivered', async () => {
    const broker = await start({ session: { graceMs: '50ms' } });
    const proxy = await proxyOf(broker);
    const worker = await hubAt(proxy.address);
    const begun = gate();
    const go = gate();
    const signals: AbortSignal[] = [];
    await worker.work('type:long', async (_task, { signal }) => {
      signals.push(signal);
      begun.open();
      await go.promise;
      return signal.aborted ? 'aborted' : 'done';
    });
    const hub = await hubOf(broker, { agent: 'planner' });
    const request = hub.request({ capability: 'long' });
    await begun.promise;
    proxy.shut(true);
    while (broker.broker.sessions.size > 1) await new Promise((resolve) => setImmediate(resolve));
    proxy.shut(false);
    while (worker.state !== 'connected') await new Promise((resolve) => setImmediate(resolve));
    go.open();
    expect(await request).toMatchObject({ attempts: 1 });
    expect((await request).text()).toBe('done');
    expect(signals).toHaveLength(1);
  });

  test('tasks that are published during an outage arrive once, in order', async () => {
    const broker = await start();
    const proxy = await proxyOf(broker);
    const hub = await hubAt(proxy.address, { agent: 'planner' });
    const published: Promise<unknown>[] = [];
    for (let round = 0; round < 20; round++) {
      for (let index = 0; index < 10; index++) {
        published.push(hub.publish({ to: 'sink', payload: `${round * 10 + index}`, requester: '' }));
      }
      await new Promise((resolve) => setImmediate(resolve));
      if (round % 5 === 4) proxy.cut();
    }
    await Promise.all(published);
    const got: number[] = [];
    const complete = gate();
    await hub.work('sink', (task) => {
      got.push(Number(task.text()));
      if (got.length === 200) complete.open();
    });
    await complete.promise;
    expect(got).toEqual(Array.from({ length: 200 }, (_, index) => index));
  });

  test('a silent connection is detected by missed heartbeats', async () => {
    const broker = await start({ session: { heartbeatMs: '100ms', timeoutMs: '10s' } });
    const proxy = await proxyOf(broker);
    const states: string[] = [];
    const hub = await hubAt(proxy.address, {
      agent: 'planner',
      onStateChange: (state) => states.push(state),
    });
    proxy.stall(true);
    while (!states.includes('reconnecting')) await new Promise((resolve) => setTimeout(resolve, 10));
    expect(await hub.publish({ to: 'x' })).toMatchObject({ mailbox: 'x' });
  });

  test('after a broker restart, every task runs once and every result arrives', async () => {
    const port = await freePort();
    const broker = await start({ data: { log: 'file', sync: 'none' }, grpc: { port } });
    const worker = await hubOf(broker);
    const hub = await hubOf(broker, { agent: 'planner' });
    const done: string[] = [];
    await worker.work('type:job', (task) => {
      done.push(task.id);
      return task.id;
    });
    const requests: Promise<unknown>[] = [];
    const request = (id: string): void => {
      requests.push(hub.request({ capability: 'job', id }).then((result) => result.text()));
    };
    for (let index = 0; index < 100; index++) request(`before-${index}`);
    const restarted = broker.restart();
    for (let index = 0; index < 100; index++) request(`meanwhile-${index}`);
    await restarted;
    const results = await Promise.all(requests);
    expect(new Set(results).size).toBe(200);
    expect(done.sort()).toEqual([...results].sort());
  });
});

describe('closing a worker', () => {
  test('a worker and a requester ask for the acks of their settlements, instead of waiting for a heartbeat', async () => {
    const broker = await start({ session: { heartbeatMs: '10m', timeoutMs: '1h' } });
    const [workerHub, requester] = [await hubOf(broker), await hubOf(broker, { agent: 'planner' })];
    const worker = await workerHub.work('type:job', () => 'done');
    expect((await requester.request({ capability: 'job' })).text()).toBe('done');
    await expect(worker.close()).resolves.toBeUndefined();
    await expect(requester.close({ graceMs: 3_600_000 })).resolves.toBeUndefined();
  });

  test('a closing worker finishes its running tasks, and leaves the rest to other workers', async () => {
    const broker = await start();
    const first = await hubOf(broker);
    const begun = gate();
    const go = gate();
    const done: string[] = [];
    const worker = await first.work(
      'type:job',
      async (task) => {
        begun.open();
        await go.promise;
        done.push(`first ${task.id}`);
      },
      { concurrency: 1, window: 3 },
    );
    const hub = await hubOf(broker, { agent: 'planner' });
    const requests = ['a', 'b', 'c'].map((id) => hub.request({ capability: 'job', id }));
    await begun.promise;
    const second = await hubOf(broker);
    const closed = worker.close();
    await second.work('type:job', (task) => {
      done.push(`second ${task.id}`);
    });
    await Promise.all([requests[1], requests[2]]);
    go.open();
    await closed;
    const results = await Promise.all(requests);
    expect(results.map(({ attempts }) => attempts)).toEqual([1, expect.any(Number), expect.any(Number)]);
    expect(done.sort()).toEqual(['first a', 'second b', 'second c']);
  });
});
