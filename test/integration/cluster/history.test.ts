import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import type { Hub } from '../../../src/client/index.ts';
import { writeBlob } from '../../support/clients/blob-calls.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { TestIndexer } from '../../support/brokers/cluster-history.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const { start } = clusters();
const fixtures = new NatsFixtures();

const hubOf = ({ embedded }: TestBroker, agent: string): Promise<Hub> =>
  connect({ address: `127.0.0.1:${embedded.grpcPort}`, agent });

test('a cluster with a full history and no indexer completes all tasks, and a later indexer finds the newest', async () => {
  const server = await fixtures.server();
  const settings = { nats: { servers: server.url, streamPrefix: 'full' }, history: { maxBytes: '1MiB' } };
  const cluster = await start(server, 2, settings);
  await using worker = await hubOf(cluster.brokers[0], 'worker');
  await using requester = await hubOf(cluster.brokers[1], 'requester');
  await worker.work('type:echo', (task) => task.text());
  const payload = 'x'.repeat(16_000);
  for (let index = 0; index < 100; index++) {
    const result = await requester.request({
      id: `t${index}`,
      capability: 'echo',
      payload,
      retain: index % 2 === 0,
    });
    expect(result.text()).toBe(payload);
  }
  const search = (idPrefix: string) =>
    Array.fromAsync(requester.search({ idPrefix }), ({ result }) => result.taskId);
  await expect(search('t99')).rejects.toThrow('no indexer is running');

  const indexer = new TestIndexer(settings);
  fixtures.defer(() => indexer.remove());
  await indexer.start();
  await until(async () => (await search('t99')).length > 0);
  expect([await search('t99'), await search('t0')]).toEqual([['t99'], []]);
});

test('if NATS forbids the streams of the history, a broker starts only with the history off', async () => {
  const permissions =
    '{ publish: { deny: ["$JS.API.STREAM.*.old-records", "$JS.API.STREAM.*.old-summaries"] } }';
  const server = await fixtures.server({
    more: `no_auth_user: u, accounts { A { users: [{ user: u, password: p, permissions: ${permissions} }], jetstream: enabled } }`,
  });
  const nats = { servers: server.url, streamPrefix: 'old' };
  await expect(start(server, 1, { nats })).rejects.toThrow(
    /grant the NATS user .* set history\.enabled to false/,
  );
  const cluster = await start(server, 1, { nats, history: { enabled: false } });
  await using hub = await hubOf(cluster.brokers[0], 'agent');
  await hub.work('type:echo', (task) => task.text());
  expect((await hub.request({ capability: 'echo', payload: 'hello' })).text()).toBe('hello');
  await expect(Array.fromAsync(hub.search())).rejects.toThrow(/history/);
});

test('in an account that requires size limits, the history leaves the storage of the blobs to them', async () => {
  // The shards take 128 MiB, the cluster's bucket 16 MiB, and the blobs 144 MiB.
  const limits = 'max_file: 298MiB, max_bytes_required: true';
  const server = await fixtures.server({
    more: `no_auth_user: u, accounts { A { users: [{ user: u, password: p }], jetstream { ${limits} } } }`,
  });
  const nats = { servers: server.url, streamPrefix: 'tight', maxBytesPerShard: '16MiB' };
  const { broker } = (await start(server, 1, { shards: 8, nats })).brokers[0];
  await writeBlob(broker.log, { group: 'uploads', name: 'a' }, Buffer.from('stored'));
  expect(broker.history.records).toBeDefined();
});
