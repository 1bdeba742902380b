import { execFile } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { parse, parseAllDocuments } from 'yaml';
import { readBrokerCluster } from '../../operator/api/brokercluster.ts';
import type { KubeObject } from '../../operator/api/object.ts';
import { loadOperatorConfig } from '../../operator/config.ts';
import { NAMESPACE_LEASE } from '../../operator/controller/namespace-operators.ts';
import type { KubeClient } from '../../operator/kube/client.ts';
import { pathOf } from '../../operator/kube/kube.ts';
import { packageVersion } from '../../src/std/files.ts';
import { KubeApiServer, TOKENS } from '../support/operator/kube-apiserver.ts';
import { kubeClient } from '../support/operator/kube-client.ts';

const run = promisify(execFile);
const ROOT = join(import.meta.dirname, '../..');
const CHART = join(ROOT, 'charts/agenthub');
const SIZES = globSync('*.yaml', { cwd: join(CHART, 'values') });
const SAMPLES = globSync('*.yaml', { cwd: join(CHART, 'samples') });
const PLURAL: Readonly<Record<string, string>> = {
  BrokerCluster: 'brokerclusters',
  NetworkPolicy: 'networkpolicies',
};

let server: KubeApiServer;
let kube: KubeClient;

beforeAll(async () => {
  server = await KubeApiServer.start();
  kube = kubeClient(server.kubeconfig());
  const text = readFileSync(join(CHART, 'crds/brokerclusters.agenthub.io.yaml'), 'utf8');
  await send(parseAllDocuments(text)[0]!.toJS() as KubeObject, false);
  while (
    !(await kube.serves({
      apiVersion: 'agenthub.io/v1alpha1',
      kind: 'BrokerCluster',
      plural: 'brokerclusters',
      namespaced: true,
    }))
  ) {
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}, 120_000);

afterAll(async () => {
  kube?.close();
  await server?.remove();
});

/** The objects that a release named hub would create. */
async function render(...args: string[]): Promise<KubeObject[]> {
  const { stdout } = await run(join(ROOT, '.tools/bin/helm'), [
    'template',
    'hub',
    CHART,
    '--namespace',
    'default',
    ...args,
  ]);
  return parseAllDocuments(stdout)
    .map((document) => document.toJS() as KubeObject | null)
    .filter((object) => object !== null);
}

/** Sends the object to the API server with strict validation. */
async function send(object: KubeObject, dryRun = true): Promise<void> {
  const { kind, apiVersion, metadata } = object;
  const namespaced = !['ClusterRole', 'ClusterRoleBinding', 'CustomResourceDefinition'].includes(kind);
  const type = { apiVersion, kind, plural: PLURAL[kind] ?? `${kind.toLowerCase()}s`, namespaced };
  await kube.raw({
    method: 'PATCH',
    path: pathOf(type, namespaced ? { namespace: 'default', ...metadata } : metadata),
    query: { fieldManager: 'helm', fieldValidation: 'Strict', ...(dryRun ? { dryRun: 'All' } : {}) },
    body: object,
    contentType: 'application/apply-patch+yaml',
  });
}

const find = (objects: readonly KubeObject[], kind: string): KubeObject => {
  const found = objects.find((object) => object.kind === kind);
  if (found === undefined) throw new Error(`there is no ${kind}`);
  return found;
};

describe('the chart', () => {
  test('passes helm lint', async () => {
    const { stdout } = await run(join(ROOT, '.tools/bin/helm'), ['lint', '--strict', CHART]);
    expect(stdout).toContain('0 chart(s) failed');
  });

  test.each(['', ...SIZES])('renders objects that pass strict validation, with values %j', async (size) => {
    const objects = await render(...(size === '' ? [] : ['--values', join(CHART, 'values', size)]));
    expect(objects.length).toBeGreaterThan(8);
    for (const object of objects) await send(object);
  });

  test.each(SAMPLES)('has a sample %s that passes strict validation', async (sample) => {
    const text = readFileSync(join(CHART, 'samples', sample), 'utf8');
    for (const document of parseAllDocuments(text)) await send(document.toJS() as KubeObject);
  });

  test('accepts the cluster of the page from kind to Grafana with strict validation', async () => {
    await send(parse(readFileSync(join(ROOT, 'examples/kubernetes/kind/hub.yaml'), 'utf8')) as KubeObject);
  });

  test.each([
    ['cluster.enabled=false,cluster.spec.monitoring.serviceMonitor.enabled=true', true],
    ['cluster.enabled=true,cluster.spec.monitoring.serviceMonitor.enabled=true', false],
    ['cluster.enabled=false', false],
  ])('installs with %s, and warns that cluster.spec is ignored: %s', async (values, warns) => {
    const args = ['install', 'hub', CHART, '--dry-run=client', '--set', values];
    const { stdout } = await run(join(ROOT, '.tools/bin/helm'), args);
    expect(stdout.includes('WARNING: cluster.spec has no effect')).toBe(warns);
  });

  test('reschedules the operator soon after its node is lost, because brokers depend on it', async () => {
    const { template } = find(await render(), 'Deployment').spec as {
      template: { spec: { tolerations: { key: string; tolerationSeconds: number }[] } };
    };
    const seconds = template.spec.tolerations.map(({ key, tolerationSeconds }) => [key, tolerationSeconds]);
    expect(seconds).toEqual([
      ['node.kubernetes.io/unreachable', 30],
      ['node.kubernetes.io/not-ready', 30],
    ]);
  });

  test('accepts names that YAML would parse as numbers', async () => {
    const objects = await render('--namespace', '2024', '--set-string', 'operator.watchNamespace=2024');
    const { metadata, subjects } = find(objects, 'RoleBinding') as KubeObject & { subjects: object[] };
    expect(metadata.namespace).toBe('2024');
    expect(subjects[0]).toMatchObject({ namespace: '2024' });
  });

  test('renders every dashboard, in ConfigMaps of at most half the size that kubectl apply accepts', async () => {
    const maps = (await render('--set', 'dashboards.enabled=true')).filter(
      ({ kind }) => kind === 'ConfigMap',
    );
    const files = globSync('*.json', { cwd: join(CHART, 'dashboards') }).sort();
    // kubectl copies the object into an annotation, and those have at most 256 KiB.
    for (const map of maps) expect(Buffer.byteLength(JSON.stringify(map))).toBeLessThan(128 * 1024);
    expect(maps.flatMap((map) => Object.entries(map['data']))).toEqual(
      files.map((file) => [file, readFileSync(join(CHART, 'dashboards', file), 'utf8').trimEnd()]),
    );
    expect(new Set(maps.map(({ metadata }) => metadata.name)).size).toBe(maps.length);
    for (const map of maps) await send(map);
  });

  test.each([
    ['0.4.0', 'agenthub-tasks.json', 1],
    ['0.5.0', 'agenthub-agents.json', 6],
  ])('keeps the dashboards in the ConfigMaps of release %s', async (_, file, count) => {
    const metadata = { name: `kept-${count}-dashboards` };
    await send({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { [file]: '{}' } }, false);
    const maps = await render(
      ...['--set', `dashboards.enabled=true,fullnameOverride=kept-${count}`],
      ...['--dry-run=server', '--take-ownership', '--kubeconfig', server.kubeconfig()],
      ...['--show-only', 'templates/dashboards.yaml'],
    );
    expect([maps[0]!.metadata.name, maps.length]).toEqual([metadata.name, count]);
    expect(maps.flatMap((map) => Object.keys(map['data']))).toHaveLength(6);
  });

  test('renders dashboards for a Grafana that does not select them by label', async () => {
    const values = 'dashboards.enabled=true,dashboards.labels.grafana_dashboard=null';
    expect(find(await render('--set', values), 'ConfigMap').metadata.name).toBe('hub-dashboards');
  });

  test.each([
    [false, ['runAsNonRoot', 'runAsUser', 'runAsGroup']],
    [true, ['runAsNonRoot']],
  ])('with openshift=%s sets %j in its pods, and tells the operator', async (openshift, fields) => {
    const objects = await render('--set', `openshift=${openshift}`);
    for (const kind of ['Deployment', 'Pod'])
      expect(new Set(JSON.stringify(find(objects, kind)).match(/runAs\w+|fsGroup/g))).toEqual(
        new Set(fields),
      );
    const { template } = find(objects, 'Deployment').spec as {
      template: { spec: { containers: { env: { name: string; value?: string }[] }[] } };
    };
    const env = Object.fromEntries(template.spec.containers[0]!.env.map(({ name, value }) => [name, value]));
    expect(loadOperatorConfig(env).openshift).toBe(openshift);
  });

  test('merges patches into its objects', async () => {
    const objects = await render('--set', 'patches.Deployment.spec.minReadySeconds=7');
    expect(find(objects, 'Deployment').spec).toMatchObject({ replicas: 1, minReadySeconds: 7 });
  });

  test.each(SIZES)('renders the intended cluster with values %s', async (size) => {
    const cluster = find(await render('--values', join(CHART, 'values', size)), 'BrokerCluster');
    const metadata = { ...cluster.metadata, namespace: 'default', uid: 'u', generation: 1 };
    const { spec } = readBrokerCluster({ ...cluster, metadata });
    const [pool] = spec.pools;
    expect(spec.replicas).toBe(pool!.minReplicas);
    // If brokers run on separate nodes, so must the NATS servers.
    const { strict, spread } = pool!.topology;
    expect(spec.nats.managed!.topology).toMatchObject({ strict, spread });
  });

  test('has a production sample whose network policy admits the operator from any namespace', async () => {
    const { template } = find(await render(), 'Deployment').spec as { template: KubeObject };
    const sample = parse(readFileSync(join(CHART, 'samples/production.yaml'), 'utf8')) as KubeObject;
    const { networkPolicy } = readBrokerCluster({
      ...sample,
      metadata: { ...sample.metadata, namespace: 'agents', uid: 'u', generation: 1 },
    }).spec;
    const peers = networkPolicy.http as {
      podSelector?: { matchLabels: object };
      namespaceSelector: object;
    }[];
    const operator = peers.find(({ podSelector }) => podSelector !== undefined)!;
    expect(operator.namespaceSelector).toEqual({});
    expect(template.metadata.labels).toMatchObject(operator.podSelector!.matchLabels);
  });

  test("has a Helm test that authenticates regardless of the agents' tokens", async () => {
    const args = ['--set', 'cluster.spec.auth.tokens.secretName=several'];
    const pod = find(await render(...args), 'Pod') as KubeObject & {
      spec: { containers: { env: object[] }[] };
    };
    expect(pod.spec.containers[0]!.env).toContainEqual({
      name: 'AGENTHUB_CLIENT_TOKEN',
      valueFrom: { secretKeyRef: { name: 'hub-internal', key: 'admin-token' } },
    });
  });

  test('omits the Helm test if a client certificate is required', async () => {
    const tls = 'cluster.spec.tls.secretName=tls,cluster.spec.tls.clientCa.secretName=ca';
    const optional = 'cluster.spec.auth.clientCertificates.required=false';
    const isTested = async (...values: string[]): Promise<boolean> =>
      (await render('--set', values.join())).some(({ kind }) => kind === 'Pod');
    expect(await isTested(tls)).toBe(false);
    expect(await isTested(tls, optional)).toBe(true);
  });

  test('sets only environment variables that the operator knows', async () => {
    const values = 'operator.watchNamespace=agents,cluster.enabled=false';
    const deployment = find(await render('--set', values), 'Deployment');
    const { template } = deployment.spec as {
      template: { spec: { containers: { env: { name: string; value?: string }[] }[] } };
    };
    const env = template.spec.containers[0]!.env;
    const config = loadOperatorConfig(
      Object.fromEntries(env.map(({ name, value = 'pod-1' }) => [name, value])),
    );
    expect(config).toMatchObject({
      namespace: 'agents',
      lease: { namespace: 'agents', name: NAMESPACE_LEASE },
      images: { broker: `agenthub:${packageVersion()}` },
      nodes: true,
      manageDefinition: true,
    });
    const source = readFileSync(join(ROOT, 'operator/config.ts'), 'utf8');
    for (const { name } of env) expect(source).toContain(name);
  });

  test('gives the operators of several releases one lease that each may acquire', async () => {
    const [one, other] = await Promise.all(
      ['one', 'other'].map((namespace) => render('--namespace', namespace)),
    );
    const election = (objects: readonly KubeObject[]) =>
      objects.filter(({ metadata }) => metadata.name.endsWith(':election')).map(({ metadata }) => metadata);
    const lease = (objects: readonly KubeObject[]) =>
      JSON.stringify(find(objects, 'Deployment').spec).match(
        /"AGENTHUB_OPERATOR_LEASE_\w+","value":"[^"]+"/g,
      );
    expect(lease(one!)).toEqual([
      '"AGENTHUB_OPERATOR_LEASE_NAMESPACE","value":"default"',
      '"AGENTHUB_OPERATOR_LEASE_NAME","value":"agenthub-operator"',
    ]);
    expect(lease(other!)).toEqual(lease(one!));
    expect(election(one!).map(({ namespace }) => namespace)).toEqual([undefined, undefined]);
    // Helm does not let two releases own the same object.
    expect(election(other!).map(({ name }) => name)).not.toContain(election(one!)[0]!.name);
  });

  test('lets a cluster-wide operator read the leases of namespace-scoped operators', async () => {
    const roles = (await render()).filter(({ kind }) => kind === 'ClusterRole');
    const rules = (roles as (KubeObject & { rules: object[] })[]).flatMap((role) => role.rules);
    const about = { apiGroups: ['coordination.k8s.io'], resources: ['leases'] };
    expect(rules).toContainEqual({ ...about, resourceNames: [NAMESPACE_LEASE], verbs: ['get'] });
  });

  test('requests no cluster-wide permissions for a namespace-scoped operator', async () => {
    const objects = await render(
      '--set',
      'operator.watchNamespace=default,operator.watchNodes=false,operator.manageDefinition=false,rbac.aggregate=false',
    );
    expect(objects.filter(({ kind }) => kind.startsWith('Cluster'))).toEqual([]);
  });

  test('can be installed by a namespace administrator if the roles already exist', async () => {
    const values =
      'operator.watchNamespace=default,operator.watchNodes=false,operator.manageDefinition=false';
    for (const file of ['rbac', 'rbac-people']) {
      for (const object of await render('--set', values, '--show-only', `templates/${file}.yaml`))
        await send(object, false);
    }
    // The parts of the role `admin`, because no controller aggregates them here.
    const parts = ['system:aggregate-to-admin', 'system:aggregate-to-edit', 'system:aggregate-to-view'];
    for (const role of [...parts, 'default:hub-operator:edit', 'default:hub-operator:view']) {
      const apiVersion = 'rbac.authorization.k8s.io/v1';
      const apiGroup = 'rbac.authorization.k8s.io';
      await send(
        {
          ...{ apiVersion, kind: 'RoleBinding', metadata: { name: role } },
          ...{ roleRef: { apiGroup, kind: 'ClusterRole', name: role } },
          ...{ subjects: [{ apiGroup, kind: 'User', name: 'nobody' }] },
        },
        false,
      );
    }
    const { stdout } = await run(join(ROOT, '.tools/bin/helm'), [
      ...['install', 'hub', CHART, '--namespace', 'default', '--skip-crds'],
      ...['--kubeconfig', server.kubeconfig(TOKENS.nobody)],
      ...['--set', `${values},rbac.create=false,serviceAccount.create=false`],
    ]);
    expect(stdout).toContain('STATUS: deployed');
  });

  test.each([
    ['operator.logLevel=loud', /logLevel/],
    ['cluster.name=Hub', /name/],
    ['operator.watchNamespace=agents', /no operator would manage the cluster in default/],
    ['clusters.enabled=true', /clusters/],
  ])('refuses %s', async (value, message) => {
    await expect(render('--set', value)).rejects.toThrow(message);
  });
});

