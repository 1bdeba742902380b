import { shardOf } from '../../src/core/mailbox-name.ts';
import type { Settings } from '../support/broker.ts';
import { TestBroker } from '../support/broker.ts';
import { TestCluster } from '../support/cluster.ts';
import { until } from '../support/inbox.ts';
import { NatsServer } from '../support/nats-server.ts';
import type { Deployment } from './deployment.ts';
import { describeBehaviour, SETTINGS } from './behaviour.ts';
import { testLargestSizes } from './behaviour-sizes.ts';

describeBehaviour('one broker', () => oneBroker(SETTINGS));
describeBehaviour('one broker on NATS', () => oneBrokerOnNats(SETTINGS));
describeBehaviour('three brokers', () => threeBrokers(SETTINGS));

testLargestSizes('one broker', () => oneBroker({ data: { log: 'file' } }));
testLargestSizes('three brokers', () => threeBrokers({ shards: 6 }));

/** Generates numbered names, skipping those that `accepts` rejects. */
function naming(accepts: (name: string) => boolean): Deployment['name'] {
  let count = 0;
  return (what) => {
    for (;;) {
      const name = `${what}-${count++}`;
      if (accepts(name)) return name;
    }
  };
}

async function oneBroker(settings: Settings): Promise<Deployment> {
  const broker = new TestBroker(settings);
  await broker.start();
  return {
    brokers: [broker],
    near: broker,
    far: broker,
    name: naming(() => true),
    remove: () => broker.remove(),
  };
}

async function oneBrokerOnNats(settings: Settings): Promise<Deployment> {
  const server = await NatsServer.start();
  const cluster = new TestCluster(server, settings);
  const broker = await cluster.add();
  return {
    brokers: [broker],
    near: broker,
    far: broker,
    name: naming(() => true),
    remove: async () => {
      await cluster.remove();
      await server.remove();
    },
  };
}

async function threeBrokers(settings: Settings): Promise<Deployment> {
  const server = await NatsServer.start();
  const cluster = new TestCluster(server, settings);
  const [near, far, owner] = [await cluster.add(), await cluster.add(), await cluster.add()];
  await until(() => cluster.served.join() === '2,2,2');
  const shards = new Set(owner.broker.owners.map(({ shard }) => shard));
  return {
    brokers: cluster.brokers,
    near,
    far,
    // The shard of a capability depends on its whole mailbox id, so both forms must be in these shards.
    name: naming((name) => [name, `type:${name}`].every((id) => shards.has(shardOf(id, 6)))),
    remove: async () => {
      await cluster.remove();
      await server.remove();
    },
  };
}
