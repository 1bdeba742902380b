/** Pools on tagged NATS servers. The tests search the servers' folders for markers. */
import { randomUUID } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { connect, PermanentError, upload } from '../../src/client/index.ts';
import { findPools } from '../../src/cluster/nats/store.ts';
import { silent } from '../../src/std/logger.ts';
import { Admin } from '../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { writeRules } from '../../src/wire/native/placement.ts';
import { TestBroker } from '../support/brokers/broker.ts';
import { TestCluster } from '../support/brokers/cluster.ts';
import { TestTerminal } from '../support/brokers/terminal.ts';
import { WebhookReceiver, webhookSecret } from '../support/clients/webhook-receiver.ts';
import { messagesWith } from '../support/erasure/nats-search.ts';
import { until } from '../support/inbox.ts';
import { eventually } from '../support/nats/fixtures.ts';
import { Regions } from '../support/nats/regions.ts';

const KIB = 1024;
const IN_PLACE = 'the streams and blobs of the pool are in place';

const receiver = new WebhookReceiver();
const hubs: Hub[] = [];
let regions: Regions;
let cluster: TestCluster;
/** The broker of the default pool. All clients connect to it. */
let gateway: TestBroker;
/** The broker of a pool without a residency, whose streams are in `us`. */
let untagged: TestBroker;

const natsOf = (streamPrefix: string) => ({ servers: regions.us[0]!.url, streamPrefix, replicas: 2 });

beforeAll(async () => {
  await receiver.start();
  regions = await Regions.start();
  cluster = new TestCluster(regions.us[0]!, {
    nats: natsOf('t'),
    shards: 2,
    cluster: { poolShards: 2 },
    data: { log: 'jetstream', cacheBytes: '3MiB' },
    // The largest tasks leave 1 MiB of a record for events, so a longer journal is sealed.
    limits: { taskBytes: '6MiB', shardStreamBytes: '8MiB' },
    retention: { payloadGraceMs: '10s' },
    webhooks: { allow: [receiver.origin], secrets: [webhookSecret()] },
  });
  await regions.withoutEu(async () => {
    gateway = await cluster.add();
    // The first blob outside a pool with a residency creates the shared stream.
    untagged = (await addPool('moving', {})).broker;
    await (await hubOf('client')).publish({ to: 'idle', payload: upload(Buffer.from('a')) });
  });
});

afterAll(async () => {
  await Promise.all(hubs.map((hub) => hub.close({ graceMs: 0 })));
  await cluster.remove();
  await regions.remove();
  receiver.close();
});

async function hubOf(agent: string, broker = gateway): Promise<Hub> {
  const hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, agent, logger: silent });
  hubs.push(hub);
  return hub;
}

/** Starts a broker of a pool, and returns it with all that it logs. */
async function addBroker(pool: string, settings: Record<string, string>, to = cluster) {
  const lines: string[] = [];
  const record = (fields: object, message: string) => void lines.push(`${message} ${JSON.stringify(fields)}`);
  const logger = { ...silent, info: record, warn: record, error: record };
  const broker = await to.add({ pool, ...settings }, {}, logger);
  return { broker, logged: (text: string) => lines.some((line) => line.includes(text)) };
}

/** Starts the first broker of a pool, which gets the mailboxes that end with `@<pool>`. */
async function addPool(pool: string, settings: Record<string, string>) {
  const added = await addBroker(pool, settings);
  const { version, defaultPool, rules } = gateway.broker.cluster.layout()!.rules;
  await until(() => gateway.broker.shardMap.layout.pools.some(({ name }) => name === pool));
  await gateway.call(
    Admin.method.setPlacement,
    writeRules({ version, defaultPool, rules: [...rules, { region: pool, pool }] }),
  );
  await until(() => cluster.brokers.every(({ broker }) => broker.shardMap.layout.rules.version > version));
  return added;
}

async function removeBroker(broker: TestBroker): Promise<void> {
  cluster.brokers.splice(cluster.brokers.indexOf(broker), 1);
  await broker.remove();
}

const tasksUrl = (mailbox: string) =>
  `http://127.0.0.1:${gateway.embedded.httpPort}/v1/mailboxes/${mailbox}/tasks`;

const tagsOf = (pool: string) =>
  gateway.broker.cluster.layout()!.pools.find(({ name }) => name === pool)!.residency?.tags;

