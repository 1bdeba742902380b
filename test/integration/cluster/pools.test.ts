import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { RelayClient } from '../../../src/broker/remote/relay-client.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { namedPartition } from '../../../src/core/placement/partition-id.ts';
import type { PlacementRule } from '../../../src/core/placement/rules.ts';
import { JetStreamLog } from '../../../src/log/jetstream/jetstream-log.ts';
import { silent } from '../../../src/std/logger.ts';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { EventBus, TaskStatus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { writeRules } from '../../../src/wire/native/placement.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { clusters, TestCluster } from '../../support/brokers/cluster.ts';
import { WebhookReceiver, webhookSecret } from '../../support/clients/webhook-receiver.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const { start } = clusters();
const hubs: Hub[] = [];
let server: NatsServer;

beforeAll(async () => {
  server = await NatsServer.start();
});

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
});

afterAll(() => server.remove());

async function hubOf({ embedded }: TestBroker, agent?: string): Promise<Hub> {
  const address = `127.0.0.1:${embedded.grpcPort}`;
  const hub = await connect({ address, logger: silent, ...(agent && { agent }) });
  hubs.push(hub);
  return hub;
}

/** Two brokers of the default pool with four shards, and one of the pool `eu-west` with two. */
async function twoPools(): Promise<TestCluster> {
  const cluster = await start(server, 2, { shards: 4 });
  await cluster.add({ pool: 'eu-west', poolShards: '2' });
  await until(() => cluster.served.join() === '2,2,2');
  await until(() => cluster.brokers.every(({ broker }) => broker.log.shards === 6));
  return cluster;
}

/** Sets the placement rules, and waits until every broker applies them. */
async function applyRules({ brokers }: TestCluster, ...rules: PlacementRule[]): Promise<void> {
  const { version } = (await brokers[0]!.call(Admin.method.getPlacement, {})).placement!;
  const request = writeRules({ version: Number(version), defaultPool: 'default', rules });
  await brokers[0]!.call(Admin.method.setPlacement, request);
  await until(() =>
    brokers.every(({ broker }) => broker.shardMap.layout.rules.version === Number(version) + 1),
  );
}

/** The pool of each mailbox, as `Locate` reports it. A mailbox served by a broker of another pool is marked as such. */
async function poolsOf({ brokers }: TestCluster, mailboxes: readonly string[]): Promise<string[]> {
  const located = mailboxes.map((mailbox, at) =>
    brokers[at % brokers.length]!.call(Broker.method.locate, { mailbox }),
  );
  return (await Promise.all(located)).map(({ pool, broker }) => {
    const of = brokers[0]!.broker.cluster.members().find(({ id }) => id === broker)?.pool;
    return of === pool ? pool : `${pool} at a broker of ${of}`;
  });
}

