import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { status } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import { natsPermissions, natsPermissionsText } from '../../../operator/plan/nats/permissions.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { promised, succeeded } from '../../../src/std/done.ts';
import { systemClock } from '../../../src/std/system.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Registry } from '../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { brokers, sharedBroker, TestBroker } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';
import { NatsServer } from '../../support/nats/server.ts';

const { putCard, getCard, listCards, deleteCard } = Registry.method;
const CARD = {
  description: 'Adds "two" numbers\n<b>fast</b> \u{1f9ee}',
  examples: ['{"a": 1, "b": 2}'],
  tags: ['math'],
  inputSchema: '{"type": "object", "maximum": 12345678901234567890}',
  outputSchema: '{"type": "number"}',
};

const { start } = brokers();
const hubs: Hub[] = [];
afterEach(() => Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 }))));

async function hubAt(broker: TestBroker) {
  const hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, env: {}, logger: false });
  hubs.push(hub);
  return hub;
}

const inNamespace = (name: string) => ({ 'agenthub-namespace': name });
const viewOf = async (broker: TestBroker, mailbox: string, metadata = {}) =>
  (await broker.call(getCard, { mailbox }, metadata)).view!;
const listed = async (broker: TestBroker, prefix = '', metadata = {}) =>
  (await broker.call(listCards, { prefix }, metadata)).views.map(({ mailbox }) => mailbox);
const nested = (depth: number) => `${'{"a":'.repeat(depth)}1${'}'.repeat(depth)}`;

