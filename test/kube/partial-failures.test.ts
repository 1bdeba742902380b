import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { until } from '../support/inbox.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { CRASH, install, KubeHub, SMALL } from '../support/kube/hub.ts';
import { dropPodTraffic, dropRoutes } from '../support/kube/packet-drops.ts';

/** The servers begin with a readiness probe that a cut-off server passes. */
const HUB = `
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata: { name: hub }
spec:
  replicas: 3
  autoscaling: { mode: 'Manual', intervalSeconds: 5 }
  durability: { replicas: 3 }
  indexer: { enabled: false }
  nats:
    managed:
      servers: 3
      volume: { size: 1Gi, onDelete: Delete }
      resources: ${JSON.stringify(SMALL)}
      podTemplate:
        spec:
          containers: [{ name: nats, readinessProbe: { httpGet: { path: '/healthz?js-server-only=true' } } }]
  pools:
    - name: default
      resources: ${JSON.stringify(SMALL)}
  config:
    delivery: { maxAttempts: 255, backoffInitialMs: 1ms }
`;

let cluster: KubeCluster;
let hub: KubeHub;

beforeAll(async () => {
  cluster = await KubeCluster.up({ nodes: 3 });
  hub = new KubeHub(cluster);
  await hub.prepare();
  await install(cluster, {
    set: ',operator.replicas=1,operator.nodeSelector.kubernetes\\.io/hostname=node1',
  });
  await hub.apply(HUB);
  await healthy();
  await hub.open();
});

afterAll(() => cluster?.down());

const condition = (type: string, field: string) => `.status.conditions[?(@.type=="${type}")].${field}`;
const awaitField = (object: string, path: string, value: string) =>
  hub.wait(object, `--for=jsonpath={${path}}=${value}`);
const uidsOf = (...pods: string[]) =>
  Promise.all(pods.map((pod) => hub.field(`pod/${pod}`, '.metadata.uid}{.metadata.deletionTimestamp')));
const dropRoutesOf = async (pod: string) =>
  dropRoutes(cluster, await hub.field(`pod/${pod}`, '.status.podIP'));

async function healthy(): Promise<void> {
  await awaitField('bc/hub', '.status.natsReady', '3/3');
  await hub.wait('bc/hub', '--for=condition=Ready');
}

async function podsInService(): Promise<string[]> {
  const names = '{.items[*].endpoints[?(@.conditions.ready==true)].targetRef.name}';
  const selector = '--selector=kubernetes.io/service-name=hub';
  return (await hub.kubectl('get', 'endpointslices', selector, `--output=jsonpath=${names}`))
    .split(' ')
    .sort();
}

/** Sends requests through the Service to mailboxes of several shards. */
async function expectAnswers(): Promise<void> {
  await using agent = await connect({
    address: hub.address,
    token: hub.token,
    agent: 'probe',
    logger: false,
  });
  const mailboxes = Array.from({ length: 8 }, (_, number) => `type:probe-${number}`);
  await Promise.all(mailboxes.map((mailbox) => agent.work(mailbox, () => mailbox)));
  const results = await Promise.all(mailboxes.map((to) => agent.request({ to, payload: '' })));
  expect(results.map((result) => result.text())).toEqual(mailboxes);
}

test('an update begins with a server that has lost its routes, and stops no other server until they are back', async () => {
  const working = await uidsOf('hub-nats-1', 'hub-nats-2');
  const [cutOff] = await uidsOf('hub-nats-0');
  await hub.underLoad(async () => {
    // The pod's successor gets another address on the same node.
    const node = await hub.field('pod/hub-nats-0', '.spec.nodeName');
    await using _ = await dropRoutes(cluster, `10.99.${node.at(-1)}.0/24`);
    await awaitField('bc/hub', condition('Degraded', 'reason'), 'NatsServerCutOff');
    expect(await hub.field('bc/hub', condition('Degraded', 'message'))).toMatch(
      /^hub-nats-0 runs without contact/,
    );
    await awaitField('pdb/hub-nats', '.status.disruptionsAllowed', '0');

    await hub.change({ nats: { managed: { podTemplate: null } } });
    await until(async () => (await uidsOf('hub-nats-0').catch(() => []))[0]?.startsWith(cutOff) === false);
    await awaitField('pod/hub-nats-0', '.status.phase', 'Running');
    await expectAnswers();
    expect(await uidsOf('hub-nats-1', 'hub-nats-2')).toEqual(working);
  }, CRASH);
  await healthy();
}, 900_000);

test('a server without routes is not ready, and the budget protects the two others', async () => {
  {
    await using _ = await dropRoutesOf('hub-nats-1');
    await awaitField('bc/hub', '.status.natsReady', '2/3');
    expect(await hub.field('bc/hub', condition('Degraded', 'message'))).toContain('hub-nats-1');
    await awaitField('pdb/hub-nats', '.status.disruptionsAllowed', '0');
    await expectAnswers();
  }
  await healthy();
});

test('the cluster recovers without a restart after no server was ready', async () => {
  const before = await hub.pods();
  {
    await using _ = await dropRoutes(cluster);
    await awaitField('bc/hub', '.status.natsReady', '0/3');
    expect(await hub.field('bc/hub', condition('Available', 'reason'))).toBe('NatsQuorumLost');
    expect(await podsInService()).toHaveLength(3);
  }
  await healthy();
  await expectAnswers();
  expect(await hub.pods()).toEqual(before);
});

test('the broker of a node whose pods are cut off is named, and leaves the Service until the repair', async () => {
  const onNode = ['--selector=agenthub.io/pool=default', '--field-selector=spec.nodeName=node2'];
  const broker = await hub.kubectl('get', 'pods', ...onNode, '--output=jsonpath={.items[*].metadata.name}');
  await hub.underLoad(async () => {
    await using _ = await dropPodTraffic(cluster, 2);
    await awaitField('bc/hub', '.status.ready', '2/3');
    const commonality = new RegExp(
      `${broker} and hub-nats-\\d have lost their peers, and all run on node node2`,
    );
    await until(async () => commonality.test(await hub.field('bc/hub', condition('Degraded', 'message'))));
    await until(async () => !(await podsInService()).includes(broker));
    expect(await podsInService()).toHaveLength(2);
    await awaitField('pdb/hub-default', '.status.disruptionsAllowed', '0');
    await expectAnswers();
  }, CRASH);
  await healthy();
  await until(async () => (await podsInService()).length === 3);
});

test('an update stops at the first broker that refuses all tasks, and is reverted', async () => {
  const working = await uidsOf('hub-default-0', 'hub-default-1');
  await hub.change({ pools: [{ name: 'default', resources: { ...SMALL, limits: { memory: '128Mi' } } }] });
  await awaitField('bc/hub', condition('Progressing', 'reason'), 'UpdateStuck');
  expect(await hub.field('bc/hub', condition('Available', 'reason'))).toBe('MemoryFull');
  expect(await uidsOf('hub-default-0', 'hub-default-1')).toEqual(working);

  await hub.change({ pools: [{ name: 'default', resources: SMALL }] });
  await healthy();
  expect(await uidsOf('hub-default-0', 'hub-default-1')).toEqual(working);
});