/** Unique texts by the kind of data that has them. */
function markers() {
  const all: Record<string, string> = {};
  const mark = (kind: string) => (all[kind] ??= `marker-${randomUUID()}`);
  const bulk = (kind: string, bytes: number) => Buffer.alloc(bytes, mark(kind));
  return { all, mark, bulk };
}

type Markers = ReturnType<typeof markers>;

/** Whether each marker is in `eu`, in `us`, or in both. */
function regionsOf({ all }: Markers, ignored?: string): Record<string, string> {
  const where = (text: string) =>
    Object.entries(regions.search(text))
      .flatMap(([region, streams]) => (streams.some((stream) => stream !== ignored) ? region : []))
      .sort()
      .join(' ');
  return Object.fromEntries(Object.entries(all).map(([kind, text]) => [kind, where(text)]));
}

/** Leaves an offloaded backlog, an upload and a sealed journal in a pool. Returns a check that finishes all three. */
async function storeBlobs(hub: Hub, pool: string, { bulk, mark }: Markers) {
  const [backlog, journal] = [`backlog@${pool}`, { mailbox: `journal@${pool}`, id: 'run' }];
  await hub.work(journal.mailbox, async (_, { step, ask }) => {
    const pages: string[] = [];
    for (let page = 0; page < 15; page++)
      pages.push(await step('page', () => bulk('sealed steps', 100 * KIB).toString()));
    await ask('go on?', { answer: {} });
    return pages.every((page) => page === bulk('sealed steps', 100 * KIB).toString());
  });
  const run = hub.request({ to: journal.mailbox, id: journal.id });
  run.catch(() => {}); // Awaited by the check, unless the test fails first.
  // A pack with steps would be deleted when they are sealed, and a move does not reach deleted blobs.
  await until(async () => (await hub.getTask(journal))?.state === 'suspended');
  const tasks = [
    { to: backlog, id: 'upload', payload: upload(bulk('upload', 1500 * KIB)) },
    ...Array.from({ length: 32 }, () => ({ to: backlog, payload: bulk('offloaded payload', 128 * KIB) })),
  ];
  for (const task of tasks) await hub.publish({ ...task, requester: '' });
  // In the shared stream, this keeps NATS from deleting the file that has the pool's blobs.
  await hub.publish({ to: 'idle', payload: upload(Buffer.alloc(5000 * KIB)) });
  for (const kind of ['sealed steps', 'upload', 'offloaded payload'])
    await until(() =>
      Object.values(regions.search(mark(kind)))
        .flat()
        .some((name) => name.includes('blobs')),
    );
  return async () => {
    const intact: boolean[] = [];
    await hub.work(backlog, async (task) => {
      const expected =
        task.id === 'upload' ? bulk('upload', 1500 * KIB) : bulk('offloaded payload', 128 * KIB);
      intact.push((await buffer(task.open())).equals(expected));
    });
    await hub.answer(journal, 'yes');
    expect((await run).json()).toBe(true);
    await until(() => intact.length >= tasks.length);
    expect(intact).not.toContain(false);
  };
}

/** Runs a tree with every kind of data in a pool, and a task with a webhook. Returns when the history has their summaries. */
async function runTasks(hub: Hub, pool: string, { mark, bulk }: Markers): Promise<void> {
  const [root, child, failing] = [`root@${pool}`, `child@${pool}`, `failing@${pool}`];
  await hub.work(failing, (_, { attempt }) => {
    throw attempt === 1 ? new Error(mark('error of an attempt')) : new PermanentError(mark('error'));
  });
  await hub.work(child, async (_, { ask }) => {
    await ask(mark('question'), { answer: {} });
    return mark('result of a sub-task');
  });
  await hub.work(root, async ({ id }, { step, emit, request }) => {
    if (id === 'large') return upload(bulk('uploaded result', 300 * KIB));
    if (id === 'webhook') return mark('result for a webhook');
    await step('plan', () => mark('step'));
    await emit(mark('output'));
    await request({ to: child, payload: mark('payload of a sub-task') });
    await request({ to: failing, backoffMs: 1 }).catch(() => {});
    return mark('result');
  });
  const task = {
    to: root,
    id: 'tree',
    payload: mark('payload'),
    headers: { user: mark('header') },
    keepResult: true,
  };
  expect((await hub.request(task, { onQuestion: () => mark('answer') })).text()).toBe(mark('result'));
  const large = await hub.request({ to: root, id: 'large', retain: true });
  expect(await buffer(large.open())).toEqual(bulk('uploaded result', 300 * KIB));
  const url = `${tasksUrl(root)}?callback=${receiver.origin}/${pool}`;
  await fetch(url, { method: 'POST', headers: { 'idempotency-key': 'webhook' } });
  expect((await receiver.answer(`/${pool}`)).body).toContain(mark('result for a webhook'));
  // The summaries of one broker reach the history in order.
  await hub.request(
    { to: root, id: 'last', headers: { user: mark('header') + 'last' } },
    { onQuestion: () => '' },
  );
  await until(() => regions.search(mark('header') + 'last').us.includes('t-summaries'));
}