describe('the registry of one broker', () => {
  const shared = sharedBroker();

  test('a card is returned as it was put, and replaced as a whole', async () => {
    const { broker } = shared;
    const mailbox = 'type:add two.*>/ü';
    await broker.call(putCard, { mailbox, card: CARD });
    const first = await viewOf(broker, mailbox);
    expect(first).toMatchObject({ mailbox, card: CARD, workers: 0, queued: 0n });
    await until(() => Date.now() > first.updatedAtMs);
    await broker.call(putCard, { mailbox, card: CARD });
    expect(await viewOf(broker, mailbox)).toEqual(first);
    await broker.call(putCard, { mailbox, card: { description: 'other' } });
    const { views } = await broker.call(listCards, { prefix: mailbox });
    expect(views).toMatchObject([{ card: { description: 'other', tags: [], inputSchema: '' } }]);
    expect(views[0]!.updatedAtMs).toBeGreaterThan(first.updatedAtMs);
  });

  test('a view counts the workers and the queued, running and suspended tasks', async () => {
    const { broker } = shared;
    const hub = await hubAt(broker);
    await broker.call(putCard, { mailbox: 'counted', card: CARD });
    await hub.work('counted', (task, { suspend }) =>
      task.id === 'asks' ? suspend('?') : new Promise(() => {}),
    );
    await hub.publish({ to: 'counted', id: 'asks' });
    await until(async () => (await viewOf(broker, 'counted')).suspended === 1n);
    await hub.publishBatch([{ to: 'counted' }, ...[1, 2].map(() => ({ to: 'counted', delay: 60_000 }))]);
    await until(async () => (await viewOf(broker, 'counted')).running === 1n);
    expect(await viewOf(broker, 'counted')).toMatchObject({ workers: 1, queued: 2n, suspended: 1n });
  });

  test('deleting a card reports whether there was one, and keeps the tasks', async () => {
    const { broker } = shared;
    await broker.call(putCard, { mailbox: 'gone', card: CARD });
    await broker.call(Broker.method.publish, { tasks: [{ to: 'gone', id: 'kept' }] });
    expect(await broker.call(deleteCard, { mailbox: 'gone' })).toMatchObject({ deleted: true });
    expect(await broker.call(deleteCard, { mailbox: 'gone' })).toMatchObject({ deleted: false });
    expect(await listed(broker, 'gone')).toEqual([]);
    await expect(viewOf(broker, 'gone')).rejects.toMatchObject({ code: status.NOT_FOUND });
    expect((await broker.call(Broker.method.getTask, { taskId: 'kept' })).task?.mailbox).toBe('gone');
  });

  test.each([
    ['', CARD, 'mailbox: must not be empty'],
    ['*', CARD, 'mailbox: must be an agent'],
    ['reply:a', CARD, 'mailbox: must be an agent'],
    ['dead:a', CARD, 'mailbox: must be an agent'],
    ['type:a~1', CARD, 'mailbox: must be an agent'],
    ['bad', undefined, 'card: is required'],
    ['bad', { description: 'x'.repeat(32_768) }, 'card: has 32772 bytes'],
    ['bad', { tags: ['a\nb'] }, 'card.tags: must be Unicode text'],
    ['bad', { inputSchema: '{' }, 'card.input_schema: is not JSON'],
    ['bad', { outputSchema: '[]' }, 'card.output_schema: must be a JSON object'],
    ['bad', { inputSchema: nested(65) }, 'card.input_schema: is nested more than 64'],
    ['bad', { inputSchema: `{"a":${nested(64)},"a":1}` }, 'card.input_schema: is nested more than 64'],
  ])('invalid card %# is refused with the field', async (mailbox, card, message) => {
    await expect(shared.broker.call(putCard, { mailbox, ...(card && { card }) })).rejects.toMatchObject({
      code: status.INVALID_ARGUMENT,
      details: expect.stringContaining(message),
    });
    expect(await listed(shared.broker, 'bad')).toEqual([]);
  });

  test('brackets in the strings of a schema do not count as nesting', async () => {
    const card = { inputSchema: `{"pattern":"\\"${'['.repeat(100)}","a":${nested(63)}}` };
    await shared.broker.call(putCard, { mailbox: 'brackets', card });
    expect((await viewOf(shared.broker, 'brackets')).card).toMatchObject(card);
  });

  test('pages are sorted by mailbox, and end at their size or at 1 MiB', async () => {
    const { broker } = shared;
    const names = Array.from({ length: 40 }, (_, index) => `page-${index + 10}`);
    const card = { description: 'x'.repeat(32_000) };
    for (const mailbox of names.toReversed()) await broker.call(putCard, { mailbox, card });
    for (const [pageSize, lengths] of [
      [15, [15, 15, 10]],
      [1000, [32, 8]],
    ] as const) {
      const pages: string[][] = [];
      let pageToken = '';
      do {
        const page = await broker.call(listCards, { prefix: 'page-', pageSize, pageToken });
        pages.push(page.views.map(({ mailbox }) => mailbox));
        pageToken = page.nextPageToken;
      } while (pageToken !== '');
      expect([pages.flat(), pages.map(({ length }) => length)]).toEqual([names, lengths]);
    }
  });

  test('each namespace has its own cards, and a tenant can fill only its share', async () => {
    const { broker } = shared;
    const [acme, globex] = [inNamespace('acme'), inNamespace('globex')];
    const card = { description: 'x'.repeat(32_000) };
    for (let index = 0; index < 32; index++)
      await broker.call(putCard, { mailbox: `type:t${index}`, card }, acme);
    await expect(broker.call(putCard, { mailbox: 'type:t32', card }, acme)).rejects.toMatchObject({
      code: status.RESOURCE_EXHAUSTED,
      details: expect.stringContaining('a namespace may have at most 1 MiB'),
    });
    await broker.call(putCard, { mailbox: 'type:t0', card: { description: 'y'.repeat(32_000) } }, acme);
    await broker.call(putCard, { mailbox: 'type:t0', card: CARD }, globex);
    await broker.call(Broker.method.publish, { tasks: [{ to: 'type:t0' }] }, globex);
    expect(await viewOf(broker, 'type:t0', globex)).toMatchObject({ card: CARD, queued: 1n });
    expect(await viewOf(broker, 'type:t0', acme)).toMatchObject({ queued: 0n });
    expect([await listed(broker, 'type:t', globex), await listed(broker, 'type:t')]).toEqual([
      ['type:t0'],
      [],
    ]);
  });
});

