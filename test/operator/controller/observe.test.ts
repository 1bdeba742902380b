import { expect, test } from '@jest/globals';
import type { KubeObject } from '../../../operator/api/object.ts';
import { BrokerReportCache } from '../../../operator/controller/broker-reports.ts';
import { Caches } from '../../../operator/controller/caches.ts';
import { Observer } from '../../../operator/controller/observe.ts';
import type { Observation } from '../../../operator/controller/observe.ts';
import type { PodAddress } from '../../../operator/controller/broker-client.ts';
import { newNatsSeed } from '../../../operator/plan/nats/seeds.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { FakeWorkloads } from '../../support/operator/fake-workloads.ts';
import { SeededRandom } from '../../support/random.ts';
import { StaticKube } from '../../support/operator/static-kube.ts';
import { plan } from '../../../operator/plan/plan.ts';
import { cluster, pod } from '../plan/support.ts';

const secret = (name: string, texts: Readonly<Record<string, string>>): KubeObject =>
  ({
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name, namespace: 'agents' },
    data: Object.fromEntries(Object.entries(texts).map(([key, text]) => [key, btoa(text)])),
  }) as KubeObject;

/** A broker pod as the operator creates it; with TLS if a Secret is named. */
const broker = (ordinal: number, secretName?: string): KubeObject => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: {
    name: `hub-default-${ordinal}`,
    namespace: 'agents',
    uid: `uid-${ordinal}`,
    labels: { 'agenthub.io/cluster': 'hub', 'app.kubernetes.io/component': 'broker' },
  },
  spec: {
    containers: [
      {
        name: 'broker',
        volumeMounts: secretName === undefined ? [] : [{ name: 'tls', mountPath: '/etc/agenthub/tls' }],
      },
    ],
    // A pod without a certificate may have a sidecar with one.
    volumes: [{ name: 'tls', secret: { secretName: secretName ?? 'of-a-sidecar' } }],
  },
  status: { podIP: `10.0.0.${ordinal}` },
});

/** Observes a cluster on an API server that has these objects. */
async function observe(objects: readonly KubeObject[], spec: object = {}): Promise<Observation> {
  const [clock, random] = [new VirtualClock(), new SeededRandom(1)];
  const kube = new StaticKube(objects);
  const caches = new Caches({ kube, clock, random, logger: silent, changed: () => undefined });
  await caches.start();
  const pods = new FakeWorkloads(kube, 'agents');
  const observer = new Observer({
    ...{ kube, caches, clock, random, pods },
    reports: new BrokerReportCache(pods, clock),
    defaultImages: { broker: 'agenthub:1', nats: 'nats:2' },
    nodes: false,
  });
  const observed = await observer.observe(cluster(spec), [], new AbortController().signal);
  caches.stop();
  return observed;
}

/** The address at which the operator calls this pod under this spec. */
async function addressOf(made: KubeObject, spec: object): Promise<PodAddress | undefined> {
  const { addressOf } = await observe(
    [
      made,
      secret('hub-internal', { 'admin-token': 'token' }),
      secret('former', { 'ca.crt': 'authority', 'tls.crt': 'certificate' }),
    ],
    spec,
  );
  return addressOf(pod(0));
}

test('a broker is called with the TLS settings of its pod, even after the spec has changed', async () => {
  const plain = { ip: '10.0.0.0', port: 8080, token: 'token' };
  expect(await addressOf(broker(0), { tls: { secretName: 'new' } })).toEqual(plain);
  expect(await addressOf(broker(0, 'former'), {})).toEqual({
    ...plain,
    tls: { ca: 'authority', serverName: 'hub-default-0.hub-brokers.agents.svc' },
  });
});

test('a pod of the indexer counts neither as a broker nor as a NATS server', async () => {
  const labels = { 'agenthub.io/cluster': 'hub', 'app.kubernetes.io/component': 'indexer' };
  const metadata = { name: 'hub-indexer-5d8f7-24567', namespace: 'agents', uid: 'indexer', labels };
  const { snapshot } = await observe([{ ...broker(0), metadata }]);
  expect([snapshot.pods, snapshot.natsPods]).toEqual([{}, []]);
});