/** The kinds of data of {@link runTasks} that the history stores by default. */
const IN_HISTORY = [
  'payload',
  'result',
  'output',
  'step',
  'question',
  'answer',
  'error',
  'error of an attempt',
  'payload of a sub-task',
  'result of a sub-task',
  'result for a webhook',
];
const IN_BLOBS = ['offloaded payload', 'upload', 'sealed steps'];
const each = (kinds: readonly string[], where: string) =>
  Object.fromEntries(kinds.map((kind) => [kind, where]));

test('tags keep the logs and the blobs of a pool on its servers, but not its history or its results for other pools', async () => {
  await addPool('tagged', { poolTags: 'EU' });
  const [hub, marked] = [await hubOf('client@tagged'), markers()];
  const finish = await storeBlobs(hub, 'tagged', marked);
  await runTasks(hub, 'tagged', marked);
  await (await hubOf('outsider')).publish({ to: 'late@tagged', requester: 'absent' });
  await hub.work('late@tagged', () => marked.mark('result for another pool'));

  await eventually(
    () =>
      Promise.try(() => {
        expect(regionsOf(marked)).toEqual({
          ...each([...IN_BLOBS, 'uploaded result'], 'eu'),
          ...each([...IN_HISTORY, 'header', 'result for another pool'], 'eu us'),
        });
      }),
    30_000,
  );
  await finish();
});

test('only the headers of a confined pool leave its servers, and a task whose result would leave is refused', async () => {
  await addPool('confined', { poolTags: 'eu', poolPayloads: 'confined', poolShards: '1' });
  const [hub, outsider, marked] = [await hubOf('client@confined'), await hubOf('outsider'), markers()];
  const finish = await storeBlobs(hub, 'confined', marked);
  await runTasks(hub, 'confined', marked);
  const refusal = { code: 'precondition', message: expect.stringContaining('cluster.poolPayloads') };
  await expect(outsider.request({ to: 'root@confined' })).rejects.toMatchObject({
    ...refusal,
    field: 'task.requester',
  });
  await hub.work('outside', (_, { request }) =>
    request({ to: 'child@confined' }).catch(({ code, message, field }) => ({ code, message, field })),
  );
  expect((await outsider.request({ to: 'outside' })).json()).toEqual({ ...refusal, field: 'task.parent' });
  await finish();
  // A shard holds the records of a confined pool for a minute, or until it is short of room.
  const { records } = cluster.ownerOf('root@confined')!.broker.owners[0]!.state;
  await hub.work('filler@confined', () => Buffer.alloc(256 * KIB));
  await until(async () => {
    await hub.request({ to: 'filler@confined', retain: true });
    return records.values().every(({ mailbox }) => mailbox === 'filler@confined');
  });

  expect(regions.search(marked.mark('header')).us).toEqual(
    expect.arrayContaining(['t-records', 't-summaries']),
  );
  expect(regionsOf(marked)).toEqual({
    ...each([...IN_BLOBS, ...IN_HISTORY, 'uploaded result'], 'eu'),
    header: 'eu us',
  });
  const kept = await hub.request({ to: 'root@confined', id: 'tree', keepResult: true });
  expect(kept.text()).toBe(marked.mark('result'));
  const rerun = await fetch(`${tasksUrl('root@confined')}/tree/rerun`, { method: 'POST' });
  expect([rerun.status, await rerun.text()]).toEqual([409, expect.stringContaining('cluster.poolPayloads')]);
});

