import { describe, expect, test } from '@jest/globals';
import { brokerClusterCrd } from '../../../operator/api/crd.ts';
import { controllerOf } from '../../../operator/api/object.ts';
import type { KubeObject } from '../../../operator/api/object.ts';
import {
  BROKER_CLUSTER,
  CERTIFICATE,
  CHILDREN,
  CLAIM,
  DEPLOYMENT,
  INGRESS,
  SECRET,
} from '../../../operator/controller/kinds.ts';
import { natsPublicKey } from '../../../operator/plan/nats/seeds.ts';
import { pathOf } from '../../../operator/kube/kube.ts';
import { systemClock } from '../../../src/std/system.ts';
import { CERTIFICATE as CERTIFICATE_PEM, KEY as KEY_PEM } from '../../support/access/certificate.ts';
import { longTest } from '../../support/full-form.ts';
import { BROKEN } from '../../support/operator/fake-workloads.ts';
import type { Seen } from '../../support/operator/kube-faults.ts';
import {
  CONFIG_MAP,
  CUSTOM_RESOURCE_DEFINITION,
  POD,
  STATEFUL_SET,
} from '../../support/operator/kube-objects.ts';
import {
  acceleratedClock,
  at,
  change,
  columns,
  condition,
  direct,
  eventReasons,
  eventually,
  images,
  make,
  namespace,
  natsConfig,
  operator,
  pauseWorkloads,
  phase,
  proxy,
  replicas,
  startOperator,
  status,
  stopOperator,
  textsOf,
  uids,
  workloads,
  writes,
} from '../../support/operator/harness.ts';

const UNLIMITED_BEHAVIOR = {
  scaleUp: { policies: [] },
  scaleDown: { stabilizationWindowSeconds: 0, policies: [] },
};

/** A minimal version of cert-manager's Certificate CRD. */
function certificateCrd(): KubeObject {
  const schema = {
    openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true },
  };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: {
      name: 'certificates.cert-manager.io',
      annotations: { 'api-approved.kubernetes.io': 'unapproved, a test' },
    },
    spec: {
      group: 'cert-manager.io',
      scope: 'Namespaced',
      names: {
        kind: 'Certificate',
        listKind: 'CertificateList',
        plural: 'certificates',
        singular: 'certificate',
      },
      versions: [{ name: 'v1', served: true, storage: true, schema }],
    },
  };
}

