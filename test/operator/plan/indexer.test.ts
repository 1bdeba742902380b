import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { REVISION } from '../../../operator/plan/context.ts';
import { plan } from '../../../operator/plan/plan.ts';
import type { Plan } from '../../../operator/plan/plan.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import type { Child } from '../../../operator/plan/resources/child.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';
import { brokerReports, cluster, existingSecrets, newClusterSnapshot, pod } from './support.ts';

const CURRENT = { featureLevel: FEATURE_LEVEL };

/** Plans a cluster whose only broker is ready with the spec, and reports this capacity. */
function planned(spec: object = {}, capacity: object = CURRENT, overrides: Partial<Snapshot> = {}): Plan {
  const secrets = { ...existingSecrets(), login: { keys: ['user.creds', 'ca.crt'], fingerprint: 'login' } };
  const snapshot = { ...newClusterSnapshot(cluster(spec)), secrets };
  const revision = specOf(plan(snapshot), 'StatefulSet', 'hub-default').template.metadata.annotations[
    REVISION
  ];
  const pods = { default: [pod(0, { revision, reports: brokerReports('a', capacity) })] };
  return plan({ ...snapshot, pods, ...overrides });
}

const find = ({ apply }: Plan, kind: string, name: string): Child =>
  apply.find((object) => object.kind === kind && object.metadata.name.startsWith(name))!;
const specOf = (made: Plan, kind: string, name: string) =>
  JSON.parse(JSON.stringify(find(made, kind, name).spec));
const indexerPod = (made: Plan) => specOf(made, 'Deployment', 'hub-indexer').template;
const fileOf = (made: Plan, name: string) =>
  Object.values(find(made, 'ConfigMap', name)['data'] as object)[0];
const indexerKinds = (objects: readonly { kind: string; metadata: { name: string } }[]) =>
  objects.filter(({ metadata }) => metadata.name.startsWith('hub-indexer')).map(({ kind }) => kind);
const ALL = ['NetworkPolicy', 'ConfigMap', 'Deployment'];

describe('when the indexer runs', () => {
  const running = { children: planned().apply };

  test('the indexer gets the image of the brokers once a broker is ready with that image', () => {
    const made = planned({ image: 'agenthub:2' }, CURRENT, running);
    expect(indexerKinds(made.apply)).toEqual(ALL);
    expect(indexerPod(made).spec.containers).toMatchObject([{ image: 'agenthub:2', args: ['indexer'] }]);
  });

  test.each<[string, object, Partial<Snapshot>]>([
    ['no broker runs', {}, { pods: {} }],
    [
      'no broker has the new image yet',
      { image: 'agenthub:2' },
      { pods: { default: [pod(0, { revision: 'old', reports: brokerReports('a', CURRENT) })] } },
    ],
    [
      'a Secret is missing',
      { auth: { tokens: { secretName: 'login', key: 'user.creds' } } },
      { secrets: existingSecrets() },
    ],
  ])('the indexer stays as it is while %s', (_, spec, overrides) => {
    const made = planned(spec, CURRENT, { ...running, ...overrides });
    expect(indexerKinds([...made.apply, ...made.removeObjects])).toEqual([]);
  });

  test.each([
    ['spec.indexer.enabled is false', { indexer: { enabled: false } }],
    ['the history is off', { config: { history: { enabled: false } } }],
  ])('the indexer is removed if %s', (_, spec) => {
    const made = planned(spec, CURRENT, running);
    expect([indexerKinds(made.apply), indexerKinds(made.removeObjects)]).toEqual([
      [],
      ['NetworkPolicy', 'Deployment'],
    ]);
  });

  test('a change of the indexer replaces no broker, and a change that only concerns brokers keeps the indexer', () => {
    const brokers = (made: Plan) => specOf(made, 'StatefulSet', 'hub-default');
    expect(brokers(planned({ indexer: { resources: { requests: { cpu: 2 } } } }))).toEqual(
      brokers(planned()),
    );
    expect(indexerPod(planned({ config: { limits: { batchTasks: 10 } } }))).toEqual(indexerPod(planned()));
  });
});