test('an erasure through a broker of another pool removes tasks of a tagged and confined pool, and keeps the others', async () => {
  await addPool('erasing', { poolTags: 'eu', poolPayloads: 'confined', poolShards: '1' });
  const [hub, { mark }] = [await hubOf('client@erasing'), markers()];
  const bulk = (user: string, kind: string, bytes: number) => Buffer.alloc(bytes, `${mark(user)} ${kind} `);
  const [backlog, echo] = ['queue@erasing', 'echo@erasing'];
  const payloadOf = (user: string, id: string) => bulk(user, id, (id === 'upload' ? 1500 : 128) * KIB);
  const ids = ['upload', ...Array.from({ length: 16 }, (_, index) => `offloaded-${index}`)];
  const ended = (user: string) => ({
    to: echo,
    id: `${user}-ended`,
    headers: { user: mark(user) },
    payload: upload(bulk(user, 'ended', 300 * KIB)),
    keepResult: true,
    retain: true,
  });
  await hub.work(echo, async (task, { emit }) => {
    const payload = await buffer(task.open());
    await emit(payload.subarray(0, 100).toString());
    return upload(payload);
  });
  // The tasks of both users alternate, so that they share packs.
  for (const id of ids)
    for (const user of ['erased', 'kept']) {
      const payload = id === 'upload' ? upload(payloadOf(user, id)) : payloadOf(user, id);
      await hub.publish({
        to: backlog,
        id: `${user}-${id}`,
        headers: { user: mark(user) },
        payload,
        requester: '',
      });
    }
  for (const user of ['erased', 'kept']) await hub.request(ended(user));
  const erasedMessages = () => messagesWith(mark('erased'), regions.us);
  for (const kind of ['upload', 'offloaded-0', 'ended'])
    await until(() => regions.search(`${mark('erased')} ${kind}`).eu.includes('t-blobs-erasing'));
  await until(async () => (await erasedMessages()).some((found) => found.startsWith('t-summaries')));

  const erasure = await hub.erase({ header: { name: 'user', value: mark('erased') } }, { until: 'done' });

  expect(erasure).toMatchObject({ state: 'done', tasks: ids.length + 1 });
  expect(await erasedMessages()).toEqual([]);
  const kept = await hub.request({ to: echo, id: 'kept-ended', keepResult: true });
  expect((await buffer(kept.open())).equals(bulk('kept', 'ended', 300 * KIB))).toBe(true);
  const intact: Record<string, boolean> = {};
  await hub.work(backlog, async (task) => {
    intact[task.id] = (await buffer(task.open())).equals(payloadOf('kept', task.id.replace('kept-', '')));
  });
  await until(() => Object.keys(intact).length >= ids.length);
  expect(intact).toEqual(Object.fromEntries(ids.map((id) => [`kept-${id}`, true])));
});

test('a broker starts and serves its pool while the servers of other pools are down, and reaches them when they return', async () => {
  const outage = new TestCluster(regions.us[0]!, {
    nats: natsOf('outage'),
    shards: 1,
    cluster: { poolShards: 1 },
  });
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => outage.remove());
  // The streams that all pools share are created in `us`.
  const first = await regions.withoutEu(() => outage.add({ pool: 'before', poolTags: 'us' }));
  const moved = await addBroker('default', { poolTags: 'eu' }, outage);
  await outage.add({ pool: 'east', poolTags: 'eu' });
  await until(() => moved.logged(IN_PLACE));
  const former = await outage.add({ pool: 'west', poolTags: 'us' });
  const rules = ['east', 'west'].map((pool) => ({ region: pool, pool }));
  await former.call(Admin.method.setPlacement, writeRules({ version: 0, defaultPool: 'default', rules }));
  const publish = async (broker: TestBroker, to: string, id: string) =>
    (await broker.call(Broker.method.publish, { tasks: [{ to, id }] })).ack!.refused.map(
      ({ message }) => message,
    );
  await until(() => former.broker.shardMap.layout.rules.version > 0);
  expect(await publish(former, 'ocr@west', 'earlier')).toEqual([]);
  await Promise.all([first.stop(), former.stop()]);
  const others = { default: 'ocr', east: 'ocr@east' };

  const hub = await regions.withoutEu(async () => {
    const { broker } = await addBroker('west', { poolTags: 'us' }, outage);
    const hub = cleanup.adopt(await hubOf('client@west', broker), (one) => one.close({ graceMs: 0 }));
    const received: string[] = [];
    await hub.work('ocr@west', ({ id }) => void received.push(id));
    // With another generation, the broker would not recognize the id.
    expect(await publish(broker, 'ocr@west', 'earlier')).toEqual([]);
    await hub.request({ to: 'ocr@west', id: 'during' });
    expect(received).toEqual(['earlier', 'during']);
    expect(await Promise.all(Object.values(others).map((to) => publish(broker, to, 'refused')))).toEqual(
      Object.keys(others).map((pool) => [expect.stringContaining(`the NATS servers of the pool ${pool}`)]),
    );
    return hub;
  });

  for (const to of Object.values(others)) {
    await hub.work(to, ({ id }) => id);
    expect((await hub.request({ to, id: 'after' })).text()).toBe('after');
  }
});