describe('the operator, on a real API server', () => {
  test('creates a cluster, and then makes no more writes', async () => {
    await make();
    await phase('Ready');
    expect(await status()).toMatchObject({ ready: '3/3', brokers: 3, natsReady: '1/1' });
    await eventually(() => Object.values(workloads.shardsOf).sort().join() === '5,5,6');
    const scale = await direct.raw<object>({
      method: 'GET',
      path: `/apis/agenthub.io/v1alpha1/namespaces/${namespace}/brokerclusters/hub/scale`,
    });
    expect(scale).toMatchObject({ spec: { replicas: 3 }, status: { replicas: 3 } });
    await eventually(() => operator.depth === 0);
    const before = writes();
    const requestsBefore = proxy.seen.length;
    // The operator reconciles every five seconds, and on every change.
    await direct.patch(POD, at('hub-default-0'), { metadata: { annotations: { touched: 'yes' } } });
    await eventually(() => proxy.seen.length > requestsBefore + 2, 30_000);
    expect(writes()).toBe(before);
  }, 120_000);

  longTest(
    'makes no writes while it reconciles a stable cluster for ten minutes',
    async () => {
      workloads.load = 100;
      await make({
        autoscaling: { mode: 'Auto', intervalSeconds: 5 },
        pools: [{ name: 'default', minReplicas: 3 }],
      });
      await phase('Ready');
      await stopOperator();
      const clock = acceleratedClock(20);
      await startOperator(clock);
      // The status changes once more, when the CPU usage of all brokers counts.
      await eventually(async () => {
        const cpu = (await status()).pools?.[0]?.scaling?.metrics?.find(({ name }) => name === 'cpu');
        return cpu?.current === '0.10 cores' && cpu.replicas === 1;
      }, 60_000);
      await eventually(() => operator.leading && operator.depth === 0);
      const before = { writes: writes(), asked: workloads.capacityCalls };
      const end = clock.now() + 600_000;
      // A busy machine needs more than ten minutes of that clock for so many polls.
      await eventually(() => clock.now() >= end && workloads.capacityCalls > before.asked + 100, 120_000);
      expect(writes()).toBe(before.writes);
    },
    180_000,
  );

  longTest(
    'starts the indexer when a broker is ready, and removes it when it is disabled',
    async () => {
      const indexers = async () => (await direct.list(DEPLOYMENT, { namespace })).items;
      await make({ replicas: 1 });
      await phase('Ready');
      await eventually(async () => (await indexers()).length === 1);
      expect(await indexers()).toMatchObject([
        { spec: { template: { spec: { containers: [{ image: 'agenthub:1' }] } } } },
      ]);
      // No pod of the indexer ever runs here.
      await phase('Ready');
      const asked = workloads.capacityCalls;
      // Each change of a pod causes a reconciliation.
      await eventually(async () => {
        await direct.patch(POD, at('hub-default-0'), {
          metadata: { annotations: { touched: `${Date.now()}` } },
        });
        return workloads.capacityCalls > asked + 1;
      });
      const deployment = `${namespace}/deployments/hub-indexer`;
      expect(proxy.seen.filter(({ write, path }) => write && path.endsWith(deployment))).toHaveLength(1);
      await change({ indexer: { enabled: false } });
      await eventually(async () => (await indexers()).length === 0);
    },
    120_000,
  );

  longTest.each([
    ['lacks the permissions for Deployments', 403, () => true],
    ['fails to write the Deployment of the indexer', 500, ({ write }: Seen) => write],
  ])(
    'scales a cluster although it %s',
    async (_, code, matches) => {
      await stopOperator();
      const refuses = (request: Seen) => request.path.includes('/deployments') && matches(request);
      proxy.plan = (request) => (refuses(request) ? { kind: 'refuse', status: code } : undefined);
      const seenBefore = proxy.seen.length;
      await startOperator();
      await make({ replicas: 2 });
      await phase('Ready');
      await change({ replicas: 1 });
      await eventually(async () => (await status()).ready === '1/1', 60_000);
      expect(proxy.seen.slice(seenBefore).some(refuses)).toBe(true);
    },
    120_000,
  );

  longTest(
    'works without the permissions for Ingresses, and exposes a cluster once it has them',
    async () => {
      const ingresses = async () => (await direct.list(INGRESS, { namespace })).items.length;
      await stopOperator();
      proxy.plan = ({ path }) => (path.includes('/ingresses') ? { kind: 'refuse', status: 403 } : undefined);
      await startOperator(acceleratedClock(5));
      await make({ replicas: 1 });
      await phase('Ready');
      await change({ expose: { grpc: { host: 'grpc.example.org' }, ingress: {} } });
      await eventually(async () => (await condition('Degraded'))?.reason === 'IngressUnavailable');
      proxy.plan = () => undefined;
      await phase('Ready');
      expect(await ingresses()).toBe(1);
      await change({ expose: null });
      await eventually(async () => (await ingresses()) === 0);
    },
    120_000,
  );

  longTest(
    'works without the permissions for CronJobs, and schedules backups once it has them',
    async () => {
      const type = { apiVersion: 'batch/v1', kind: 'CronJob', plural: 'cronjobs', namespaced: true };
      const cronJobs = async () => (await direct.list(type, { namespace })).items.length;
      await stopOperator();
      proxy.plan = ({ path }) => (/\/(cron)?jobs/.test(path) ? { kind: 'refuse', status: 403 } : undefined);
      await startOperator(acceleratedClock(5));
      await make({ replicas: 1, backup: { schedule: '@daily', claimName: 'vault' } });
      await phase('Ready');
      expect(await condition('BackupFailed')).toMatchObject({ reason: 'CronJobUnavailable' });
      proxy.plan = () => undefined;
      await eventually(async () => (await cronJobs()) === 2, 60_000);
      await change({ backup: { schedule: 'nightly' } });
      await phase('Degraded');
      expect((await condition('Degraded'))?.message).toMatch(/CronJob hub-backup.*nightly/);
      expect(proxy.seen.filter(({ write, path }) => write && path.endsWith('/hub-restore'))).toHaveLength(1);
      await change({ backup: null });
      await eventually(async () => (await cronJobs()) === 0);
      expect(await condition('BackupFailed')).toBeUndefined();
    },
    120_000,
  );

  test('scales up at once, and scales down one drained broker at a time', async () => {
    await make();
    await phase('Ready');
    await change({ replicas: 5 });
    await eventually(async () => (await status()).ready === '5/5', 60_000);
    await phase('Ready');
    await change({ replicas: 2 });
    await eventually(
      async () => (await status()).ready === '2/2' && (await status()).phase === 'Ready',
      90_000,
    );
    expect(await replicas()).toBe(2);
    expect(workloads.history.lossy).toEqual([]);
    await eventually(() => Object.keys(workloads.shardsOf).sort().join() === 'hub-default-0,hub-default-1');
  }, 180_000);

  longTest(
    'autoscales with the load',
    async () => {
      await make({
        autoscaling: {
          ...UNLIMITED_BEHAVIOR,
          intervalSeconds: 5,
          targets: { tasksPerSecond: 1000, agents: 0, cpuPercent: 0, memoryPercent: 0 },
        },
      });
      await phase('Ready');
      workloads.load = 300;
      await eventually(async () => (await replicas()) > 4, 60_000);
      const { pools } = await status();
      expect(pools?.[0]?.scaling?.changes?.at(-1)?.reason).toMatch(
        /the busiest broker handles .* tasks\/s, target 1,000/,
      );
      workloads.load = 0;
      await eventually(async () => (await replicas()) === 2, 90_000);
      expect(workloads.history.lossy).toEqual([]);
    },
    240_000,
  );

  test('replaces brokers one at a time, each drained first', async () => {
    await make();
    await phase('Ready');
    workloads.history.mostAway = 0;
    await change({ image: 'agenthub:2' });
    await eventually(async () => (await images()).every((image) => image === 'agenthub:2'), 90_000);
    await phase('Ready');
    expect(workloads.history).toEqual({ lossy: [], mostAway: 1 });
    await eventually(async () => (await eventReasons()).includes('UpdateCompleted'));
    expect((await eventReasons()).filter((reason) => /^(Update|PodLost)/.test(reason)).sort()).toEqual([
      'UpdateCompleted',
      'UpdateStarted',
    ]);
  }, 180_000);

  longTest(
    'reports a lost NATS pod in the columns of kubectl get, and in an Event',
    async () => {
      await make();
      await phase('Ready');
      await pauseWorkloads();
      await direct.delete(POD, at('hub-nats-0'), { gracePeriodSeconds: 0 });
      await phase('Degraded');
      expect(await columns()).toMatchObject({
        Ready: '3/3',
        NATS: '0/1',
        Phase: 'Degraded',
        Survives: '["BrokerLoss","NatsRestart","PowerFailure"]',
        Backup: null,
      });
      await eventually(async () => (await eventReasons()).includes('PodLost'));
      await eventually(async () => {
        await workloads.step();
        return (await status()).phase === 'Ready';
      });
    },
    120_000,
  );

  longTest(
    'finds a typo in spec.config before it drains a broker',
    async () => {
      await make();
      await phase('Ready');
      const before = await uids();
      await change({ config: { log: { levl: 'debug' } } });
      await eventually(async () => (await condition('Degraded'))?.reason === 'InvalidConfig');
      await change({ config: { log: null } });
      await phase('Ready');
      expect(await uids()).toEqual(before);
      expect(await eventReasons()).not.toContain('Draining');
    },
    120_000,
  );

  longTest(
    "halts an update whose image can't be pulled, and rolls back",
    async () => {
      await make();
      await phase('Ready');
      await change({ image: `agenthub:${BROKEN}` });
      await phase('Degraded');
      expect(await condition('Degraded')).toMatchObject({
        status: 'True',
        reason: 'ErrImagePull',
        message: expect.stringContaining('check the image in the spec'),
      });
      expect((await images()).sort()).toEqual(['agenthub:1', 'agenthub:1', `agenthub:${BROKEN}`]);
      expect(await condition('Available')).toMatchObject({ status: 'True' });
      await change({ image: 'agenthub:1' });
      await phase('Ready');
      expect(workloads.history.lossy).toEqual([]);
    },
    180_000,
  );

  longTest(
    'reports a write that the API server rejects, and restarts no pod for it',
    async () => {
      await make();
      await phase('Ready');
      const before = await uids();
      await change({ podTemplate: { spec: { tolerationz: [] } } });
      await eventually(async () => (await condition('Degraded'))?.reason === 'ApplyFailed');
      expect((await condition('Degraded'))?.message).toContain(
        '.spec.template.spec.tolerationz: field not declared',
      );
      const requestsBefore = proxy.seen.length;
      await eventually(() => proxy.seen.length > requestsBefore + 10, 60_000);
      expect(await uids()).toEqual(before);
      // The operator finds its pods whatever labels they get.
      const labels = { 'app.kubernetes.io/managed-by': 'somebody' };
      await change({ podTemplate: { metadata: { labels }, spec: { tolerationz: null } } });
      await eventually(async () => (await status()).pools?.[0]?.updated === 3, 90_000);
      await phase('Ready');
      expect(workloads.history.lossy).toEqual([]);
    },
    240_000,
  );

  longTest(
    'expands the NATS volumes, and raises the storage limit once they have grown',
    async () => {
      const storage = { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass' };
      await direct.create({ ...storage, plural: 'storageclasses', namespaced: false }, {
        ...storage,
        metadata: { name: 'grows' },
        provisioner: 'test',
        allowVolumeExpansion: true,
      } as KubeObject);
      const has = (size: string): Promise<KubeObject> => {
        const status = { phase: 'Bound', capacity: { storage: size } };
        return direct.patch(CLAIM, at('data-hub-nats-0'), { status }, { subresource: 'status' });
      };
      await direct.create(CLAIM, {
        apiVersion: 'v1',
        kind: 'PersistentVolumeClaim',
        metadata: {
          ...at('data-hub-nats-0'),
          labels: { 'agenthub.io/cluster': 'hub', 'app.kubernetes.io/component': 'nats' },
        },
        spec: {
          ...{ accessModes: ['ReadWriteOnce'], storageClassName: 'grows', volumeName: 'disk' },
          resources: { requests: { storage: '10Gi' } },
        },
      });
      await has('10Gi');
      await make();
      await phase('Ready');
      const before = await natsConfig();
      await stopOperator();
      await startOperator(acceleratedClock(20));

      const managed = (size: string) => ({ nats: { managed: { volume: { size } } } });
      await change(managed('20Gi'));
      await eventually(async () => {
        const { spec } = await direct.get(CLAIM, at('data-hub-nats-0'));
        return spec?.resources?.requests?.storage === '20Gi';
      });
      expect(await natsConfig()).toBe(before);
      await has('20Gi');
      await eventually(async () => (await natsConfig()).includes(`max_file_store: ${0.85 * 20 * 2 ** 30}`));
      await phase('Ready');
      await expect(change(managed('10Gi'))).rejects.toThrow("can't be lowered");
    },
    240_000,
  );

  longTest(
    'manages pools with placement rules, and removes a pool only when it is empty',
    async () => {
      const main = { name: 'default' };
      const ocr = { name: 'ocr', replicas: 1, rules: [{ taskTypes: 'ocr-*' }, { region: 'eu-west' }] };
      workloads.queued.set('ocr', 3);
      await make({ pools: [main, ocr] });
      await phase('Ready');
      expect(workloads.rules).toEqual({
        version: 1,
        defaultPool: 'default',
        rules: [
          { pool: 'ocr', taskTypes: 'ocr-*' },
          { pool: 'ocr', region: 'eu-west' },
        ],
      });
      expect(await status()).toMatchObject({ ready: '4/4', placement: { version: 1, rules: 2 } });
      await change({ pools: [main] });
      await eventually(async () => (await condition('Progressing'))?.reason === 'PoolEmptying');
      expect(workloads.rules).toMatchObject({ version: 2, rules: [] });
      const { items } = await direct.list(STATEFUL_SET, { namespace });
      expect(items.map(({ metadata }) => metadata.name)).toContain('hub-ocr');
      workloads.queued.set('ocr', 0);
      await phase('Ready');
      expect((await direct.list(STATEFUL_SET, { namespace })).items).toHaveLength(2);
      expect((await status()).placement).toBeUndefined();
    },
    180_000,
  );

  test('restores child objects that were changed or deleted', async () => {
    await make();
    await phase('Ready');
    await direct.patch(STATEFUL_SET, at('hub-default'), { spec: { replicas: 9 } });
    const SERVICE = { apiVersion: 'v1', kind: 'Service', plural: 'services', namespaced: true };
    await direct.delete(SERVICE, at('hub'));
    await eventually(async () => (await replicas()) === 3, 75_000);
    await eventually(
      () =>
        direct.get(SERVICE, at('hub')).then(
          () => true,
          () => false,
        ),
      30_000,
    );
  }, 120_000);

  longTest(
    "waits for a deleted cluster's objects to disappear before recreating it with new tokens",
    async () => {
      await make();
      await phase('Ready');
      const token = async () => textsOf(await direct.get(SECRET, at('hub-internal')))['admin-token'];
      const former = await token();
      await direct.delete(BROKER_CLUSTER, at('hub'));
      const { uid } = (await make()).metadata;
      await eventually(async () => (await condition('Progressing'))?.reason === 'FormerLeaving');
      expect(await condition('Degraded')).toMatchObject({ status: 'False' });
      // Simulates garbage collection.
      for (const type of [SECRET, DEPLOYMENT, ...CHILDREN]) {
        for (const object of (await direct.list(type, { namespace })).items) {
          const owner = controllerOf(object);
          if (owner?.kind === BROKER_CLUSTER.kind && owner.uid !== uid)
            await direct.delete(type, object.metadata);
        }
      }
      await phase('Ready');
      expect(await token()).not.toBe(former);
      expect(await condition('Ready')).toMatchObject({ status: 'True' });
    },
    120_000,
  );

  longTest(
    'reports the phase Deleting while a foreign finalizer keeps the cluster',
    async () => {
      await make();
      await phase('Ready');
      await direct.patch(BROKER_CLUSTER, at('hub'), { metadata: { finalizers: ['example.org/backup'] } });
      await direct.delete(BROKER_CLUSTER, at('hub'));
      await phase('Deleting');
      await direct.patch(BROKER_CLUSTER, at('hub'), { metadata: { finalizers: null } });
    },
    120_000,
  );

  longTest(
    'reports an unresponsive admission webhook, and a quota that forbids Secrets',
    async () => {
      const webhooks = {
        apiVersion: 'admissionregistration.k8s.io/v1',
        kind: 'ValidatingWebhookConfiguration',
        plural: 'validatingwebhookconfigurations',
        namespaced: false,
      };
      const quotas = { apiVersion: 'v1', kind: 'ResourceQuota', plural: 'resourcequotas', namespaced: true };
      const rule = {
        apiGroups: ['apps'],
        apiVersions: ['v1'],
        operations: ['*'],
        resources: ['statefulsets'],
      };
      await direct.create(webhooks, {
        ...webhooks,
        metadata: { name: 'dead' },
        webhooks: [
          {
            name: 'dead.example.org',
            clientConfig: { url: 'https://127.0.0.1:1/' },
            namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': namespace } },
            rules: [rule],
            sideEffects: 'None',
            admissionReviewVersions: ['v1'],
          },
        ],
      } as KubeObject);
      const hard = { 'count/secrets': '0' };
      await direct.create(quotas, { ...quotas, metadata: at('none'), spec: { hard } });
      await direct.patch(quotas, at('none'), { status: { hard, used: hard } }, { subresource: 'status' });
      await make();
      const degradedWith = (text: string) => async () =>
        (await condition('Degraded'))?.message.includes(text) === true;
      await eventually(degradedWith('exceeded quota: none'));
      await direct.delete(quotas, at('none'));
      await eventually(degradedWith('failed calling webhook "dead.example.org"'));
      await direct.delete(webhooks, { name: 'dead' });
      await phase('Ready');
    },
    180_000,
  );

  longTest(
    'backs off from a controller that keeps reverting a field, and names that controller',
    async () => {
      await make();
      await phase('Ready');
      let isConflicting = true;
      const theirs = { metadata: { labels: { 'app.kubernetes.io/part-of': 'theirs' } } };
      const other = (async () => {
        while (isConflicting) {
          const { metadata } = await direct.get(STATEFUL_SET, at('hub-default'));
          if (metadata.labels?.['app.kubernetes.io/part-of'] !== 'theirs')
            await direct.raw({
              method: 'PATCH',
              path: pathOf(STATEFUL_SET, at('hub-default')),
              query: { fieldManager: 'labeller' },
              contentType: 'application/merge-patch+json',
              body: theirs,
            });
          await new Promise((resolve) => setTimeout(resolve, 50));
        }
      })();
      await eventually(async () => (await condition('Degraded'))?.status === 'True');
      expect((await condition('Degraded'))?.message).toContain(
        'labeller keeps reverting metadata.labels.app.kubernetes.io/part-of',
      );
      const before = writes();
      const requestsBefore = proxy.seen.length;
      await eventually(() => proxy.seen.length > requestsBefore + 10, 60_000);
      expect(writes()).toBeLessThanOrEqual(before + 2);
      isConflicting = false;
      await other;
    },
    180_000,
  );

  longTest(
    'rotates the NATS credential on request, and at no other time',
    async () => {
      const seeds = async () => textsOf(await direct.get(SECRET, at('hub-nats-credentials')));
      const wish = (value: string) =>
        direct.patch(BROKER_CLUSTER, at('hub'), {
          metadata: { annotations: { 'agenthub.io/rotate-nats-credentials': value } },
        });
      // A rotation waits only for brokers that have a node.
      workloads.nodeOf.set('hub-default-0', 'node1');
      await make();
      await phase('Ready');
      const first = await seeds();
      workloads.natsUser = natsPublicKey(first['seed']!);
      expect(await natsConfig()).toContain(workloads.natsUser);

      // An operator that can't read the Secret must not generate another credential.
      proxy.plan = ({ path }) => (path.includes('/secrets/') ? { kind: 'refuse', status: 500 } : undefined);
      await stopOperator();
      await startOperator();
      await eventually(() => proxy.seen.filter(({ path }) => path.includes('/secrets/')).length > 10);
      proxy.plan = () => undefined;
      expect(await seeds()).toEqual(first);

      await wish('today');
      await eventually(async () => (await seeds())['former'] !== undefined, 60_000);
      const second = await seeds();
      expect(second).toEqual({ seed: expect.any(String), former: first['seed'], rotation: 'today' });
      expect(await natsConfig()).toContain(workloads.natsUser);
      expect(await natsConfig()).toContain(natsPublicKey(second['seed']!));
      expect(await condition('Progressing')).toMatchObject({ status: 'True' });
      await eventually(async () => (await condition('Progressing'))?.reason === 'NatsRotating', 60_000);

      // The old credential is valid until the last broker uses the new one.
      workloads.natsUser = natsPublicKey(second['seed']!);
      await eventually(async () => (await seeds())['former'] === undefined, 60_000);
      await phase('Ready');
      expect(await seeds()).toEqual({ seed: second['seed'], rotation: 'today' });
      expect(await natsConfig()).not.toContain(natsPublicKey(first['seed']!));
      expect(workloads.history.mostAway).toBe(0);
    },
    240_000,
  );

  longTest(
    'requests a certificate as soon as cert-manager is installed',
    async () => {
      await make({ tls: { issuerRef: { name: 'house' } } });
      await phase('Degraded');
      expect(await condition('Degraded')).toMatchObject({ reason: 'CertManagerNotFound' });
      await direct.create(CUSTOM_RESOURCE_DEFINITION, certificateCrd());
      await eventually(() => direct.serves(CERTIFICATE));
      // The operator discovers optional kinds at startup, and every minute.
      await stopOperator();
      await startOperator();
      await eventually(async () => (await condition('Degraded'))?.reason === 'CertificateNotIssued', 60_000);
      const { spec } = await direct.get(CERTIFICATE, at('hub-tls'));
      expect(spec).toMatchObject({
        secretName: 'hub-tls',
        issuerRef: { name: 'house', kind: 'Issuer', group: 'cert-manager.io' },
        dnsNames: expect.arrayContaining([`hub.${namespace}.svc`, `*.hub-brokers.${namespace}.svc`]),
      });
      await direct.create(SECRET, {
        apiVersion: 'v1',
        kind: 'Secret',
        metadata: at('hub-tls'),
        type: 'kubernetes.io/tls',
        stringData: { 'tls.crt': CERTIFICATE_PEM, 'tls.key': KEY_PEM },
      } as KubeObject);
      await phase('Ready');
      // The operator keeps working after cert-manager is uninstalled.
      await direct.delete(CUSTOM_RESOURCE_DEFINITION, { name: 'certificates.cert-manager.io' });
      await eventually(async () => !(await direct.serves(CERTIFICATE)));
      await change({ replicas: 4 });
      await eventually(async () => (await replicas()) === 4);
    },
    180_000,
  );

  longTest(
    'reports an outdated BrokerCluster CRD, or upgrades it first if permitted',
    async () => {
      const definition = brokerClusterCrd() as KubeObject;
      const path = pathOf(CUSTOM_RESOURCE_DEFINITION, { name: definition.metadata.name });
      const edit = (...body: object[]) =>
        direct.raw({ method: 'PATCH', path, contentType: 'application/json-patch+json', body });
      await make();
      await phase('Ready');
      const field = '/spec/versions/0/schema/openAPIV3Schema/properties/status/properties/natsReady';
      await edit({ op: 'remove', path: field });
      try {
        await change({ replicas: 4 });
        await eventually(async () => (await condition('Degraded'))?.reason === 'StatusNotAccepted');
        expect((await condition('Degraded'))?.message).toMatch(/natsReady.*charts\/agenthub\/crds/);
      } finally {
        await stopOperator();
        await startOperator(systemClock, { AGENTHUB_OPERATOR_MANAGE_DEFINITION: 'true' });
      }
      await eventually(async () => (await condition('Degraded'))?.reason !== 'StatusNotAccepted', 20_000);
    },
    120_000,
  );

  longTest(
    'discovers the issuer of service account tokens from the API server',
    async () => {
      await make({ auth: { serviceAccounts: {} } });
      await phase('Ready');
      const { items } = await direct.list(CONFIG_MAP, { namespace });
      const config = items.find(({ metadata }) => metadata.name.startsWith('hub-default-'))?.data?.[
        'agenthub.yaml'
      ];
      expect(config).toContain('issuer: https://kubernetes.default.svc');
    },
    120_000,
  );

  longTest(
    'reports a missing Secret, and continues once it exists',
    async () => {
      await make({ auth: { tokens: { secretName: 'agents' } } });
      await phase('Degraded');
      expect(await condition('Degraded')).toMatchObject({ reason: 'SecretNotFound' });
      await direct.create(SECRET, {
        apiVersion: 'v1',
        kind: 'Secret',
        metadata: at('agents'),
        stringData: { tokens: 'a-token-of-some-length' },
      } as KubeObject);
      await phase('Ready');
    },
    120_000,
  );
});
