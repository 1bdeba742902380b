import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, describe, expect, test } from '@jest/globals';
import { changePlacement } from '../../../src/broker/admin/placement.ts';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, connect, upload } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { EventBus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { TOKENS } from '../../support/access/namespace-isolation.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { Agent } from '../../support/clients/agent.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';
import { startProxy } from '../../support/network/proxy.ts';

const hubs: Hub[] = [];
afterEach(() => Promise.all(hubs.splice(0).map((hub) => hub.close())));
const own = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const dir = mkdtempSync(join(tmpdir(), 'agenthub-chosen-ids-'));
afterAll(() => rmSync(dir, { recursive: true }));
const tokensFile = join(dir, 'tokens');
writeFileSync(tokensFile, TOKENS.lines);

const ALREADY_EXISTS = 6;
const TIMEOUT_MS = 120_000;
const MESSAGE =
  'task order-17 in type:pay has another payload (the bytes differ, even if they encode the same value), so nothing was published; give this task an id of its own';
const CONFLICT = { code: 'conflict', field: 'task.id', message: MESSAGE };
const clash = (text: string) => ({ ...CONFLICT, message: expect.stringContaining(text) });
const ORDER = { to: 'type:pay', id: 'order-17', payload: 'Ann 10' };
const OTHER = { ...ORDER, payload: 'Bob 99' };

const addressOf = (broker: TestBroker): string => `127.0.0.1:${broker.embedded.grpcPort}`;

async function hubOf(broker: TestBroker, options: { token?: string; agent?: string } = {}): Promise<Hub> {
  const hub = await connect({ address: addressOf(broker), env: {}, logger: false, ...options });
  hubs.push(hub);
  return hub;
}

async function pay(hub: Hub): Promise<string[]> {
  const paid: string[] = [];
  await hub.work('type:pay', (task) => `paid ${paid[paid.push(task.text()) - 1]}`);
  return paid;
}

/** Gives all capabilities this many partitions. */
async function split({ broker }: TestBroker, spread: number): Promise<void> {
  const { version, defaultPool } = broker.shardMap.layout.rules;
  await changePlacement(broker, {
    version,
    defaultPool,
    rules: [{ pool: defaultPool, taskTypes: '*', spread }],
  });
  await until(() => broker.shardMap.layout.rules.version > version);
}

/** Publishes tasks with generated ids, which replace the shard's window of recent ids. */
async function flood(hub: Hub): Promise<void> {
  const batch = Array.from({ length: 7000 }, () => ({ to: 'type:pay', requester: '', delay: 3_600_000 }));
  for (let round = 0; round < 10; round++) await hub.publishBatch(batch);
}

describe('an id with another payload or requester', () => {
  test('is refused in a session, while its task waits and after it has ended', async () => {
    const hub = await hubOf(await own.start());
    await hub.publish(ORDER);
    await expect(hub.publish(OTHER)).rejects.toMatchObject(CONFLICT);
    await expect(hub.publish({ ...ORDER, payload: undefined })).rejects.toMatchObject(CONFLICT);
    await expect(hub.publish({ ...ORDER, requester: 'till' })).rejects.toMatchObject(
      clash('another requester'),
    );
    await expect(hub.publish({ ...OTHER, requester: 'till' })).rejects.toMatchObject(
      clash('another requester'),
    );
    const paid = await pay(hub);
    await until(async () => (await hub.getTask({ mailbox: ORDER.to, id: ORDER.id }))?.state === 'succeeded');
    const { outcomes } = await hub.publishBatch([OTHER, { ...ORDER, headers: { try: '2' } }]);
    expect(outcomes).toMatchObject([{ error: CONFLICT }, { error: undefined, duplicate: true }]);
    expect(paid).toEqual(['Ann 10']);
  });

  test('tells apart requesters whose names only begin like generated ones', async () => {
    const hub = await hubOf(await own.start());
    await hub.publish({ ...ORDER, requester: 'client-ann' });
    await expect(hub.publish({ ...ORDER, requester: 'client-bob' })).rejects.toMatchObject(
      clash('another requester'),
    );
    await hub.publish({ ...ORDER, id: 'b', requester: 'client-0123456789abcdef' });
    const repeat = await hub.publish({ ...ORDER, id: 'b', requester: 'client-web-1-fedcba9876543210' });
    expect(repeat).toMatchObject({ duplicate: true });
  });

  test('is refused when a session sends its batch again', async () => {
    const broker = await own.start();
    await (await hubOf(broker)).publish(ORDER);
    const agent = await Agent.connect(broker);
    const tasks = [{ ...OTHER, payload: Buffer.from(OTHER.payload) }];
    agent.send({ publish: [{ batch: 1n, tasks, chosenIds: [0] }] });
    expect(await agent.publishAcks.next()).toMatchObject({ refused: [{ code: ALREADY_EXISTS }] });
  });

  test('is refused in a unary call, over HTTP and on the command line', async () => {
    const broker = await own.start();
    await pay(await hubOf(broker));
    const http = new HttpClient(broker.embedded.httpPort, { headers: { 'idempotency-key': ORDER.id } });
    const post = (body: string) => http.post('/v1/mailboxes/type:pay/tasks?wait=20s', body);
    expect((await post('Ann 10')).json.result.text).toBe('paid Ann 10');
    expect(await post('Bob 99')).toMatchObject({ status: 409, text: expect.stringContaining(MESSAGE) });
    expect((await post('Ann 10')).json.result.text).toBe('paid Ann 10');

    const tasks = [OTHER, ORDER].map((task) => ({ ...task, payload: Buffer.from(task.payload) }));
    const { ack } = await broker.call(Broker.method.publish, { tasks, checkDuplicates: [0] });
    expect(ack).toMatchObject({ refused: [{ index: 0, code: ALREADY_EXISTS }], duplicates: [] });

    const args = ['--broker', addressOf(broker), 'task', 'publish', ORDER.to, 'Bob 99', '--id', ORDER.id];
    for (const flags of [[], ['--wait']]) {
      const { code, stdout, stderr } = await new TestTerminal().run(...args, ...flags);
      expect({ failed: code !== 0, stdout, stderr }).toEqual({
        failed: true,
        stdout: '',
        stderr: expect.stringContaining('has another payload'),
      });
    }
  });

  test('is refused on the event bus, where only the type and the parameters count', async () => {
    const broker = await own.start();
    const publish = (parameters: Record<string, number>, seconds: bigint) => {
      const names = { taskId: 'a', taskType: 'pay', requesterAgentId: 'shop', responderAgentId: 'bank' };
      return broker.call(EventBus.method.publishTask, {
        task: { ...names, parameters, createdAt: { seconds } },
      });
    };
    await publish({ euros: 10, cents: 0 }, 1n);
    expect(await publish({ cents: 0, euros: 10 }, 2n)).toMatchObject({ success: true });
    await expect(publish({ euros: 99, cents: 0 }, 1n)).rejects.toMatchObject({ code: ALREADY_EXISTS });
  });

  test('is refused by a full mailbox, which still acknowledges a repeat', async () => {
    const hub = await hubOf(await own.start({ limits: { mailboxDepth: 1 } }));
    await hub.publish(ORDER);
    await expect(hub.publish(OTHER)).rejects.toMatchObject(CONFLICT);
    expect(await hub.publish(ORDER)).toMatchObject({ duplicate: true });
  });

  test('is refused once if its serial key is busy too', async () => {
    const hub = await hubOf(await own.start());
    const keys = { serialKey: 'ann', ifBusy: 'reject' } as const;
    const { outcomes } = await hub.publishBatch(
      [ORDER, OTHER, { ...OTHER, id: 'b' }].map((one) => ({ ...one, ...keys })),
    );
    expect(outcomes.map(({ error }) => error?.field)).toEqual([undefined, 'task.id', 'task.serial_key']);
  });

  test('is refused as a broadcast, also for an agent that has come since', async () => {
    const hub = await hubOf(await own.start());
    await hub.publish({ ...ORDER, to: '*' });
    const heard: string[] = [];
    await hub.work('late', (task) => void heard.push(task.text()));
    await expect(hub.publish({ ...OTHER, to: '*' })).rejects.toMatchObject({ code: 'conflict' });
    await hub.publish({ ...ORDER, to: '*' });
    await hub.publish({ to: '*', payload: 'last' });
    await until(() => heard.length > 0);
    expect(heard).toEqual(['last']);
  });

  test('replaces a schedule, but a task and a schedule never share an id', async () => {
    const hub = await hubOf(await own.start());
    const repeat = { cron: '0 6 1 1 *' };
    await hub.publish({ ...ORDER, repeat });
    expect(await hub.publish({ ...OTHER, repeat })).toMatchObject({ duplicate: false });
    await expect(hub.publish(OTHER)).rejects.toMatchObject(clash('is a schedule, which only'));
    await hub.cancel({ mailbox: ORDER.to, id: ORDER.id });
    await hub.publish(ORDER);
    await expect(hub.publish({ ...ORDER, repeat })).rejects.toMatchObject(clash('is not a schedule'));
  });

  test("does not get or consume the other task's unread result", async () => {
    const broker = await own.start();
    const first = await hubOf(broker);
    await pay(first);
    await first.publish({ ...ORDER, requester: 'shop' });
    await until(
      async () => (await first.getTask({ mailbox: ORDER.to, id: ORDER.id }))?.state === 'succeeded',
    );
    const shop = await hubOf(broker, { agent: 'shop' });
    await shop.request({ to: 'type:pay', payload: 'opens the reply mailbox' });
    const requests = [
      shop.request({ ...ORDER, id: 'b' }),
      shop.request({ ...OTHER, id: 'b' }),
      shop.request(OTHER),
    ];
    expect(await Promise.allSettled(requests.map(async (one) => (await one).text()))).toMatchObject([
      { value: 'paid Ann 10' },
      { reason: { code: 'conflict' } },
      { reason: CONFLICT },
    ]);
    expect((await shop.request(ORDER)).text()).toBe('paid Ann 10');
  });

  test('does not cancel the other task when its request is aborted', async () => {
    const hub = await hubOf(await own.start(), { agent: 'shop' });
    await hub.publish({ ...ORDER, requester: 'shop' });
    const aborter = new AbortController();
    const request = hub.request(OTHER, { signal: aborter.signal });
    aborter.abort();
    await expect(request).rejects.toMatchObject({ code: 'cancelled' });
    await hub.publish({ to: 'type:pay', id: 'later' });
    await pay(hub);
    expect((await hub.request(ORDER)).text()).toBe('paid Ann 10');
  });
});

test("a sub-task is found in its tree with any payload, but does not take another task's id", async () => {
  const hub = await hubOf(await own.start());
  await hub.publish(ORDER);
  await hub.publish({ to: 'planner', id: 'root' });
  const parent = { mailbox: 'planner', id: 'root' };
  await expect(hub.publish({ ...OTHER, parent })).rejects.toMatchObject(CONFLICT);
  await hub.publish({ ...ORDER, id: 'child', parent });
  await until(async () => (await hub.getTask({ mailbox: ORDER.to, id: 'child' }))?.state === 'queued');
  expect(await hub.publish({ ...OTHER, id: 'child', parent })).toMatchObject({ duplicate: true });
  await expect(hub.publish({ ...OTHER, id: 'child' })).rejects.toMatchObject({ code: 'conflict' });
});

describe('a true repeat', () => {
  test('gets its kept result in another program without a name, also after a restart and a restore', async () => {
    const broker = await own.start({ data: { log: 'file' } });
    const order = { ...ORDER, keepResult: true };
    const first = await hubOf(broker);
    await pay(first);
    await first.request(order);
    await first.close();
    await broker.restart();
    const restored = await own.start();
    const { bytes } = await backUpToPipe(['--broker', addressOf(broker)]);
    await restoreFromPipe(bytes, ['--broker', addressOf(restored)]);
    for (const one of [broker, restored]) {
      const hub = await hubOf(one);
      await expect(hub.request({ ...order, payload: 'Bob 99' })).rejects.toMatchObject(CONFLICT);
      expect((await hub.request(order)).text()).toBe('paid Ann 10');
    }
  });

  test('may stream a task without a requester under a name, but not wait for a reply that never comes', async () => {
    const broker = await own.start();
    const [nameless, shop] = [await hubOf(broker), await hubOf(broker, { agent: 'shop' })];
    await nameless.publish({ ...ORDER, retain: true });
    await expect(shop.publish(ORDER)).rejects.toMatchObject(clash('another requester'));
    await pay(nameless);
    await expect(Array.fromAsync(shop.stream(OTHER))).rejects.toMatchObject(CONFLICT);
    const end = (await Array.fromAsync(shop.stream(ORDER))).at(-1)!;
    expect(end.kind === 'end' && end.result.text()).toBe('paid Ann 10');
  });

  test.each([1, 3])(
    'is recognized after a restore into %i partitions, a restart and a second restore',
    async (spread) => {
      const [source, server] = [await own.start({ shards: 2 }), await nats.server()];
      const first = await hubOf(source);
      await pay(first);
      const orders = ['', '', '', 'ann', 'bob'].map((serialKey, at) => ({
        ...ORDER,
        id: `order-${at}`,
        serialKey,
      }));
      for (const order of orders) await first.request(order);
      const news = { ...ORDER, to: '*' };
      await first.publish(news);
      const restore = async (from: TestBroker): Promise<TestBroker> => {
        const { bytes } = await backUpToPipe(['--broker', addressOf(from)]);
        const target = (await startCluster(server, 1, { shards: 3 })).brokers[0]!;
        await split(target, spread);
        expect(await restoreFromPipe(bytes, ['--broker', addressOf(target)])).toMatchObject({ code: 0 });
        return target;
      };
      const restored = await restore(source);
      await restored.restart();
      for (const broker of [await restore(restored), restored]) {
        const hub = await hubOf(broker);
        const heard: string[] = [];
        await hub.work('late', (task) => void heard.push(task.text()));
        const { outcomes } = await hub.publishBatch([{ ...OTHER, id: 'order-0' }, ...orders, OTHER]);
        expect(outcomes).toMatchObject([
          { error: { code: 'conflict' } },
          ...orders.map(() => ({ duplicate: true })),
          { duplicate: false },
        ]);
        expect(await hub.getTask({ mailbox: ORDER.to, id: 'order-1' })).toMatchObject({ state: 'succeeded' });
        await hub.publishBatch([news, { to: '*', payload: 'last' }]);
        await until(() => heard.length > 0);
        expect(heard).toEqual(['last']);
      }
    },
  );

  test('may upload its payload again, or send it directly', async () => {
    const hub = await hubOf(await own.start());
    const uploaded = (text: string) => hub.publish({ ...ORDER, payload: upload(Buffer.from(text)) });
    await uploaded('Ann 10');
    expect(await uploaded('Ann 10')).toMatchObject({ duplicate: true });
    expect(await hub.publish(ORDER)).toMatchObject({ duplicate: true });
    await expect(uploaded('Bob 99')).rejects.toMatchObject(CONFLICT);
  });
});

test(
  'a chosen id outlasts other traffic and a handover, in its own namespace only',
  async () => {
    const cluster = await startCluster(await nats.server(), 2, { shards: 2, auth: { tokensFile } });
    await until(() => cluster.served.every((shards) => shards === 1));
    const acme = await hubOf(cluster.brokers[0]!, { token: TOKENS.ACME });
    const worker = await hubOf(cluster.brokers[0]!, { token: TOKENS.ACME });
    await pay(worker);
    await acme.request(ORDER);
    await worker.close();
    await flood(acme);
    const check = async (broker: TestBroker): Promise<void> => {
      const hub = await hubOf(broker, { token: TOKENS.ACME });
      const { outcomes } = await hub.publishBatch([{ to: 'clerk' }, OTHER, ORDER]);
      expect(outcomes.slice(1)).toMatchObject([{ error: CONFLICT }, { duplicate: true }]);
      await hub.close();
    };
    for (const broker of cluster.brokers) await check(broker);
    await acme.close();
    const successor = await cluster.add();
    for (const broker of cluster.brokers.slice(0, 2)) await broker.stop();
    await check(successor);
    const globex = await hubOf(successor, { token: TOKENS.GLOBEX });
    expect(await globex.publish(OTHER)).toMatchObject({ duplicate: false });
  },
  TIMEOUT_MS,
);

test(
  'the ids of ended and running tasks follow changes of the placement, also after a handover',
  async () => {
    const cluster = await startCluster(await nats.server(), 2, { shards: 4 });
    await until(() => cluster.served.every((shards) => shards === 2));
    const hub = await hubOf(cluster.brokers[0]!);
    const orders = Array.from({ length: 24 }, (_, at) => ({
      ...ORDER,
      id: `order-${at}`,
      serialKey: at % 2 === 0 ? '' : `key-${at}`,
    }));
    const [ended, running] = [orders.slice(0, 16), orders.slice(16)];
    const runs: string[] = [];
    const finish = Promise.withResolvers<void>();
    const handler = async ({ id }: { id: string }): Promise<void> => {
      runs.push(id);
      if (running.some((order) => order.id === id)) await finish.promise;
    };
    await hub.work(ORDER.to, handler, { concurrency: 32 });
    await Promise.all(ended.map((order) => hub.request(order)));
    await hub.publishBatch(running);
    await until(() => runs.length === orders.length);
    const repeatAfterSplit = async (broker: TestBroker, spread: number): Promise<Hub> => {
      const publisher = await hubOf(broker);
      await split(broker, spread);
      const others = orders.map((order) => ({ ...order, payload: OTHER.payload }));
      expect((await publisher.publishBatch([...others, ...orders])).outcomes).toMatchObject([
        ...others.map(() => ({ error: { code: 'conflict' } })),
        ...orders.map(() => ({ duplicate: true })),
      ]);
      return publisher;
    };
    const publisher = await repeatAfterSplit(cluster.brokers[1]!, 4);
    finish.resolve();
    for (const { to, id } of orders)
      await until(async () => (await publisher.getTask({ mailbox: to, id }))?.state === 'succeeded');
    await Promise.all([hub.close(), publisher.close()]);
    const successor = await cluster.add();
    for (const broker of cluster.brokers.slice(0, 2)) await broker.stop();
    for (const spread of [3, 1]) await repeatAfterSplit(successor, spread);
    expect(runs).toHaveLength(orders.length);
  },
  TIMEOUT_MS,
);

test(
  'too many recent ids refuse only new chosen ids, and the refusal names the cure',
  async () => {
    const hub = await hubOf(await own.start({ shards: 1, data: { log: 'file', maxBytes: '16MiB' } }));
    const publish = async (from: number) => {
      const tasks = Array.from({ length: 2000 }, (_, at) => ({ to: 'import', id: `row-${from + at}` }));
      const { outcomes } = await hub.publishBatch(tasks);
      await hub.call(Admin.method.purgeMailbox, { mailbox: 'import' });
      return outcomes.find(({ error }) => error)?.error;
    };
    let refusal;
    for (let from = 0; !refusal && from < 100_000; from += 2000) refusal = await publish(from);
    expect(refusal).toMatchObject({
      code: 'exhausted',
      limit: 'data.maxBytes',
      message: expect.stringContaining('leave the id empty'),
    });
    expect(await hub.publish({ to: 'import', id: 'row-0' })).toMatchObject({ duplicate: true });
    expect(await hub.publish({ to: 'import' })).toMatchObject({ duplicate: false });
  },
  TIMEOUT_MS,
);

test(
  'a generated id outlasts the resends of a publisher that saturates its shard',
  async () => {
    const broker = await own.start({ shards: 1 });
    const proxy = await startProxy(broker.embedded.grpcPort);
    nats.defer(() => proxy.close());
    await using hub = await connect({ address: proxy.address, env: {}, logger: false });
    const batch = Array.from({ length: 1000 }, () => ({ to: 'import' }));
    const [lanes, rounds] = [8, 20];
    const publish = async (lane: number): Promise<void> => {
      for (let round = 0; round < rounds; round++) {
        const { outcomes } = await hub.publishBatch(batch);
        expect(outcomes.find(({ error }) => error)).toBeUndefined();
        if (lane === 0 && round % 4 === 1) proxy.cut();
      }
    };
    await Promise.all(Array.from({ length: lanes }, (_, lane) => publish(lane)));
    await hub.publish({ to: 'import', id: 'last' });
    expect(broker.broker.owners[0]!.state.tasks.count).toBe(lanes * rounds * batch.length + 1);
  },
  TIMEOUT_MS,
);

test('at feature level 6, a broker writes no fingerprints', async () => {
  const hub = await hubOf(await own.start({ cluster: { featureLevel: 6 } }));
  await hub.publish(ORDER);
  expect(await hub.publish(OTHER)).toMatchObject({ duplicate: true });
});