test('a caller lists only the cards of mailboxes that it may use, and a publisher changes none', async () => {
  const { dir } = await start();
  const [tokensFile, policyFile] = [join(dir, 'tokens'), join(dir, 'policy.yaml')];
  writeFileSync(tokensFile, 'the-token-of-a-user user\nthe-token-of-a-worker worker\n');
  writeFileSync(
    policyFile,
    `rules: [{ who: ['token:user'], publish: ['type:open'] }, { who: ['token:worker'], work: ['type:*'] }]`,
  );
  const broker = await start({ auth: { tokensFile, policyFile } });
  const [user, worker] = ['user', 'worker'].map((who) => ({ authorization: `Bearer the-token-of-a-${who}` }));
  for (const mailbox of ['type:open', 'type:secret'])
    await broker.call(putCard, { mailbox, card: CARD }, worker);
  expect(await listed(broker, '', worker)).toEqual(['type:open', 'type:secret']);
  expect(await broker.call(listCards, { pageSize: 1 }, user)).toMatchObject({
    views: [{ mailbox: 'type:open' }],
    nextPageToken: '',
  });
  const refused = await Promise.allSettled([
    broker.call(getCard, { mailbox: 'type:secret' }, user),
    broker.call(getCard, { mailbox: 'type:unknown' }, user),
    broker.call(putCard, { mailbox: 'type:open', card: CARD }, user),
    broker.call(deleteCard, { mailbox: 'type:open' }, user),
  ]);
  expect(refused).toMatchObject(Array(4).fill({ reason: { code: status.PERMISSION_DENIED } }));
});

test('a tenant that puts many cards at once gets no more than its share', async () => {
  const broker = await start({ data: { log: 'file' } });
  const card = { description: 'x'.repeat(32_000) };
  await Promise.allSettled(
    Array.from({ length: 48 }, (_, index) =>
      broker.call(putCard, { mailbox: `type:t${index}`, card }, inNamespace('acme')),
    ),
  );
  const { views, nextPageToken } = await broker.call(listCards, {}, inNamespace('acme'));
  expect([views.length, nextPageToken]).toEqual([32, '']);
});

test('cards survive a restart, and a damaged file stops only the registry and is not overwritten', async () => {
  const broker = await start({ data: { log: 'file' } });
  await broker.call(putCard, { mailbox: 'planner', card: CARD });
  await broker.restart();
  expect(await viewOf(broker, 'planner')).toMatchObject({ card: CARD });
  const file = join(broker.dir, 'cards.json');
  const whole = readFileSync(file, 'utf8');
  writeFileSync(file, whole.slice(0, 50));
  await broker.restart();
  await expect(broker.call(putCard, { mailbox: 'other', card: CARD })).rejects.toThrow('cards.json');
  expect((await broker.call(Broker.method.publish, { tasks: [{ to: 'planner' }] })).ack?.refused).toEqual([]);
  expect(readFileSync(file, 'utf8')).toBe(whole.slice(0, 50));
  writeFileSync(file, whole);
  expect(await listed(broker)).toEqual(['planner']);
});