describe('two pools', () => {
  test('each pool has its own shards on its own brokers, and every broker reports that', async () => {
    const cluster = await twoPools();
    for (const broker of cluster.brokers) {
      const { pools, version } = (await broker.call(Admin.method.getPlacement, {})).placement!;
      expect(pools).toMatchObject([
        { name: 'default', firstShard: 0, shards: 4, brokers: 2 },
        { name: 'eu-west', firstShard: 4, shards: 2, brokers: 1 },
      ]);
      expect(version).toBe(0n);
      const { shards } = await broker.call(Admin.method.listShards, {});
      expect(shards.map(({ pool }) => pool)).toEqual([
        ...['default', 'default', 'default', 'default'],
        ...['eu-west', 'eu-west'],
      ]);
      const id = cluster.brokers[2]!.broker.id;
      expect(shards.map(({ owner }) => owner === id)).toEqual([false, false, false, false, true, true]);
    }
  });

  test('a broker whose link to a pool opens before the logs of that pool reaches its owners', async () => {
    const cluster = await start(server, 1, { shards: 1 });
    const remote = await cluster.add({ pool: 'eu', poolShards: '1' });
    await applyRules(cluster, { region: 'eu', pool: 'eu' });
    const { addPool } = JetStreamLog.prototype;
    using opened = jest.spyOn(RelayClient.prototype, 'opened');
    using slow = jest.spyOn(JetStreamLog.prototype, 'addPool');
    const isLinked = () => opened.mock.calls.some(([{ peer }]) => peer === remote.broker.id);
    slow.mockImplementation(function (...args) {
      void until(isLinked).then(() => addPool.apply(this, args));
    });

    const hub = await hubOf(await cluster.add());
    await hub.work('ocr@eu', () => 'read');
    expect((await hub.request({ to: 'ocr@eu' })).text()).toBe('read');
  });

  test('range, glob, task type and region rules place mailboxes, which clients reach from any broker', async () => {
    const cluster = await twoPools();
    await applyRules(
      cluster,
      { pool: 'default', agents: 'agent_7' },
      { pool: 'eu-west', range: { prefix: 'agent_', first: 1, last: 1000 } },
      { pool: 'eu-west', agents: 'crawler-*' },
      { pool: 'eu-west', taskTypes: 'ocr' },
      { pool: 'eu-west', region: 'eu-west' },
    );
    const there = ['agent_1', 'agent_1000', 'crawler-x', 'type:ocr', 'planner@eu-west'];
    const here = ['agent_0', 'agent_7', 'agent_1001', 'planner', 'type:ocr2', 'planner@us-east'];
    expect(await poolsOf(cluster, there)).toEqual(there.map(() => 'eu-west'));
    expect(await poolsOf(cluster, here)).toEqual(here.map(() => 'default'));

    const [one, two, three] = cluster.brokers as [TestBroker, TestBroker, TestBroker];
    const worker = await hubOf(two);
    const other = await hubOf(three);
    const all = [...there, ...here];
    for (const [at, name] of all.entries())
      await (at % 2 ? worker : other).work(name, (task) => `${name} did ${task.text()}`);
    const requesters = await Promise.all([hubOf(one, 'asker'), hubOf(three, 'asker@eu-west')]);
    for (const requester of requesters) {
      const results = await Promise.all(all.map((to) => requester.request({ to, payload: 'it' })));
      expect(results.map((result) => result.text())).toEqual(all.map((name) => `${name} did it`));
    }
  });

  test('a mailbox takes its chosen ids and the usage of its throttles to another pool', async () => {
    const cluster = await twoPools();
    const hub = await hubOf(cluster.brokers[0]!);
    const order = { to: 'till', id: 'order-17', payload: 'Ann 10' };
    await hub.work('till', () => 'paid');
    await hub.request(order);
    await hub.setThrottle('running', 2);
    await hub.setThrottle('hourly', '2/1h');
    await until(() => cluster.brokers.every(({ broker }) => broker.throttles().applyTo('hourly')));
    const started: string[] = [];
    const finish = Promise.withResolvers<void>();
    for (const to of ['running', 'hourly']) {
      await hub.work(to, () => (started.push(to), finish.promise), { concurrency: 10 });
      await hub.publishBatch(Array.from({ length: 5 }, () => ({ to })));
    }
    await until(() => started.length === 4);
    await applyRules(cluster, { agents: '*', pool: 'eu-west' });
    const repeat = await hub.publish(order);
    await setTimeout(1500);
    expect([repeat.duplicate, started.length]).toEqual([true, 4]);
    finish.resolve();
    await until(() => started.length === 7);
    expect(started.slice(4)).toEqual(['running', 'running', 'running']);
  });

  test('a rule change migrates queued tasks in order, and running tasks complete exactly once', async () => {
    const cluster = await twoPools();
    const [one, two, three] = cluster.brokers as [TestBroker, TestBroker, TestBroker];
    const requester = await hubOf(one, 'asker');
    const names = ['queue', 'mover', 'busy'];
    const ids = Array.from({ length: 300 }, (_, index) => `${index}`);
    await requester.publishBatch(ids.map((id) => ({ to: 'queue', id })));

    let release = (): void => {};
    const held = new Promise<void>((resolve) => (release = resolve));
    const started: string[] = [];
    const worker = await hubOf(two, 'hand');
    await worker.work(
      'busy',
      async ({ id }) => {
        started.push(id);
        await held;
        return `done ${id}`;
      },
      { concurrency: 4 },
    );
    const working = ids.slice(0, 4).map((id) => requester.request({ to: 'busy', id }));
    await until(() => started.length === 4);

    await applyRules(cluster, ...names.map((agents) => ({ pool: 'eu-west', agents })));
    expect(await poolsOf(cluster, names)).toEqual(names.map(() => 'eu-west'));
    const queued = async (broker: TestBroker): Promise<number> => {
      const { mailboxes } = await broker.call(Admin.method.listMailboxes, { prefix: 'queue' });
      return Number(mailboxes.find(({ shard }) => shard >= 4)?.queued ?? 0);
    };
    while ((await queued(one)) < 300) await new Promise((resolve) => setImmediate(resolve));

    const seen: string[] = [];
    await (await hubOf(three)).work('queue', ({ id }) => void seen.push(id), { concurrency: 1 });
    // The new shard recognizes republished ids as duplicates.
    await requester.publishBatch(ids.slice(0, 100).map((id) => ({ to: 'queue', id })));
    await until(() => seen.length >= 300);
    expect(seen).toEqual(ids);

    // The worker keeps its leases, and receives new tasks from the mailbox's new shard.
    const more = requester.request({ to: 'busy', id: 'more' });
    const known = await one.call(Broker.method.getTask, { mailbox: 'busy', taskId: '0' });
    expect(known.task).toMatchObject({ mailbox: 'busy', executor: 'hand' });
    release();
    const results = await Promise.all([...working, more]);
    expect(results.map((result) => result.text())).toEqual(
      [...ids.slice(0, 4), 'more'].map((id) => `done ${id}`),
    );
    expect([...started].sort()).toEqual([...ids.slice(0, 4), 'more'].sort());

    await applyRules(cluster);
    expect(await poolsOf(cluster, names)).toEqual(names.map(() => 'default'));
    expect((await requester.request({ to: 'busy', id: 'back' })).text()).toBe('done back');
  });

  test('every task runs exactly once while the rules change repeatedly under load', async () => {
    const cluster = await twoPools();
    const [one, two, three] = cluster.brokers as [TestBroker, TestBroker, TestBroker];
    const names = Array.from({ length: 6 }, (_, index) => `worker-${index}`);
    const seen: string[] = [];
    for (const [at, name] of names.entries()) {
      const hub = await hubOf([one, two, three][at % 3]!);
      await hub.work(name, ({ id }) => void seen.push(id), { concurrency: 10 });
    }
    const requester = await hubOf(two, 'asker');
    const sent: string[] = [];
    let changing = true;
    const publishing = (async () => {
      for (let round = 0; changing; round++) {
        const tasks = names.map((to) => ({ to, id: `${to}/${round}` }));
        await requester.publishBatch(tasks);
        sent.push(...tasks.map(({ id }) => id));
      }
    })();
    for (let change = 0; change < 4; change++) {
      await applyRules(cluster, ...(change % 2 ? [] : [{ pool: 'eu-west', agents: 'worker-*' }]));
      const before = seen.length;
      await until(() => seen.length > before + 200);
    }
    changing = false;
    await publishing;
    await until(() => seen.length >= sent.length);
    expect([...seen].sort()).toEqual([...sent].sort());
  });

  test('the last broker of a pool finishes draining, and other pools take over its sessions', async () => {
    const cluster = await twoPools();
    const last = cluster.brokers[2]!;
    const hub = await hubOf(last, 'traveller');
    await last.call(Admin.method.drain, {});
    await until(async () => (await last.call(Admin.method.drain, { status: true })).finished);
    expect(last.broker.sessions.connected).toBe(0);
    expect(cluster.served.join()).toBe('2,2,2');
    await until(() => cluster.brokers.slice(0, 2).some(({ broker }) => broker.sessions.connected > 0));
    await until(() => hub.state === 'connected');
  });

  test('rules with an outdated version, an unknown pool or an invalid region are refused', async () => {
    const cluster = await twoPools();
    const [one, two] = cluster.brokers as [TestBroker, TestBroker];
    await applyRules(cluster, { pool: 'eu-west', region: 'eu-west' });
    const late = writeRules({ version: 0, defaultPool: 'default', rules: [] });
    await expect(two.call(Admin.method.setPlacement, late)).rejects.toThrow(/changed meanwhile/);
    const unknownPool = writeRules({
      version: 1,
      defaultPool: 'default',
      rules: [{ pool: 'mars', agents: '*' }],
    });
    await expect(one.call(Admin.method.setPlacement, unknownPool)).rejects.toThrow(
      /no pool mars.*default, eu-west/,
    );
    const broken = writeRules({
      version: 1,
      defaultPool: 'default',
      rules: [{ pool: 'default', region: 'a@b' }],
    });
    await expect(one.call(Admin.method.setPlacement, broken)).rejects.toThrow(/rules\[0\]\.region/);
    expect(await poolsOf(cluster, ['planner@eu-west'])).toEqual(['eu-west']);
  });

  test('the command line shows, sets and checks placement rules', async () => {
    const cluster = await twoPools();
    const [one] = cluster.brokers as [TestBroker];
    const run = (...args: string[]) =>
      new TestTerminal().run('placement', ...args, '--broker', `127.0.0.1:${one.embedded.grpcPort}`);
    const file = join(one.dir, 'rules.yaml');
    writeFileSync(
      file,
      'rules: [{pool: eu-west, region: eu-west}, {pool: default, taskTypes: ocr, spread: 2}]',
    );
    expect(await run('set', file)).toMatchObject({ code: 0 });
    const { stdout } = await run('get', '-o', 'json');
    expect(JSON.parse(stdout)).toMatchObject({
      version: 1,
      defaultPool: 'default',
      rules: [
        { pool: 'eu-west', region: 'eu-west' },
        { pool: 'default', taskTypes: 'ocr', spread: 2 },
      ],
      pools: [{ name: 'default' }, { name: 'eu-west' }],
    });
    expect((await run('get')).stdout).toMatch(/agents \*@eu-west +eu-west\n/);
    await until(async () => (await run('check', 'planner@eu-west')).stdout.includes('eu-west\n'));
    // The output of `get` can be set again, but only once, because it includes the version.
    writeFileSync(file, stdout);
    expect(await run('set', file)).toMatchObject({ code: 0 });
    expect((await run('set', file)).stderr).toMatch(/changed meanwhile/);
    writeFileSync(file, 'rules: [{pool: mars, agents: "*"}]');
    expect((await run('set', file)).stderr).toMatch(/no pool mars/);
    writeFileSync(file, 'rules: [{pool: mars, taskTypes: ocr, spread: auto}]');
    expect((await run('set', file)).stderr).toMatch(/no pool mars/);
    writeFileSync(file, 'rules: [{pool: default, taskTypes: ocr, spread: all}]');
    expect((await run('set', file)).stderr).toMatch(/spread: must be auto, or an integer from 1 to 256/);
    writeFileSync(file, 'rules: [{pool: eu-west, taskTypes: ocr, spread: auto}]');
    const stored = JSON.parse((await run('set', file, '-o', 'json')).stdout);
    expect(stored.rules).toEqual([{ pool: 'eu-west', taskTypes: 'ocr', spread: 2 }]);

    const auto = { pool: 'default', match: { case: 'taskTypes', value: 'ocr' }, autoSpread: true } as const;
    const version = BigInt(stored.version);
    await expect(
      one.call(Admin.method.setPlacement, { version, rules: [{ ...auto, spread: 2 }] }),
    ).rejects.toThrow(/both spread and auto_spread/);
    const { placement } = await one.call(Admin.method.setPlacement, { version, rules: [auto] });
    expect(placement!.rules).toMatchObject([{ spread: 4, autoSpread: false }]);
    const overHttp = await fetch(`http://127.0.0.1:${one.embedded.httpPort}/placement`, {
      method: 'PUT',
      body: JSON.stringify({
        version: stored.version + 1,
        rules: [{ pool: 'eu-west', taskTypes: 'ocr', spread: 'auto' }],
      }),
    });
    expect(await overHttp.json()).toMatchObject({ rules: [{ spread: 2 }] });
  });

  test('workers, watchers and GetTask cover all partitions of a partitioned capability', async () => {
    const cluster = await twoPools();
    const [one, two, three] = cluster.brokers as [TestBroker, TestBroker, TestBroker];
    const requester = await hubOf(one, 'asker');
    const ids = Array.from({ length: 60 }, (_, index) => `${index}`);
    await requester.publishBatch(ids.map((id) => ({ to: 'type:ocr', id })));
    await applyRules(cluster, { pool: 'default', taskTypes: 'ocr', spread: 4 });
    await requester.publishBatch(ids.slice(0, 30).map((id) => ({ to: 'type:ocr', id })));
    await until(async () => {
      const { mailboxes } = await two.call(Admin.method.listMailboxes, { prefix: 'type:ocr' });
      return new Set(mailboxes.map(({ shard }) => shard)).size > 1;
    });
    const found = await three.call(Broker.method.getTask, { mailbox: 'type:ocr', taskId: '59' });
    expect(found.task?.mailbox).toMatch(/^type:ocr(~[0-3])?$/);

    const seen: string[] = [];
    const worker = await hubOf(two);
    await worker.work('type:ocr', ({ id }) => void seen.push(id), { concurrency: 8 });
    await until(() => seen.length >= 60);
    await applyRules(cluster, { pool: 'eu-west', taskTypes: 'ocr', spread: 2 });
    const ended = new Set<string>();
    await (
      await hubOf(three)
    ).watch('type:ocr', ({ id, state }) => void (state === 'succeeded' && ended.add(id)));
    const results = ids.map((id) => requester.request({ to: 'type:ocr', id: `again ${id}` }));
    await Promise.all(results);
    await until(() => ended.size === ids.length);
    const received: string[] = [];
    await (
      await hubOf(three)
    ).work('type:slow', async (_task, context) => {
      context.progress(50, 'thinking');
      await until(() => received.length > 0);
    });
    await applyRules(cluster, { pool: 'eu-west', taskTypes: '*', spread: 2 });
    const slow = { to: 'type:slow', id: 'slow' };
    await requester.request(slow, { onProgress: ({ message }) => void received.push(message) });
    expect(received).toEqual(['thinking']);
    expect([...seen].sort()).toEqual([...ids, ...ids.map((id) => `again ${id}`)].sort());
  });

  test('the ids that front ends generate name a partition of their broker', async () => {
    const receiver = new WebhookReceiver();
    await receiver.start();
    const cluster = new TestCluster(server, {
      webhooks: { allow: [receiver.origin], secrets: [webhookSecret()] },
    });
    try {
      const broker = await cluster.add();
      await applyRules(cluster, { pool: 'default', taskTypes: 'ocr', spread: 4 });
      const hub = await hubOf(broker);
      const ids: string[] = [];
      await hub.work('type:ocr', ({ id }) => `task ${ids.push(id)}`);
      const post = async (path: string, body = '{}') => {
        const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' };
        const response = await fetch(`http://127.0.0.1:${broker.embedded.httpPort}${path}`, {
          method: 'POST',
          body,
          headers: path === '/mcp' ? headers : {},
        });
        return response.text();
      };
      const tasks = '/v1/mailboxes/type:ocr/tasks';
      expect(await post(`${tasks}?wait=10000`)).toContain('task 1');
      await post(`${tasks}/${ids[0]}/rerun`, '');
      await post(`${tasks}?callback=${receiver.origin}`);
      await until(() => ids.length === 3);
      const callTool = (name: string, args: object) =>
        post(
          '/mcp',
          JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name, arguments: args } }),
        );
      expect(await callTool('ask_agent', { agent: 'type:ocr', task: 'x' })).toContain('task 4');
      expect(await callTool('get_result', { task_id: ids[3] })).toContain('task 4');
      expect(ids.map(namedPartition)).toEqual([0, 0, 0, 0]);
      await hub.close();
    } finally {
      await cluster.remove();
      receiver.close();
    }
  });

  test('the capacity report says which tasks of a shard are for partitions', async () => {
    const cluster = await twoPools();
    await applyRules(cluster, { pool: 'eu-west', taskTypes: 'ocr', spread: 2 });
    const owner = cluster.brokers[2]!;
    const hub = await hubOf(owner);
    await hub.publishBatch(Array.from({ length: 40 }, (_, id) => ({ to: 'type:ocr', id: `${id}` })));
    const report = await fetch(`http://127.0.0.1:${owner.embedded.httpPort}/capacity`);
    const partitions = readCapacity(await report.text()).shards.flatMap((shard) => shard.partitions ?? []);
    expect(partitions.toSorted((a, b) => a.number - b.number)).toEqual(
      [0, 1].map((number) => ({ number, spread: 2, share: expect.closeTo(1) })),
    );
  });

  test('workers with concurrency 1 hold one task each, whichever partitions have tasks', async () => {
    const cluster = await start(server, 2, { shards: 4 });
    await applyRules(cluster, { pool: 'default', taskTypes: 'ocr', spread: 4 });
    const running: (() => void)[] = [];
    for (const broker of cluster.brokers) {
      const hub = await hubOf(broker);
      await hub.work('type:ocr', () => new Promise<void>((end) => running.push(end)), {
        concurrency: 1,
        window: 1,
      });
    }
    const tasks = Array.from({ length: 12 }, (_, index) => ({ to: 'type:ocr', id: `${index}` }));
    await (await hubOf(cluster.brokers[0])).publishBatch(tasks);
    const leases = () => cluster.brokers.reduce((sum, { broker }) => sum + broker.leases(), 0);
    for (let left = tasks.length; left > 1; left--) {
      await until(() => running.length === 2);
      expect(leases()).toBe(2);
      running.shift()!();
    }
    running.shift()!();
    await until(() => leases() === 0);
  });

  test('commands that name a partitioned capability find the tasks and dead letters of all partitions', async () => {
    const cluster = await twoPools();
    const [one, two] = cluster.brokers as [TestBroker, TestBroker];
    const run = async (...args: string[]): Promise<unknown> => {
      const { code, stdout, stderr } = await new TestTerminal().run(
        ...args,
        '-o',
        'json',
        '--broker',
        `127.0.0.1:${two.embedded.grpcPort}`,
      );
      return code === 0 ? JSON.parse(stdout) : stderr;
    };
    await applyRules(cluster, { pool: 'default', taskTypes: 'ocr', spread: 4 });
    const requester = await hubOf(one, 'asker');
    const ids = Array.from({ length: 20 }, (_, index) => `${index}`);
    const send = () => requester.publishBatch(ids.map((id) => ({ to: 'type:ocr', id })));
    await send();
    const { parts } = (await run('placement', 'check', 'type:ocr')) as { parts: { shard: number }[] };
    expect(new Set(parts.map(({ shard }) => shard)).size).toBe(4);
    const { why } = (await run('task', 'why', '7')) as { why: string };
    expect(why).toMatch(/^type:ocr has no workers: /);
    expect(await run('task', 'purge', 'type:ocr', '7')).toMatchObject({ purged: 1 });
    const worker = await hubOf(one);
    const working = await worker.work('type:ocr', () => {
      throw new PermanentError('illegible');
    });
    await until(async () => ((await run('dead', 'ls', 'type:ocr')) as unknown[]).length === 19);
    await working.close();

    expect(await run('dead', 'show', 'type:ocr', '3')).toMatchObject({ id: '3', deadError: 'illegible' });
    expect(await run('dead', 'purge', 'type:ocr', '3')).toMatchObject({ purged: 1 });
    expect(await run('dead', 'replay', 'type:ocr', '4', '5')).toMatchObject({ replayed: 2 });
    expect(await run('dead', 'purge', 'type:ocr', '4')).toMatch(/not among/);
    expect(await run('dead', 'replay', 'type:ocr', '--all')).toMatchObject({ replayed: 16 });
    expect(await run('task', 'purge', 'type:ocr', '--all')).toMatchObject({ purged: 18 });
  });

  test('the result of an event bus agent reaches its requester after its mailbox has moved', async () => {
    const cluster = await twoPools();
    const [one] = cluster.brokers as [TestBroker];
    const tasks = one.subscribe(EventBus.method.subscribeToTasks, { agentId: 'clerk' });
    const reply = (await hubOf(one, 'planner')).request({ to: 'clerk', id: 'a' });
    await tasks.next();
    await applyRules(cluster, { pool: 'eu-west', agents: 'clerk' });
    const result = { taskId: 'a', executorAgentId: 'clerk', status: TaskStatus.COMPLETED };
    expect((await one.call(EventBus.method.publishTaskResult, { result })).success).toBe(true);
    expect(await reply).toMatchObject({ executor: 'clerk' });
    tasks.cancel();
  });

  test('listings omit a pool without brokers, and warn about it', async () => {
    const cluster = await twoPools();
    await applyRules(cluster, { pool: 'eu-west', region: 'eu-west' });
    const [one] = cluster.brokers as [TestBroker];
    const requester = await hubOf(one);
    await requester.publish({ to: 'planner', id: 'here' });
    await requester.publish({ to: 'planner@eu-west', id: 'there' });
    await cluster.brokers.pop()!.remove();
    await until(() => one.broker.cluster.members().length === 2);
    const run = (...args: string[]) =>
      new TestTerminal().run(...args, '--broker', `127.0.0.1:${one.embedded.grpcPort}`);
    for (const command of [['top', '--once'], ['mailboxes'], ['task', 'list']]) {
      let outcome = await run(...command);
      // Exit code 7 means unavailable: the other brokers may have timed out.
      while (outcome.code === 7) outcome = await run(...command);
      const { code, stdout, stderr } = outcome;
      expect({ command, code }).toEqual({ command, code: 3 });
      expect(stdout).toMatch(/planner/);
      expect(stderr).toMatch(/^warning: the pool eu-west has no broker; .* Its contents are not shown\n$/);
    }
    expect((await run('task', 'get', 'here', '--mailbox', 'planner')).code).toBe(0);
    expect((await run('task', 'get', 'there')).stderr).toMatch(/the pool eu-west has no broker; start one/);
  });
});

