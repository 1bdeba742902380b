import { shardOf } from '../../src/core/mailbox-name.ts';
import type { Settings } from '../support/brokers/broker.ts';
import { TestBroker } from '../support/brokers/broker.ts';
import { TestCluster } from '../support/brokers/cluster.ts';
import { until } from '../support/inbox.ts';
import { NatsServer } from '../support/nats/server.ts';

/** A broker, or several that form a cluster. */
export interface Deployment {
  readonly brokers: readonly TestBroker[];
  /** The broker that requesters connect to. */
  readonly near: TestBroker;
  /** The broker that workers connect to. */
  readonly far: TestBroker;
  /** A new agent name. If there is a third broker, that broker owns its mailbox. */
  name(what: string): string;
  remove(): Promise<void>;
}

/** Starts a broker without NATS. */
export async function oneBroker(settings: Settings): Promise<Deployment> {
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

/** Starts a cluster of one broker. */
export async function oneBrokerOnNats(settings: Settings): Promise<Deployment> {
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

/** Starts a cluster of three brokers, whose settings must have 6 shards. The last one owns the mailboxes of `name`. */
export async function threeBrokers(settings: Settings): Promise<Deployment> {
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
