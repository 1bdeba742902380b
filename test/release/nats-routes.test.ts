/** An upgrade of the operator closes the route port of real NATS servers. test/kube/nats-routes.test.ts uses real pods. */
import { expect, test } from '@jest/globals';
import { plan } from '../../operator/plan/plan.ts';
import { connect } from '../../src/client/index.ts';
import { until } from '../support/inbox.ts';
import { steadyLoad } from '../support/load/steady-load.ts';
import { LocalCluster, SERVERS } from '../support/operator/local-cluster.ts';
import { OPEN_ROUTES_RELEASE } from './versions.ts';

test(`the servers of ${OPEN_ROUTES_RELEASE.name} get a password under load, and a foreign server loses its routes`, async () => {
  await using hub = new LocalCluster({
    shards: 4,
    pools: [{ name: 'default', maxReplicas: 2 }],
    durability: { sync: 'interval' },
  });
  hub.planner = (await import(OPEN_ROUTES_RELEASE.path('operator/plan/plan.ts'))).plan;
  hub.reconcile();
  await hub.start(...SERVERS);
  await hub.start('hub-default-0');
  const foreign = await hub.foreignServer();
  await using _removal = { [Symbol.asyncDispose]: () => foreign.remove() };
  const joined = async (): Promise<boolean[]> =>
    Promise.all(SERVERS.map(async (name) => (await hub.peersOf(name)).includes('foreign')));
  await until(async () => (await joined()).every(Boolean));

  const address = `127.0.0.1:${hub.pods.get('hub-default-0')!.ports['grpc']}`;
  await using client = await connect({ address, token: hub.secrets.get('hub-agent-token')!['token']! });
  const load = await steadyLoad(client, client);
  await until(() => load.done > 0);
  hub.planner = plan;
  expect(await hub.rollServers()).toEqual(SERVERS.toReversed());
  const before = load.done;
  await until(() => load.done > before + 100);
  await load.stop();

  expect(await joined()).toEqual([false, false, false]);
  expect(foreign.log).toContain('Authorization Violation');
}, 240_000);