describe('residency', () => {
  test('a single NATS server, which would ignore tags, is refused', async () => {
    const cluster = await start(server, 0, { shards: 1 });
    await expect(cluster.add({ pool: 'eu', poolTags: 'ssd,EU' })).rejects.toThrow(
      'the pool eu needs NATS servers with the tags [eu, ssd], but this NATS is a single server',
    );
  });

  test('a confined pool acknowledges the repeat of an earlier task, and refuses a new one whose result would leave', async () => {
    const cluster = await start(server, 1, { shards: 1 });
    const [gateway] = cluster.brokers;
    await cluster.add({ pool: 'eu', poolShards: '1' });
    await applyRules(cluster, { region: 'eu', pool: 'eu' });
    const [outsider, insider] = [await hubOf(gateway!, 'planner'), await hubOf(gateway!, 'planner@eu')];
    await outsider.publish({ to: 'ocr@eu', id: 'earlier' });
    await cluster.add({ pool: 'eu', poolPayloads: 'confined' });
    await until(() => gateway!.broker.shardMap.confinedPoolOf(1) === 'eu');

    const refusal = { code: 'precondition', field: 'task.requester' };
    await outsider.publish({ to: 'ocr@eu', id: 'earlier' });
    await expect(outsider.publish({ to: 'ocr@eu', id: 'new' })).rejects.toMatchObject(refusal);
    await expect(
      outsider.publish({ to: 'ocr@eu', repeat: { cron: '0 6 * * *' }, id: 'daily' }),
    ).rejects.toMatchObject(refusal);
    await insider.work('ocr@eu', ({ id }) => `read ${id}`);
    expect((await insider.request({ to: 'ocr@eu', id: 'inside' })).text()).toBe('read inside');
    const url = `http://127.0.0.1:${gateway!.embedded.httpPort}/v1/mailboxes/ocr@eu/tasks?wait=10000`;
    const response = await fetch(url, { method: 'POST', headers: { 'idempotency-key': 'http' } });
    expect(await response.text()).toContain('read http');
  });

  test('a confined pool refuses a detached sub-task, whose payload a root in another pool would store', async () => {
    const cluster = await start(server, 1, { shards: 1 });
    await cluster.add({ pool: 'eu', poolShards: '1', poolPayloads: 'confined' });
    await applyRules(cluster, { region: 'eu', pool: 'eu' });
    const hub = await hubOf(cluster.brokers[0]!, 'planner@eu');
    const publishBelow = async (mailbox: string) => {
      await hub.publish({ to: mailbox, id: 'root' });
      await hub.publish({ to: 'ocr@eu', requester: '', parent: { mailbox, id: 'root', detached: true } });
    };

    await publishBelow('inside@eu');
    await expect(publishBelow('outside')).rejects.toMatchObject({
      code: 'precondition',
      field: 'task.parent',
    });
  });
});
