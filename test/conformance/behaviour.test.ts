import { shardOf } from '../../src/core/mailbox-name.ts';
import { TestBroker } from '../support/broker.ts';
import { TestCluster } from '../support/cluster.ts';
import { until } from '../support/inbox.ts';
import { NatsServer } from '../support/nats-server.ts';
import type { Deployment } from './behaviour.ts';
import { describeBehaviour, SETTINGS } from './behaviour.ts';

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

describeBehaviour('one broker', async () => {
  const broker = new TestBroker(SETTINGS);
  await broker.start();
  return {
    brokers: [broker],
    near: broker,
    far: broker,
    name: naming(() => true),
    remove: () => broker.remove(),
  };
});

describeBehaviour('one broker on NATS', async () => {
  const server = await NatsServer.start();
  const cluster = new TestCluster(server, SETTINGS);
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
});

describeBehaviour('three brokers', async () => {
  const server = await NatsServer.start();
  const cluster = new TestCluster(server, SETTINGS);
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
});