describe('the validation of spec.expose', () => {
  const http = { host: 'hub.example.org' };
  const gateway = { parentRefs: [{ name: 'public' }] };
  const expose = { http, gateway };
  const administered = { http: { ...http, administration: true }, gateway, allowAnonymous: true };
  const policy = { secretName: 'policy' };
  const tls = { secretName: 'tls', clientCa: { secretName: 'ca' } };
  const create = (spec: object) =>
    send({ apiVersion: 'agenthub.io/v1alpha1', kind: 'BrokerCluster', metadata: { name: 'exposed' }, spec });

  test.each([
    [{ expose: { http } }, 'give one of gateway'],
    [{ expose: { ...expose, ingress: {} } }, 'give one of gateway'],
    [{ expose: { gateway } }, 'give http.host, grpc.host or both'],
    [{ expose: { ...expose, grpc: http } }, 'grpc.host must differ'],
    [{ expose: { gateway, http: { host: 'https://hub.example.org' } } }, 'spec.expose.http.host'],
    [{ expose: { gateway, grpc: { host: '192.0.2.1' } } }, 'must be a DNS name'],
    [{ expose, auth: { anonymous: true } }, 'set expose.allowAnonymous'],
    [{ expose: administered }, 'needs authentication and a policy'],
    [{ expose: administered, auth: { anonymous: true, policy } }, 'needs authentication and a policy'],
    [{ expose, tls, auth: { clientCertificates: {} } }, 'a proxy terminates TLS'],
  ])('refuses %j', async (spec, message) => {
    await expect(create(spec)).rejects.toThrow(message);
  });

  test.each([
    { expose: { http, grpc: http, ingress: {} } },
    { expose: { ...expose, allowAnonymous: true }, auth: { anonymous: true } },
    { expose: administered, auth: { policy } },
    { expose, tls, auth: { clientCertificates: { required: false } } },
  ])('accepts %j', async (spec) => {
    await expect(create(spec)).resolves.toBeUndefined();
  });
});

