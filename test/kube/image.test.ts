import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { composedBroker, manifestsOf } from '../support/kube/compose.ts';
import { dockerfileImage } from '../support/kube/dockerfile-image.ts';
import { HUB, install, KubeHub, OPERATOR, WAIT_TIMEOUT } from '../support/kube/hub.ts';

const BUILD_TIMEOUT_MS = 1_800_000;

let cluster: KubeCluster;

beforeAll(async () => {
  const image = await dockerfileImage();
  cluster = await KubeCluster.up();
  await cluster.loadImage(image);
}, BUILD_TIMEOUT_MS);

afterAll(() => cluster?.down());

describe("the Dockerfile's image, with the Compose file of the install page", () => {
  const token = randomBytes(32).toString('hex');
  let address: string;
  let url: string;

  async function start(): Promise<void> {
    const variables = { AGENTHUB_CLIENT_TOKEN: token, ADMIN_TOKEN: `admin-${token}` };
    await cluster.apply(manifestsOf('broker', composedBroker(variables)));
    await cluster.kubectl('wait', '--for=condition=Ready', WAIT_TIMEOUT, 'pod/broker');
  }

  const inContainer = (...command: string[]) => cluster.kubectl('exec', 'broker', '--', ...command);

  beforeAll(async () => {
    await start();
    address = `127.0.0.1:${await cluster.forward('broker', 50051)}`;
    url = `http://127.0.0.1:${await cluster.forward('broker', 8080)}`;
  });

  test('does not start without a token', () => {
    expect(() => composedBroker({})).toThrow('set it in .env');
  });

  test('refuses calls without the token', async () => {
    const attempt = connect({ address, agent: 'stranger' }).then((client) => client.close());
    await expect(attempt).rejects.toMatchObject({ code: 'unauthenticated' });
    expect((await fetch(`${url}/v1/mailboxes`)).status).toBe(401);
  });

  test('does not run as root', async () => {
    expect(await inContainer('node', '--print', 'process.getuid()')).toBe('65532\n');
  });

  test('serves the console', async () => {
    const page = await fetch(url, { headers: { accept: 'text/html' } });
    const [, path] = /<script[^>]* src="([^"]+)"/.exec(await page.text())!;
    const script = await fetch(new URL(path!, page.url));
    expect(script.headers.get('content-type')).toContain('javascript');
  });

  test('keeps a task when the container is replaced, and shows it to commands in the container', async () => {
    {
      await using requester = await connect({ address, token });
      await requester.publish({ to: 'absent', payload: 'kept' });
    }

    await cluster.kubectl('delete', 'pod/broker');
    await start();

    expect(await inContainer('agenthub', 'mailboxes')).toContain('absent');
    const received = Promise.withResolvers<string>();
    await using worker = await connect({ address, token, agent: 'absent' });
    await worker.work('absent', (task) => received.resolve(task.text()));
    expect(await received.promise).toBe('kept');
  });
});

test("the operator in the Dockerfile's image runs a cluster of brokers from that image", async () => {
  await install(cluster, { set: ',image.tag=local' });
  const hub = new KubeHub(cluster);
  await hub.prepare();
  await hub.apply(HUB);
  await hub.settled(3);
  await hub.open();

  const images = '--output=jsonpath={.items[*].spec.containers[0].image}';
  expect(await cluster.kubectl('get', 'pods', '--namespace', OPERATOR, images)).toBe(
    'agenthub:local agenthub:local',
  );
  expect(await hub.field('pod/hub-default-0', '.spec.containers[0].image')).toBe('agenthub:local');
  const { address, token } = hub;
  await using worker = await connect({ address, token, agent: 'worker' });
  await worker.work('type:echo', (task) => task.text());
  await using requester = await connect({ address, token, agent: 'requester' });
  expect((await requester.request({ capability: 'echo', payload: 'hello' })).text()).toBe('hello');
});
