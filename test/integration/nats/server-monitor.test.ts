import { expect, test } from '@jest/globals';
import { connectNats, serverOf } from '../../../src/nats/connection.ts';
import { ServerMonitor } from '../../../src/nats/server-monitor.ts';
import { systemClock } from '../../../src/std/system.ts';
import { until } from '../../support/inbox.ts';
import { eventually, NatsFixtures, recordingLogger } from '../../support/nats/fixtures.ts';
import type { NatsServer } from '../../support/nats/server.ts';
import { freePort } from '../../support/network/ports.ts';
import { Network } from '../../support/partitions/network.ts';
import type { Node, Path } from '../../support/partitions/nodes.ts';
import { bothWays } from '../../support/partitions/nodes.ts';

const STREAM = 'probed';
const fixtures = new NatsFixtures();

/** Creates a stream with three replicas, and a monitor that probes it. */
async function monitorOf(servers: readonly NatsServer[], tags: string[] = []) {
  const urls = servers.map(({ url }) => url);
  const client = await fixtures.client(urls);
  const { streams } = await client.jetstreamManager({ checkAPI: false, timeout: 1000 });
  await eventually(() => streams.add({ name: STREAM, num_replicas: 3, placement: { cluster: '', tags } }));
  const { logger, lines } = recordingLogger();
  const access = { servers: urls, prefix: 't', logger };
  const monitor = new ServerMonitor({ ...access, stream: STREAM, clock: systemClock });
  fixtures.defer(() => monitor.stop());
  const connectTo = (server: string) =>
    eventually(async () => {
      const nats = await connectNats({ ...access, monitor }, 'test', 'writing');
      fixtures.defer(() => nats.close());
      if (serverOf(nats) === server) return nats;
      await nats.close();
      throw new Error(`the connection has not reached ${server}`);
    });
  return { client, streams, monitor, lines, connectTo };
}

/** Five servers whose routes pass through the network. The first three have the tag `near`. */
async function fiveServers(network: Network): Promise<NatsServer[]> {
  const names = ['n0', 'n1', 'n2', 'n3', 'n4'] as Node[];
  const peersOf = (name: Node) => names.filter((peer) => peer !== name);
  const ports: number[] = [];
  for (const name of names) {
    ports.push(await freePort());
    for (const peer of peersOf(name)) await network.add([peer, name], ports.at(-1)!);
  }
  // Servers also dial the routes that their peers advertise, which would bypass the proxies.
  const closed = await freePort();
  const settings = names.map(
    (name, index) => `server_name: ${name}, server_tags: [${index < 3 ? 'near' : 'far'}]
      cluster {
        name: test, listen: "127.0.0.1:${ports[index]}", advertise: "127.0.0.1:${closed}", no_advertise: true
        routes: [${peersOf(name)
          .map((peer) => `"nats://${network.link(name, peer).address}"`)
          .join()}]
      }`,
  );
  return await Promise.all(settings.map((more) => fixtures.server({ more })));
}

test('a leader that has crashed is disconnected, and never lagging', async () => {
  const servers = await fixtures.cluster();
  const { client, streams, monitor, lines, connectTo } = await monitorOf(servers);
  const stream = client.jetstream();
  await Promise.all(Array.from({ length: 10 }, () => eventually(() => stream.publish(STREAM))));
  for (let record = 0; record < 250; record++) await eventually(() => stream.publish(STREAM));
  const leader = (await streams.info(STREAM)).cluster!.leader!;
  await connectTo(leader === 'n0' ? 'n1' : 'n0');

  await servers[Number(leader.slice(1))]!.kill();
  const problems = () => monitor.problems.list().filter(({ server }) => server === leader);
  await until(() => problems().length > 0);
  expect(problems()).toEqual([{ server: leader, problem: 'disconnected' }]);
  expect(lines.filter((line) => line.includes('lagging'))).toEqual([]);
}, 120_000);

test('with five servers and three replicas, connections leave two slow servers, and the leader stays', async () => {
  const network = new Network();
  fixtures.defer(() => network.close());
  const { lines, connectTo } = await monitorOf(await fiveServers(network), ['near']);
  const far = ['n3', 'n4'];
  const connections = [await connectTo('n3'), await connectTo('n4')];

  const paths = far.flatMap((slow) => ['n0', 'n1', 'n2'].map((fast) => [slow, fast] as unknown as Path));
  network.inject({ kind: 'delay', paths: bothWays(paths), delayMs: 700 });
  const stepDowns = () => lines.filter((line) => line.includes('to step down'));
  const hasLeft = () => connections.every(({ info }) => info && !far.includes(info.server_name));
  await until(() => hasLeft() || stepDowns().length > 0);
  expect(stepDowns()).toEqual([]);
}, 120_000);