describe('the validation of access', () => {
  const auth = { anonymous: true };
  const jwt = { issuer: 'https://id.example.org', jwksUrl: 'https://id.example.org/keys' };
  const policy = { secretName: 'policy' };
  const create = (spec: object) =>
    send({ apiVersion: 'agenthub.io/v1alpha1', kind: 'BrokerCluster', metadata: { name: 'guarded' }, spec });

  test.each([
    [{ auth, service: { type: 'LoadBalancer' } }, 'set service.allowAnonymous'],
    [{ auth, service: { type: 'NodePort', allowAnonymous: false } }, 'set service.allowAnonymous'],
    [{ auth: { jwt } }, 'set auth.policy'],
    [{ auth: { jwt: { ...jwt, requiredClaims: {}, namespaceClaim: 'tenant' } } }, 'set auth.policy'],
    [{ auth: { policy, jwt: { ...jwt, requireNamespace: false } } }, 'remove this field'],
  ])('refuses %j', async (spec, message) => {
    await expect(create(spec)).rejects.toThrow(message);
  });

  test.each([
    { auth },
    { service: { type: 'LoadBalancer' } },
    { auth, service: { type: 'LoadBalancer', allowAnonymous: true } },
    { auth: { policy, jwt: { ...jwt, requireNamespace: true } } },
    { auth: { jwt: { ...jwt, requiredClaims: { hd: ['example.org'] } } } },
    { auth: { serviceAccounts: {} } },
  ])('accepts %j', async (spec) => {
    await expect(create(spec)).resolves.toBeUndefined();
  });
});

