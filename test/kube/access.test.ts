/** What an upgrade closes in a running cluster. test/release/nats-routes.test.ts is the short form. */
import { createConnection } from 'node:net';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { ROTATE_NATS, ROUTE_KEY } from '../../operator/plan/context.ts';
import { OPEN_ROUTES_RELEASE as release } from '../release/versions.ts';
import { until } from '../support/inbox.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { HUB, install, KubeHub, OPERATOR } from '../support/kube/hub.ts';
import { AGENTHUB_IMAGE } from '../support/kube/images.ts';
import { releaseImage } from '../support/kube/optional-images.ts';

const SERVERS = ['pod/hub-nats-0', 'pod/hub-nats-1', 'pod/hub-nats-2'];
const REPLICATED = HUB.replace('replicas: 1', 'replicas: 3').replace('servers: 1', 'servers: 3');
const ROLLS_MS = 1_200_000;

let cluster: KubeCluster;
let hub: KubeHub;

beforeAll(async () => {
  cluster = await KubeCluster.up({ nodes: 3 });
  await cluster.loadImage(await releaseImage(release.version, release.path()));
  const set = `,image.repository=localhost/agenthub,image.tag=${release.version}`;
  await install(cluster, { chart: release.path('charts/agenthub'), set });
  hub = new KubeHub(cluster);
  await hub.prepare();
  await hub.apply(`${REPLICATED}  auth: { serviceAccounts: {} }\n`);
  await hub.settled(3);
  await hub.open();
});

afterAll(() => cluster?.down());

const brokers = (): Promise<string> =>
  hub.kubectl(
    ...['get', 'pods', '--selector=app.kubernetes.io/component=broker'],
    '--output=jsonpath={.items[*].metadata.uid} {.items[*].status.containerStatuses[*].restartCount}',
  );

const routeKeyOf = (server: string): Promise<string> =>
  hub.field(server, `.metadata.annotations.${ROUTE_KEY.replaceAll('.', '\\.')}`).catch(() => '');

/** Whether each server accepts a route with this password. */
function admissions(pass?: string): Promise<boolean[]> {
  const hello = { name: 'foreign', cluster: 'hub', user: pass && 'route', pass };
  return Promise.all(
    SERVERS.map(async (server) => {
      const port = await cluster.reach(await hub.field(server, '.status.podIP'), 6222);
      const socket = createConnection(port, '127.0.0.1');
      socket.write(`CONNECT ${JSON.stringify(hello)}\r\nPING\r\n`);
      let answer = '';
      for await (const chunk of socket) {
        answer += chunk;
        if (/PONG|Authorization Violation/.test(answer)) return answer.includes('PONG');
      }
      throw new Error(`${server} has answered only: ${answer}`);
    }),
  );
}

test(
  `an upgrade of the operator gives the routes of ${release.name} a password under load, without a failed request`,
  async () => {
    expect(await admissions()).toEqual([true, true, true]);
    const before = await brokers();
    await hub.withoutFailedCalls(async () => {
      await install(cluster, { verb: 'upgrade' });
      await until(async () => (await routeKeyOf('pod/hub-nats-2')) !== '');
      await cluster.kubectl('--namespace', OPERATOR, 'delete', 'pods', '--all');
      await until(async () => (await routeKeyOf('pod/hub-nats-0')) !== '');
      await hub.settled(3);
    });
    expect(await admissions()).toEqual([false, false, false]);
    expect(await brokers()).toBe(before);
  },
  ROLLS_MS,
);

test(
  'a rotation revokes that password under load, although its Secret was deleted',
  async () => {
    const before = await brokers();
    const key = await routeKeyOf('pod/hub-nats-0');
    const password = await hub.secret('hub-nats-routes', key);
    expect(await admissions(password)).toEqual([true, true, true]);
    await hub.withoutFailedCalls(async () => {
      await hub.kubectl('delete', 'secret', 'hub-nats-routes');
      await hub.kubectl('annotate', 'bc/hub', `${ROTATE_NATS}=1`);
      await until(async () => ![key, ''].includes(await routeKeyOf('pod/hub-nats-0')));
      await until(async () => (await hub.field('bc/hub', '.status.phase')) === 'Ready');
    });
    expect(await admissions(password)).toEqual([false, false, false]);
    expect(await brokers()).toBe(before);
  },
  ROLLS_MS,
);

test("with the new image, only the service accounts of the cluster's namespace are admitted", async () => {
  const url = `http://127.0.0.1:${await cluster.forward('hub', 8080, 'agents')}/v1/mailboxes/absent/tasks`;
  const statusOf = async (namespace: string): Promise<number> => {
    const token = await cluster.kubectl(
      '--namespace',
      namespace,
      'create',
      'token',
      'default',
      '--audience=agenthub',
    );
    const headers = { authorization: `Bearer ${token.trim()}` };
    return (await fetch(url, { method: 'POST', body: 'x', headers })).status;
  };
  expect([await statusOf('agents'), await statusOf('default')]).toEqual([202, 202]);
  await hub.underLoad(() => hub.roll({ image: AGENTHUB_IMAGE }));
  expect([await statusOf('agents'), await statusOf('default')]).toEqual([202, 403]);
});
