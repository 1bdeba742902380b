import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { eventually, NatsFixtures } from '../../support/nats/fixtures.ts';
import { streamsOf } from '../../support/nats/streams.ts';

const fixtures = new NatsFixtures();

/** Three servers, on which brokers can be started. */
async function natsCluster() {
  const urls = (await fixtures.cluster()).map(({ url }) => url);
  const jsm = await (await fixtures.client(urls)).jetstreamManager({ checkAPI: false, timeout: 1000 });
  await eventually(() => jsm.getAccountInfo());
  return {
    replicaCounts: async () =>
      new Set((await eventually(() => streamsOf(jsm))).map(({ config }) => config.num_replicas)),
    async start(settings: object = {}) {
      const nats = { servers: urls.join(), ...settings };
      const broker = new TestBroker({ shards: 2, data: { log: 'jetstream' }, nats });
      fixtures.defer(() => broker.remove());
      await broker.start();
      return { broker, address: `127.0.0.1:${broker.embedded.grpcPort}` };
    },
  };
}

test('serve refuses NATS without nats.sync, and names the cure', async () => {
  const { url } = await fixtures.server();
  const flags = ['--data-log', 'jetstream', '--nats-servers', url, '--port', '0', '--http-port', '0'];
  const { code, stderr } = await new TestTerminal().run('serve', ...flags);
  expect(code).toBe(2);
  expect(stderr).toMatch(/sync_interval: always.*--nats-sync always/s);
});

test('on clustered NATS, all new streams have three replicas', async () => {
  const cluster = await natsCluster();
  await cluster.start();
  expect(await cluster.replicaCounts()).toEqual(new Set([3]));
}, 120_000);

test('streams with one replica are refused until nats.replicas is set, and then keep three', async () => {
  const cluster = await natsCluster();
  const first = await cluster.start({ replicas: 1 });
  {
    await using hub = await connect({ address: first.address });
    await hub.publish({ to: 'billing', payload: 'kept' });
  }
  await first.broker.stop();

  await expect(cluster.start()).rejects.toThrow(/on only 1 of its servers.*set nats.replicas to 3/);
  await (await cluster.start({ replicas: 1 })).broker.stop();
  expect(await cluster.replicaCounts()).toEqual(new Set([1]));

  await (await cluster.start({ replicas: 3 })).broker.stop();
  const { address } = await cluster.start();
  expect(await cluster.replicaCounts()).toEqual(new Set([3]));
  await using hub = await connect({ address });
  const delivered = Promise.withResolvers<string>();
  await hub.work('billing', (task) => delivered.resolve(task.text()));
  expect(await delivered.promise).toBe('kept');
}, 180_000);