describe('the validation of natsTags', () => {
  const pools = [{ name: 'default', natsTags: ['region:eu'] }];
  const nats = { external: { servers: ['nats:4222'] } };
  const create = (spec: object) =>
    send({
      apiVersion: 'agenthub.io/v1alpha1',
      kind: 'BrokerCluster',
      metadata: { name: 'tagged' },
      spec: { durability: { sync: 'always' }, ...spec },
    });

  test.each([
    [{ pools }, 'need nats.external'],
    [{ pools: [{ name: 'default', natsTags: ['eu west'] }], nats }, 'spec.pools[0].natsTags[0]'],
  ])('refuses %j', async (spec, message) => {
    await expect(create(spec)).rejects.toThrow(message);
  });

  test('accepts tags with external servers', async () => {
    await expect(create({ pools, nats })).resolves.toBeUndefined();
  });
});

describe('the validation of spec.backup', () => {
  const backup = { schedule: '@daily', claimName: 'vault' };
  const tls = { secretName: 'tls', clientCa: { secretName: 'ca' } };
  const create = (spec: object) =>
    send({ apiVersion: 'agenthub.io/v1alpha1', kind: 'BrokerCluster', metadata: { name: 'saved' }, spec });

  test.each([
    [{ backup: { schedule: '@daily' } }, 'spec.backup.claimName'],
    [{ backup: { ...backup, keep: 0 } }, 'spec.backup.keep'],
    [{ backup: { ...backup, folder: '../tmp' } }, 'spec.backup.folder'],
    [{ backup, tls }, 'set backup.clientCertificate'],
    [{ backup, tls, auth: { clientCertificates: {} } }, 'set backup.clientCertificate'],
  ])('refuses %j', async (spec, message) => {
    await expect(create(spec)).rejects.toThrow(message);
  });

  test.each([
    { backup },
    { backup: { ...backup, clientCertificate: 'own' }, tls },
    { backup, tls, auth: { clientCertificates: { required: false } } },
  ])('accepts %j', async (spec) => {
    await expect(create(spec)).resolves.toBeUndefined();
  });
});
