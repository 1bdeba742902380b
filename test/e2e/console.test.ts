/** The web console in Chromium, at a cluster of three brokers with an indexer. The short form is in test/console. */
import { describeScreens } from '../console/screens.ts';
import { consoleFixture, fixedHttpPorts } from '../console/support/fixture.ts';
import { TestIndexer } from '../support/brokers/cluster-history.ts';
import { TestCluster } from '../support/brokers/cluster.ts';
import { until } from '../support/inbox.ts';
import { NatsServer } from '../support/nats/server.ts';

const fixture = consoleFixture(async (settings) => {
  const server = await NatsServer.start();
  const nats = { servers: server.url };
  const cluster = new TestCluster(server, { ...settings, nats });
  const add = async () => cluster.add({}, await fixedHttpPorts());
  const [near, far] = [await add(), await add(), await add()];
  const indexer = new TestIndexer({ nats });
  await indexer.start();
  await until(() => cluster.served.join() === '2,2,2');
  return {
    brokers: cluster.brokers,
    near,
    far,
    async remove() {
      await cluster.remove();
      await indexer.remove();
      await server.remove();
    },
  };
});

describeScreens(fixture, [
  ['light', 1280],
  ['light', 390],
  ['dark', 1280],
  ['dark', 390],
]);