describe('the pod of the indexer', () => {
  const external = {
    nats: {
      external: {
        servers: ['nats:4333'],
        credentials: { secretName: 'login' },
        tls: { ca: { secretName: 'login' } },
      },
    },
  };

  test.each([
    ['managed', {}],
    ['external', external],
  ])("the indexer has the brokers' settings and files for %s NATS, and no other secret", (_, spec) => {
    const made = planned(spec);
    expect(parse(fileOf(made, 'hub-indexer')).nats).toEqual(parse(fileOf(made, 'hub-default')).nats);
    const [indexer, broker] = [
      indexerPod(made).spec,
      specOf(made, 'StatefulSet', 'hub-default').template.spec,
    ];
    const ofNats = ({ name }: { name: string }) => name === 'nats';
    expect(indexer.volumes.filter((volume: object) => /secret/.test(JSON.stringify(volume)))).toEqual([
      broker.volumes.find(ofNats),
    ]);
    expect(indexer.containers[0].volumeMounts).toContainEqual(broker.containers[0].volumeMounts.find(ofNats));
    expect(JSON.stringify(indexer.containers)).not.toContain('secretKeyRef');
  });

  test('the configuration of the indexer is valid, and its volume is bounded by history.maxBytes', () => {
    const made = planned({ config: { history: { maxBytes: '2GiB', maxAgeMs: '1d' } } });
    const dir = mkdtempSync(join(tmpdir(), 'agenthub-indexer-pod-'));
    const file = join(dir, 'indexer.yaml');
    writeFileSync(file, fileOf(made, 'hub-indexer'));
    const { config } = loadConfig({ file, env: {}, flags: {} });
    rmSync(dir, { recursive: true });
    expect(config).toMatchObject({
      history: { maxBytes: 2 ** 31, maxAgeMs: 86_400_000 },
      http: { host: '0.0.0.0', port: 8080 },
    });
    expect(indexerPod(made).spec.volumes).toContainEqual({
      name: 'index',
      emptyDir: { sizeLimit: '4352Mi' },
    });
  });

  test('the indexer has the security settings and the nodes of the brokers', () => {
    const made = planned({
      imagePullSecrets: ['pull'],
      pools: [{ name: 'default', topology: { nodeSelector: { team: 'a' } } }],
    });
    const shared = ({
      securityContext,
      automountServiceAccountToken,
      nodeSelector,
      imagePullSecrets,
      containers,
    }) => ({
      ...{ securityContext, automountServiceAccountToken, nodeSelector, imagePullSecrets },
      container: containers[0].securityContext,
    });
    expect(shared(indexerPod(made).spec)).toEqual(
      shared(specOf(made, 'StatefulSet', 'hub-default').template.spec),
    );
  });

  test('no Service, disruption budget, StatefulSet or policy of the others selects the indexer', () => {
    const made = planned();
    const { labels } = indexerPod(made).metadata;
    const selecting = made.apply.filter(({ spec }) => {
      const { selector, podSelector = selector } = (spec ?? {}) as Record<string, { matchLabels?: object }>;
      return (
        podSelector &&
        Object.entries(podSelector.matchLabels ?? podSelector).every(
          ([name, value]) => labels[name] === value,
        )
      );
    });
    expect(selecting.map(({ kind, metadata }) => `${kind} ${metadata.name}`)).toEqual([
      'NetworkPolicy hub-indexer',
      'Deployment hub-indexer',
    ]);
  });

  test('the network policies let the indexer reach only DNS and NATS, and let only scrapers reach the indexer', () => {
    const ports = (made: Plan) =>
      specOf(made, 'NetworkPolicy', 'hub-indexer').egress.flatMap(({ ports }) =>
        ports.map(({ port }) => port),
      );
    expect([ports(planned()), ports(planned(external))]).toEqual([
      [53, 53, 5353, 5353, 4222],
      [53, 53, 5353, 5353, 4333],
    ]);
    const http = [{ podSelector: { matchLabels: { role: 'prometheus' } } }];
    expect(specOf(planned({ networkPolicy: { http } }), 'NetworkPolicy', 'hub-indexer').ingress).toEqual([
      { from: http, ports: [{ protocol: 'TCP', port: 8080 }] },
    ]);
    const { podSelector, policyTypes, ingress } = specOf(
      planned({ monitoring: { public: false } }),
      'NetworkPolicy',
      'hub-indexer',
    );
    expect([policyTypes, ingress]).toEqual([['Ingress', 'Egress'], undefined]);
    expect(specOf(planned(), 'NetworkPolicy', 'hub-nats').ingress[0].from).toContainEqual({ podSelector });
  });
});

test.each([
  [true, ['Service', 'ServiceMonitor']],
  [false, []],
])('with public metrics %s, the indexer is scraped through %j', (isPublic, more) => {
  const kinds = { ...newClusterSnapshot(cluster()).kinds, serviceMonitor: true };
  const monitoring = { public: isPublic, serviceMonitor: { enabled: true } };
  expect(indexerKinds(planned({ monitoring }, CURRENT, { kinds }).apply)).toEqual([...ALL, ...more]);
});

describe('the HTTP API', () => {
  test("the Service forwards to the brokers' public HTTP port, which the peers of the gRPC port may reach", () => {
    const agents = [{ podSelector: { matchLabels: { role: 'agent' } } }];
    const made = planned({ networkPolicy: { agents, http: [{ podSelector: {} }] } });
    const { targetPort } = specOf(made, 'Service', 'hub').ports.find(({ port }) => port === 8080);
    const { ports } = specOf(made, 'StatefulSet', 'hub-default').template.spec.containers[0];
    const { containerPort } = ports.find(({ name }) => name === targetPort);
    expect(parse(fileOf(made, 'hub-default')).http).toMatchObject({ port: containerPort, privatePort: 8080 });
    expect(specOf(made, 'NetworkPolicy', 'hub-brokers').ingress).toContainEqual({
      from: agents,
      ports: [{ protocol: 'TCP', port: containerPort }],
    });
  });

  test.each([{ httpPort: 0 }, { port: 8080 }, { type: 'LoadBalancer' }, { type: 'NodePort' }])(
    'with spec.service %j the Service has only its gRPC port',
    (service) => {
      expect(specOf(planned({ service }), 'Service', 'hub').ports).toMatchObject([{ name: 'grpc' }]);
    },
  );

  test('a load balancer has the HTTP port that the spec names', () => {
    const made = planned({ service: { type: 'LoadBalancer', httpPort: 443 } });
    expect(specOf(made, 'Service', 'hub').ports).toMatchObject([
      { name: 'grpc' },
      { name: 'http', port: 443 },
    ]);
  });

  test('spec.config.http sets CORS origins, but not the ports', () => {
    const http = { corsOrigins: 'https://app.example.org', port: 1, privatePort: 2 };
    expect(parse(fileOf(planned({ config: { http } }), 'hub-default')).http).toMatchObject({
      ...http,
      port: 50_080,
      privatePort: 8080,
    });
  });
});