describe('the registry of a cluster', () => {
  const cluster = clusters();
  const fixtures = new NatsFixtures();
  let server: NatsServer;
  beforeAll(async () => {
    server = await NatsServer.start();
  });
  afterAll(() => server.remove());

  test('all brokers agree on concurrently written cards, and count the tasks of all partitions', async () => {
    const running = await cluster.start(server, 3, { shards: 6 });
    const [a, b, c] = running.brokers as [TestBroker, TestBroker, TestBroker];
    const mailbox = 'type:ocr';
    await Promise.all(
      [a, b, c].map((broker, index) => broker.call(putCard, { mailbox, card: { description: `${index}` } })),
    );
    const { card } = await viewOf(a, mailbox);
    for (const broker of [a, b, c])
      await until(
        async () => (await broker.call(listCards, {})).views[0]?.card?.description === card!.description,
      );

    await a.call(Admin.method.setPlacement, {
      rules: [{ pool: 'default', match: { case: 'taskTypes', value: 'ocr' }, spread: 6 }],
    });
    await until(() =>
      running.brokers.every(({ broker }) => broker.shardMap.partitions(mailbox).length === 6),
    );
    const hub = await hubAt(b);
    await Promise.all(Array.from({ length: 60 }, () => hub.publish({ to: mailbox, delay: 60_000 })));
    await hub.work(mailbox, () => {});
    await until(async () => (await viewOf(c, mailbox)).queued === 60n);
    expect(await viewOf(c, mailbox)).toMatchObject({ workers: 1 });

    expect(await listed(await running.add())).toEqual([mailbox]);
    await c.call(deleteCard, { mailbox });
    await expect(viewOf(a, mailbox)).rejects.toMatchObject({ code: status.NOT_FOUND });
    await until(async () => (await listed(b)).length === 0);
  });

  test('a full stream refuses a new card with the cause, and lets a card be deleted', async () => {
    const broker = await start({
      shards: 1,
      data: { log: 'jetstream' },
      nats: { servers: server.url, streamPrefix: 'full' },
    });
    await broker.call(putCard, { mailbox: 'old', card: CARD });
    const { streams } = await (await fixtures.client(server.url)).jetstreamManager();
    await streams.update('full-cards', { max_bytes: (await streams.info('full-cards')).state.bytes + 1 });
    await expect(broker.call(putCard, { mailbox: 'new', card: CARD })).rejects.toMatchObject({
      code: status.RESOURCE_EXHAUSTED,
      details: expect.stringContaining('no room in the stream full-cards'),
    });
    expect(await broker.call(deleteCard, { mailbox: 'old' })).toMatchObject({ deleted: true });
  });

  test.each([
    ['cards', 't-cards'],
    ['cluster', 'KV_t-cluster'],
  ])('the tombstones in the bucket %s are purged while the connection lasts', async (bucket, stream) => {
    const hours = 2 * 3_600_000;
    let passed = 0;
    const clock = {
      ...systemClock,
      now: () => systemClock.now() + hours,
      elapsed: () => systemClock.elapsed() + passed,
    };
    const store = await fixtures.store(server.url, { bucket, clock });
    await new Promise<void>((resolve) => store.watch(() => {}, resolve));
    const revision = await promised<number>((done) =>
      store.put('key', '', 0, (error, written) =>
        error ? done(error, undefined) : done(undefined, written),
      ),
    );
    await succeeded((done) => store.remove('key', revision, done));
    const { streams } = await (await fixtures.client(server.url)).jetstreamManager();
    const stored = async () => (await streams.info(stream)).state.messages;
    expect(await stored()).toBe(1);
    passed = hours;
    await until(async () => (await stored()) === 0);
  });

  test.each([
    ['for any stream', natsPermissions('t'), /^$/, undefined],
    ['for each stream', natsPermissions('t', 1), /^$/, undefined],
    ['that omit the stream', natsPermissions('t', 1), /t-cards/, 'the registry needs the stream t-cards'],
    ['that omit reading', natsPermissions('t', 1), /GET.t-cards/, 'the registry needs the stream t-cards'],
  ])('with NATS permissions %s, tasks are accepted', async (_, { publish, subscribe }, missing, refusal) => {
    const permissions = natsPermissionsText({
      subscribe,
      publish: publish.filter((one) => !missing.test(one)),
    });
    const limited = await NatsServer.start({
      more: `no_auth_user: u, accounts { A { users: [{ user: u, password: p, permissions: ${permissions} }], jetstream {} } }`,
    });
    const broker = new TestBroker({
      shards: 1,
      data: { log: 'jetstream' },
      nats: { servers: limited.url, streamPrefix: 't' },
    });
    try {
      await broker.start();
      await (await hubAt(broker)).publish({ to: 'planner' });
      const outcome = await broker.call(putCard, { mailbox: 'planner', card: CARD }).then(
        () => viewOf(broker, 'planner'),
        (error: unknown) => error,
      );
      expect(outcome).toMatchObject(
        refusal === undefined
          ? { card: CARD, queued: 1n }
          : { code: status.FAILED_PRECONDITION, details: expect.stringContaining(refusal) },
      );
      const metrics = await fetch(`http://127.0.0.1:${broker.embedded.httpPort}/metrics`);
      expect(await metrics.text()).toContain('agenthub_nats_connected{connection="documents"} 1');
    } finally {
      await broker.remove();
      await limited.remove();
    }
  });
});
