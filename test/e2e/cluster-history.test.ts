/** The history on three NATS servers, and the indexer as a process. The short forms are in test/integration. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { create, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { qualified } from '../../src/core/namespace.ts';
import { SqliteHistory } from '../../src/history/sqlite/sqlite-history.ts';
import { promised, succeeded } from '../../src/std/done.ts';
import { silent as logger } from '../../src/std/logger.ts';
import { systemClock as clock } from '../../src/std/system.ts';
import { SearchTasksRequestSchema } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TaskRecordSchema } from '../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Sandbox } from '../release/sandbox.ts';
import { CURRENT, Version } from '../release/versions.ts';
import { filesWith, ofUser, scrubAll, sweepAll } from '../support/fixtures/history-erasure.ts';
import { batchOf, summary } from '../support/fixtures/summaries.ts';
import { openStores, TestIndexer } from '../support/brokers/cluster-history.ts';
import { until } from '../support/inbox.ts';
import { eventually, NatsFixtures } from '../support/nats/fixtures.ts';
import { CliProcess, ServeProcess } from '../support/brokers/serve.ts';

const MIB = 2 ** 20;
const MARKER = 'qzjxkvw';
const fixtures = new NatsFixtures();

test('on three small servers, the history takes at most an eighth of each, and survives the loss of its leader', async () => {
  const servers = await fixtures.cluster({ maxStore: 200 * MIB });
  const urls = servers.map(({ url }) => url);
  // Opened at once, while the servers still elect their leader.
  const all = await Promise.all(urls.map(() => openStores({ nats: { servers: urls.join(), replicas: 3 } })));
  fixtures.defer(() => Promise.all(all.map((stores) => stores.close())));
  const record = randomBytes(3 * MIB);
  for (const [index, { records }] of all.entries())
    await eventually(() =>
      succeeded((done) => records!.put('m', `${index}`, record.subarray(index * MIB), done)),
    );
  const { streams } = await (await fixtures.client(urls)).jetstreamManager();
  const infos = await Promise.all(['records', 'summaries'].map((name) => streams.info(`agenthub-${name}`)));
  for (const { config } of infos) expect(config).toMatchObject({ num_replicas: 3, max_bytes: 8 * MIB });

  await servers[Number(infos[0].cluster!.leader!.slice(1))].kill();
  const read = await eventually(() =>
    promised<Uint8Array | undefined>((done) => all[1].records!.get('m', '0', done)),
  );
  expect(record.equals(read!)).toBe(true);
}, 120_000);

test('a broker that starts while one of three servers is down keeps its history on', async () => {
  const servers = await fixtures.cluster();
  const urls = servers.slice(0, 2).map(({ url }) => url);
  const jsm = await (await fixtures.client(urls)).jetstreamManager({ checkAPI: false });
  await eventually(() => jsm.streams.add({ name: 'all-are-up', num_replicas: 3 }));
  await servers[2].stop();
  await eventually(() => jsm.streams.add({ name: 'two-are-up' }));
  const stores = await openStores({ nats: { servers: urls.join(), replicas: 3 } });
  fixtures.defer(() => stores.close());
  expect(stores.records).toBeDefined();
  await servers[2].start();
  await eventually(() => succeeded((done) => stores.records!.put('m', 'a', Buffer.from('x'), done)));
}, 120_000);

test('`agenthub indexer` gives `serve --workers` its search, and finds each task once after kill -9', async () => {
  const server = await fixtures.server();
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-indexer-'));
  fixtures.defer(() => rmSync(dir, { recursive: true }));
  const nats = ['--nats-servers', server.url];
  const serve = await ServeProcess.start(dir, [...nats, '--data-log', 'jetstream', '--workers', '2']);
  fixtures.defer(() => serve.end('SIGTERM'));
  const startIndexer = async () => {
    const indexer = new CliProcess(['indexer', ...nats, '--data-dir', dir, '--http-port', '0']);
    fixtures.defer(() => indexer.end('SIGKILL'));
    await indexer.waitForOutput('The indexer of the cluster agenthub is running.');
    return indexer;
  };
  await using hub = await connect({ address: serve.grpc, agent: 'agent' });
  await hub.work('type:echo', (task) => task.text());
  const ids = Array.from({ length: 300 }, (_, index) => `task-${index}`);
  const first = await startIndexer();
  for (const id of ids) {
    await hub.request({ id, capability: 'echo', payload: id });
    if (id === 'task-150') await first.end('SIGKILL');
  }
  const second = await startIndexer();
  const found = () => Array.fromAsync(hub.search({ mailbox: 'type:echo' }), ({ result }) => result.taskId);
  await until(async () => (await found()).length >= ids.length);
  expect((await found()).sort()).toEqual(ids.sort());
  expect(await second.end('SIGTERM')).toMatchObject({ code: 0 });
}, 120_000);

test.each([
  ['three servers, one of which is killed', () => fixtures.cluster()],
  ['one server', async () => [await fixtures.server()]],
])(
  'on %s, two erasures under a flood of records remove their tasks and keep all others',
  async (_, start) => {
    const servers = await start();
    const nats = { servers: servers.map(({ url }) => url).join(), replicas: servers.length };
    const settings = { nats, history: { maxBytes: '8MiB' } };
    const { records, index, eraser, close } = await openStores(settings);
    const indexer = new TestIndexer(settings);
    fixtures.defer(() => indexer.remove().then(close));
    await indexer.start();
    const put = (record: ReturnType<typeof summary>) =>
      eventually(() =>
        succeeded((done) =>
          records!.put(record.task!.to, record.task!.id, toBinary(TaskRecordSchema, record), done),
        ),
      );
    const kept = Array.from({ length: 30 }, (_, number) => `eve-${number}`);
    for (const number of kept.keys()) {
      const tasks = ['ada', 'bob', 'eve'].map((user) =>
        summary({ id: `${user}-${number}`, headers: { user }, payload: user === 'eve' ? '' : MARKER }),
      );
      index!.add(batchOf(tasks), tasks.length);
      await Promise.all(tasks.map(put));
      await eventually(() => eraser.flush());
    }
    // The flood makes the broker store the records of the quiet namespace again and again.
    let flooded = 0;
    const flood = async (isDone: () => boolean) => {
      while (!isDone())
        await put(
          summary({ mailbox: qualified('loud', 'ocr'), id: `${flooded++}`, payload: 'x'.repeat(50_000) }),
        );
    };
    await flood(() => flooded > 100);
    let isErased = false;
    const flooding = flood(() => isErased);
    let pages = 0;
    const interrupted = {
      sweep: async (...page: Parameters<typeof eraser.sweep>) => {
        if (++pages === 14) await servers[1]?.kill();
        return await eventually(() => eraser.sweep(...page));
      },
    };
    const erasing = Promise.all(['ada', 'bob'].map((user) => sweepAll(interrupted, ofUser(user))));
    expect(await erasing.finally(() => (isErased = true))).toEqual([30, 30]);
    await flooding;
    await scrubAll(eraser);

    const stored = (await records!.scan(undefined, Infinity)).records;
    expect(stored.filter((record) => Buffer.from(record).includes(MARKER))).toEqual([]);
    for (const id of kept) expect(await promised((done) => records!.get('type:ocr', id, done))).toBeDefined();
    for (const isRebuilt of [false, true]) {
      if (isRebuilt) await indexer.remove().then(() => indexer.start());
      const search = () => eventually(() => index!.search('', create(SearchTasksRequestSchema)));
      await until(async () => (await search()).gaps.length === 0);
      expect((await search()).records.map(({ task }) => task!.id).sort()).toEqual(kept.toSorted());
      expect(filesWith(MARKER, indexer.dir)).toEqual([]);
    }
  },
  120_000,
);

test('a history of release 0.2.0 is scrubbed, also of what that release has evicted, and can be rolled back', async () => {
  await using sandbox = new Sandbox();
  const { cli } = new Version('release 0.2.0', CURRENT.path('.tools/releases/0.2.0'));
  const flags = ['--data-dir', sandbox.dir, '--history-max-bytes', '1MiB', '--sync', 'none'];
  const old = await sandbox.serve(cli, ...flags);
  const end = async (id: string, body: string) => {
    const tasks = `http://${old.http}/v1/mailboxes/clerk/tasks`;
    await fetch(tasks, { method: 'POST', body, headers: { 'idempotency-key': id } });
    await fetch(`${tasks}/${id}/cancel`, { method: 'POST' });
  };
  const search = async (http: string, text: string) => {
    const page = (await (await fetch(`http://${http}/v1/tasks?text=${text}`)).json()) as {
      tasks: { id: string }[];
    };
    return page.tasks.map(({ id }) => id);
  };
  for (let id = 0; id < 20; id++) await end(`early-${id}`, MARKER.repeat(2000));
  for (let id = 0; id < 45; id++) await end(`${id}`, 'x'.repeat(16_000));
  await end('erased', MARKER.repeat(1000));
  await end('kept', 'visible');
  await old.stop('SIGTERM');

  const options = { dir: sandbox.dir, maxAgeMs: 3_600_000, maxBytes: MIB, flushRecords: true, clock, logger };
  const history = await SqliteHistory.open(options);
  expect(await sweepAll(history, { kind: 'task', mailbox: 'clerk', id: 'erased' })).toBe(1);
  await scrubAll(history);
  await history.close();
  expect(filesWith(MARKER, sandbox.dir).filter((path) => path.startsWith('history'))).toEqual([]);
  const rolledBack = await sandbox.serve(cli, ...flags);
  expect([await search(rolledBack.http, 'visible'), await search(rolledBack.http, MARKER)]).toEqual([
    ['kept'],
    [],
  ]);
}, 120_000);