test.concurrent('a pool that gets tags in a rolling change moves its data under load, and keeps it through wrong, other and removed tags', async () => {
  const [hub, marked] = [await hubOf('client@moving'), markers()];
  const finish = await storeBlobs(hub, 'moving', marked);
  await hub.publish({ to: 'idle@moving', payload: marked.mark('waiting task') });
  expect(regionsOf(marked)).toEqual(each([...IN_BLOBS, 'waiting task'], 'us'));
  await hub.work('echo@moving', (task) => task.text());
  const load = { isRunning: true, count: 0 };
  const loaded = (async () => {
    for (; load.isRunning; load.count++)
      expect((await hub.request({ to: 'echo@moving', payload: `${load.count}` })).text()).toBe(
        `${load.count}`,
      );
  })();

  const wrong = await addBroker('moving', { poolTags: 'eu,mars' });
  await until(() => wrong.logged('until these brokers have the settings of this one'));
  await removeBroker(untagged);
  await until(() => wrong.logged('the pool moving needs 2 running NATS servers with the tags [eu, mars]'));
  expect(tagsOf('moving')).toBeUndefined();

  const tagged = await addBroker('moving', { poolTags: 'eu' });
  await removeBroker(wrong.broker);
  await until(() => tagged.logged(IN_PLACE));
  const { count } = load;
  await until(() => load.count > count);
  load.isRunning = false;
  await loaded;
  expect(regions.search(marked.mark('waiting task')).us).toEqual([]);
  // The Raft log of the shared stream has the chunks until its next snapshot.
  expect(regionsOf(marked, 'raft')).toEqual(each([...IN_BLOBS, 'waiting task'], 'eu'));

  const changed = await addBroker('moving', { poolTags: 'us' });
  await removeBroker(tagged.broker);
  await until(() => changed.logged(IN_PLACE));
  expect(regionsOf(marked)).toEqual(each([...IN_BLOBS, 'waiting task'], 'us'));

  const last = await addBroker('moving', {});
  await removeBroker(changed.broker);
  await until(() => last.logged(IN_PLACE));
  expect(tagsOf('moving')).toEqual([]);
  await finish();
});

test.concurrent('a new cluster creates the streams of its default pool on tagged servers, and an import keeps its residency', async () => {
  const fresh = new TestCluster(regions.us[0]!, { nats: natsOf('fresh'), shards: 1 });
  const target = new TestBroker({});
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => Promise.all([fresh.remove(), target.remove()]));
  const broker = await fresh.add({ poolTags: 'eu', poolPayloads: 'confined' });
  const { mark } = markers();
  await broker.call(Broker.method.publish, { tasks: [{ to: 'ocr', payload: Buffer.from(mark('task')) }] });
  await until(() => regions.search(mark('task')).eu.includes('fresh-0'));
  expect(regions.search(mark('task')).us).toEqual([]);

  await Promise.all([broker.stop(), target.start()]);
  const source = [
    '--data-log',
    'jetstream',
    '--nats-servers',
    regions.us[0]!.url,
    '--nats-stream-prefix',
    'fresh',
  ];
  const imported = await new TestTerminal().run(
    'import',
    ...source,
    '--broker',
    `127.0.0.1:${target.embedded.grpcPort}`,
  );
  expect(imported).toMatchObject({ code: 0 });
  const [pool] = await findPools({ servers: [regions.us[0]!.url], prefix: 'fresh', logger: silent });
  expect(pool!.residency).toEqual({ tags: ['eu'], isConfined: true });
});
