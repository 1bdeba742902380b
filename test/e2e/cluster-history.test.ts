/** The history on three NATS servers, and the indexer as a process. The short forms are in test/integration. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { promised, succeeded } from '../../src/std/done.ts';
import { openStores } from '../support/brokers/cluster-history.ts';
import { until } from '../support/inbox.ts';
import { eventually, NatsFixtures } from '../support/nats/fixtures.ts';
import { CliProcess, ServeProcess } from '../support/brokers/serve.ts';

const MIB = 2 ** 20;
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
