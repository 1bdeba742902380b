import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { LAST_RELEASE as release } from '../release/versions.ts';
import { HttpClient } from '../support/clients/http-api.ts';
import { until } from '../support/inbox.ts';
import { HUB, install, KubeHub } from '../support/kube/hub.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { AGENTHUB_IMAGE } from '../support/kube/images.ts';
import { releaseImage } from '../support/kube/optional-images.ts';

const BACKLOG = Array.from({ length: 100 }, (_, index) => `queued before the upgrade: ${index}`);

describe(`an upgrade from the chart and the image of ${release.name}`, () => {
  const { version } = release;
  let cluster: KubeCluster;
  let hub: KubeHub;

  const brokerImage = (): Promise<string> => hub.field('pod/hub-default-0', '.spec.containers[0].image');

  beforeAll(async () => {
    cluster = await KubeCluster.up({ nodes: 3 });
    await cluster.loadImage(await releaseImage(version, release.path()));
    const set = `,image.repository=localhost/agenthub,image.tag=${version}`;
    await install(cluster, { chart: release.path('charts/agenthub'), set });
    hub = new KubeHub(cluster);
    await hub.prepare();
    await hub.apply(HUB);
    await hub.settled(3);
    await hub.open();
    await using client = await connect({ address: hub.address, token: hub.token });
    await client.publishBatch(BACKLOG.map((payload) => ({ to: 'absent', payload })));
  });

  afterAll(() => cluster?.down());

  test('the new operator takes over under load, and replaces no pod', async () => {
    const before = await hub.pods();
    await hub.underLoad(async () => {
      await install(cluster, { verb: 'upgrade' });
      await hub.wait('service/hub', '--for=jsonpath={.spec.ports[?(@.name=="http")].port}=8080');
      await hub.settled(3);
    });
    expect(await hub.pods()).toEqual(before);
    expect(await brokerImage()).toBe(`localhost/agenthub:${version}`);
  });

  test('the brokers get the new image one at a time under load, and no task is lost or repeated', async () => {
    await hub.underLoad(() => hub.roll({ image: AGENTHUB_IMAGE }));
    expect(await brokerImage()).toBe(AGENTHUB_IMAGE);
  });

  test('the backlog from before the upgrade counts as demand, and is delivered in order', async () => {
    const { address, token } = hub;
    const http = new HttpClient(await cluster.forward('hub', 8080, 'agents'), {
      headers: { authorization: `Bearer ${token}` },
    });
    expect((await http.get('/v1/mailboxes/absent/demand')).json).toEqual({ demand: BACKLOG.length });
    const received: string[] = [];
    await using worker = await connect({ address, token, agent: 'absent' });
    await worker.work('absent', (task) => void received.push(task.text()), { concurrency: 1 });
    await until(() => received.length === BACKLOG.length);
    expect(received).toEqual(BACKLOG);
  });
});