test('a rejected pod creation is reported with its reason while it is the latest Event', async () => {
  const set = {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: {
      name: 'hub-default',
      namespace: 'agents',
      ownerReferences: [
        { apiVersion: 'v1', kind: 'BrokerCluster', name: 'hub', uid: 'cluster-uid', controller: true },
      ],
    },
    spec: { replicas: 2 },
  };
  const event = (second: number, reason: string, outcome: string): KubeObject =>
    ({
      apiVersion: 'v1',
      kind: 'Event',
      metadata: { name: `e${second}`, namespace: 'agents' },
      reason,
      message: `create Pod hub-default-1 in StatefulSet hub-default ${outcome}`,
      lastTimestamp: `2026-01-01T00:00:0${second}Z`,
    }) as KubeObject;
  const refused = event(
    2,
    'FailedCreate',
    'failed error: pods "hub-default-1" is forbidden: exceeded quota: tight',
  );
  const seen = async (...objects: KubeObject[]) =>
    (await observe([set, broker(0), ...objects])).snapshot.refused;

  expect(await seen(refused, event(1, 'SuccessfulCreate', 'successful'))).toEqual([
    {
      reason: 'PodsRefused',
      message:
        `Kubernetes can't create pods of hub-default: pods "hub-default-1" is forbidden: exceeded quota: tight; ` +
        'fix that, or change the spec',
    },
  ]);
  expect(await seen(refused, event(3, 'SuccessfulCreate', 'successful'))).toEqual([]);
  expect(await seen(refused, broker(1))).toEqual([]);
});

test('nothing is created while a deleted cluster of the same name has objects, and its tokens are not reused', async () => {
  const of = (uid: string, object: KubeObject): KubeObject => {
    const ownerReferences = [{ apiVersion: 'v1', kind: 'BrokerCluster', name: 'hub', uid, controller: true }];
    const labels = { 'agenthub.io/cluster': 'hub' };
    return { ...object, metadata: { ...object.metadata, labels, ownerReferences } };
  };
  const metadata = { name: 'hub-default', namespace: 'agents' };
  const set = { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata, spec: { replicas: 2 } };
  const internal = secret('hub-internal', { 'admin-token': 'token' });
  const seen = async (...objects: KubeObject[]) => plan((await observe([broker(0), ...objects])).snapshot);

  for (const former of [of('former', set), of('former', internal)]) {
    const { create, apply, status, requeueAfterMs } = await seen(former);
    expect([create, apply]).toEqual([[], []]);
    expect(requeueAfterMs).toBeLessThanOrEqual(2000);
    expect(status).toMatchObject({ ready: '0/2', brokers: 0 });
    expect(status.conditions?.find(({ type }) => type === 'Progressing')).toMatchObject({
      status: 'True',
      reason: 'FormerLeaving',
      message: `${former.kind} ${former.metadata.name} belongs to a deleted BrokerCluster of the same name, and must be removed first`,
    });
  }
  expect((await seen(of('cluster-uid', set), of('cluster-uid', internal))).create).toHaveLength(4);
});

test.each([
  [1, 3],
  [3, 1],
  [3, 5],
])(
  'volumes of a deleted cluster with %i NATS servers are not given to %i, which would lose tasks',
  async (former, servers) => {
    const claim = (ordinal: number): KubeObject => ({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: {
        name: `data-hub-nats-${ordinal}`,
        namespace: 'agents',
        labels: { 'agenthub.io/cluster': 'hub', 'app.kubernetes.io/component': 'nats' },
      },
      spec: { resources: { requests: { storage: '10Gi' } } },
      status: { capacity: { storage: '10Gi' } },
    });
    const claims = Array.from({ length: former }, (_, ordinal) => claim(ordinal));
    const secrets = ['internal', 'agent-token', 'nats-credentials', 'nats-system', 'nats-routes'].map(
      (name) => secret(`hub-${name}`, { seed: newNatsSeed() }),
    );
    const madeWith = async (count: number, found = claims) => {
      const spec = { durability: { replicas: 1 }, nats: { managed: { servers: count } } };
      const { apply, status } = plan((await observe([...secrets, ...found], spec)).snapshot);
      const degraded = status.conditions?.find(({ type }) => type === 'Degraded');
      return { sets: apply.filter(({ kind }) => kind === 'StatefulSet').length, message: degraded?.message };
    };

    const { sets, message } = await madeWith(servers);
    expect(sets).toBe(0);
    expect(message).toContain(`recreate it with nats.managed.servers: ${former}`);
    expect((await madeWith(former)).sets).toBe(2);
    expect((await madeWith(servers, [])).sets).toBe(2);
  },
);

test('an empty key of a Secret counts as missing, so no broker starts with it', async () => {
  const tokens = secret('ours', { tokens: '\n', other: 'x' });
  const spec = { auth: { tokens: { secretName: 'ours' } } };
  const { snapshot } = await observe([tokens], spec);
  expect(plan(snapshot).status.conditions?.find(({ type }) => type === 'Degraded')?.message).toContain(
    'spec.auth.tokens.secretName: Secret ours has no value for the key tokens; its keys: other',
  );
});
