import { describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { plan } from '../../../operator/plan/plan.ts';
import type { Plan } from '../../../operator/plan/plan.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import type { Child } from '../../../operator/plan/resources/child.ts';
import { generatedSecrets } from '../../../operator/plan/resources/secrets.ts';
import { loadConfig } from '../../../src/config/load.ts';
import type { PodView } from '../../../operator/plan/pod-view.ts';
import { formatTime } from '../../../operator/plan/format.ts';
import { brokerReports, cluster, existingSecrets, NATS_KEYS, pod, SERVING, shard, START } from './support.ts';
import { runningCluster, withBrokers } from './running-cluster.ts';

function snapshot(spec: object = {}, overrides: Partial<Snapshot> = {}): Snapshot {
  let tokens = 0;
  return {
    now: START,
    cluster: cluster({ replicas: 3, ...spec }),
    kinds: {
      serviceMonitor: true,
      prometheusRule: true,
      certificate: true,
      ingress: true,
      gatewayRoutes: true,
      cronJob: true,
    },
    defaultImages: { broker: 'agenthub:1', nats: 'nats:2.12' },
    children: [],
    pods: {},
    natsPods: [],
    foreignAutoscalers: [],
    blockers: [],
    token: () => `token-${++tokens}-of-16-letters`,
    natsSeed: () => `SU-${++tokens}`,
    routePasswords: () => ({}),
    natsKeys: NATS_KEYS,
    ...overrides,
    secrets: { ...existingSecrets(), ...overrides.secrets },
  };
}

const named = ({ apply }: Plan, kind: string, name?: string): Child => {
  const found = apply.find(
    (object) => object.kind === kind && (name === undefined || object.metadata.name === name),
  );
  if (found === undefined) throw new Error(`the plan has no ${kind} ${name ?? ''}`);
  return found;
};

interface Template {
  readonly metadata: { readonly annotations: Record<string, string> };
  readonly spec: {
    readonly containers: readonly Record<string, unknown>[];
    readonly [member: string]: unknown;
  };
}
const templateOf = (set: Child): Template => (set.spec as { template: Template }).template;
const revisionOf = (planned: Plan, set = 'hub-default'): string =>
  templateOf(named(planned, 'StatefulSet', set)).metadata.annotations['agenthub.io/revision']!;

test('the generated Secrets have the names and keys that the docs use to move a cluster', () => {
  const made = generatedSecrets(cluster(), {
    token: () => '',
    natsSeed: () => '',
    routePasswords: () => ({}),
  }).flatMap((secret) =>
    Object.keys({ ...(secret['data'] as object), ...(secret['stringData'] as object) }).map(
      (key) => `${secret.metadata.name} ${key}`,
    ),
  );
  const read = readFileSync('docs/operating/migrating.md', 'utf8').matchAll(/secret (hub)3?(-\S+ \w[\w-]+)/g);
  const names = [...read].map(([, name, rest]) => `${name}${rest}`);
  expect(names).toHaveLength(2);
  expect(made).toEqual(expect.arrayContaining(names));
});

test.each([
  [[3], 'shard 3 alone has more than 50,000 tasks/s'],
  [[0, 3, 4], 'shards 0, 3 and 4 each have more than 50,000 tasks/s'],
])('ShardHot names the hot shards %j', (hot, message) => {
  const shards = hot.map((number) => shard(number, 60_000));
  const pods = { default: [pod(0, { reports: brokerReports('a', { shards }) })] };
  const { conditions } = plan(snapshot({}, { pods })).status;
  expect(conditions?.find(({ type }) => type === 'ShardHot')?.message).toContain(message);
});

test.each([
  [{ name: 'type:ocr' }, '(the busiest mailbox of shard 3 is "type:ocr")'],
  [{ name: 'a\u001b[2J', namespace: 'acme' }, 'is "a\\u001b[2J" in namespace acme)'],
])('ShardHot names the busiest mailbox %j of a hot shard, and of no other', (busiestMailbox, text) => {
  const shards = [
    { ...shard(2, 10), busiestMailbox: { name: 'quiet' } },
    { ...shard(3, 60_000), busiestMailbox },
  ];
  const pods = { default: [pod(0, { reports: brokerReports('a', { shards }) })] };
  const { conditions } = plan(snapshot({}, { pods })).status;
  const message = conditions?.find(({ type }) => type === 'ShardHot')?.message;
  expect(message).toContain(text);
  expect(message).not.toContain('quiet');
});

test.each([
  [10, 2000],
  [60, 6000],
  [86_400, 15_000],
])(
  'a cluster whose pods have been unschedulable for %i s is reconciled again after %i ms',
  (seconds, requeueAfterMs) => {
    const since = {
      lastTransitionTime: formatTime(START - seconds * 1000),
      reason: 'Unschedulable',
      message: '',
    };
    const status = { conditions: [{ type: 'Ready', status: 'False', ...since }] };
    const problem = { reason: 'Unschedulable', message: '0/3 nodes are available' };
    const pods = [0, 1, 2].map((ordinal) =>
      pod(ordinal, { ready: false, running: false, reports: {}, problem }),
    );
    const overrides = { cluster: cluster({}, { status }), pods: { default: pods }, natsPods: pods };
    expect(plan(snapshot({}, overrides)).requeueAfterMs).toBe(requeueAfterMs);
  },
);

test.each([
  ['its minimum by default', {}, 2],
  ['a higher minimum', { pools: [{ name: 'default', minReplicas: 4 }] }, 4],
  ['the number in the spec', { replicas: 3 }, 3],
])('a new cluster starts with %s', (_, spec, brokers) => {
  expect(plan(snapshot({}, { cluster: cluster(spec) })).status.desiredBrokers).toBe(brokers);
});

test('an update that waits for a Secret is not reported as paused by the user', () => {
  const pods = { default: [0, 1, 2].map((ordinal) => pod(ordinal, { revision: 'old' })) };
  const { conditions } = plan(snapshot({ auth: { tokens: { secretName: 'none' } } }, { pods })).status;
  expect(conditions?.find(({ type }) => type === 'Progressing')?.message).toBe(
    'the update waits for required Secrets, 3 pods of 3 still to be replaced',
  );
});

test('neither the phase nor the condition is Ready while an OnDelete update waits for the user', () => {
  const { pods } = withBrokers(runningCluster(), () => ({ revision: 'old' }));
  const external = { nats: { external: { servers: ['nats:4222'] } } };
  const spec = { ...external, update: { strategy: 'OnDelete' } };
  const { apply } = plan(snapshot(spec));
  const { status } = plan(snapshot(spec, { children: apply, pods }));
  expect(status.conditions?.[0]).toMatchObject({ type: 'Ready', status: 'False', reason: 'UpdateManual' });
  expect(status.phase).toBe('Paused');
});

test('an unresponsive broker is reported as CapacityStale even without autoscaling', () => {
  const failure = 'GET /capacity: no answer within 3 s';
  const pods = { default: [pod(0, { reports: { failure } }), pod(1), pod(2)] };
  const { conditions } = plan(snapshot({ autoscaling: { mode: 'Manual' } }, { pods })).status;
  const stale = conditions?.find(({ type }) => type === 'CapacityStale');
  expect(stale).toMatchObject({ status: 'True', message: expect.stringContaining(failure) });
  expect(stale?.message).toContain('spec.networkPolicy.http');
});

test.each([
  [false, 'True'],
  [true, 'False'],
])(
  'a drained broker does not respond; its pod is being deleted: %s; CapacityStale is %s',
  (deleting, status) => {
    const drained = withBrokers(runningCluster(), ({ ordinal, reports }) => {
      const last = { capacity: { ...reports.capacity!, draining: true }, receivedAt: START - 600_000 };
      return ordinal === 2 && { ready: false, deleting, reports: { ...last, failure: 'ECONNREFUSED' } };
    });
    expect(plan(drained).status.conditions?.find(({ type }) => type === 'CapacityStale')?.status).toBe(
      status,
    );
  },
);

test('brokers on lost nodes are force-deleted after a minute, unless most nodes seem lost', () => {
  const lost = { node: 'node-2', ready: false, nodeLostSince: START - 61_000 };
  const removed = (natsPods: readonly PodView[], ...brokers: PodView[]) =>
    plan(snapshot({}, { pods: { default: brokers }, natsPods })).removePods.map(({ pod, force }) => [
      pod.name,
      force,
    ]);
  // Even if it is the only broker.
  expect(removed([pod(0), pod(1, lost), pod(2)], pod(0, lost))).toEqual([['hub-default-0', true]]);
  expect(removed([pod(0, lost)], pod(0, lost))).toEqual([]);
  expect(removed([pod(0, lost)], pod(0, { ...lost, deleting: true }))).toEqual([['hub-default-0', true]]);
});

describe('a pod that stays unready without a reason from Kubernetes', () => {
  const waiting = { ready: false, running: false, reports: {} };
  const degraded = (pods: readonly PodView[], natsPods: readonly PodView[] = []) =>
    plan(snapshot({}, { pods: { default: pods }, natsPods })).status.conditions?.find(
      ({ type }) => type === 'Degraded',
    );

  test('is reported after the progress deadline', () => {
    const young = pod(1, { ...waiting, createdAt: START - 60_000, since: START - 60_000 });
    expect(degraded([pod(0), young, pod(2)])).toMatchObject({ status: 'False' });
    expect(degraded([pod(0), pod(1, waiting), pod(2)])).toMatchObject({
      reason: 'NotReady',
      message:
        'hub-default-1 is failing, NotReady: not ready within 300 s; see kubectl describe pod and kubectl logs',
    });
    // A terminating pod may take as long as its workers need.
    expect(degraded([pod(0), pod(1, { ...waiting, deleting: true }), pod(2)])).toMatchObject({
      status: 'False',
    });
  });

  test('is reported as NodeLost if it is a NATS server on a lost node', () => {
    const lost = pod(0, { ...waiting, name: 'hub-nats-0', deleting: true, nodeLostSince: START - 61_000 });
    expect(degraded([], [lost])).toMatchObject({
      reason: 'NodeLost',
      message: expect.stringContaining(
        'node-1 is unreachable; restore the node or, if it is permanently lost',
      ),
    });
  });
});

test('the remedy for an unbound volume claim does not suggest changing an immutable field', () => {
  const message = 'pod has unbound immediate PersistentVolumeClaims';
  const waiting = pod(0, { ready: false, running: false, problem: { reason: 'Unschedulable', message } });
  const { conditions } = plan(snapshot({}, { natsPods: [waiting] })).status;
  const said = conditions?.find(({ type }) => type === 'Degraded')?.message;
  expect(said).toContain('create the storage class that it names, or a default one');
  // This field is immutable.
  expect(said).not.toContain('storageClassName');
});

describe('a new cluster', () => {
  const planned = plan(snapshot());
  const first = plan({ ...snapshot(), secrets: {}, natsKeys: undefined });

  test('gets its Secrets before its StatefulSets', () => {
    expect(first.create.map(({ kind, metadata }) => `${kind} ${metadata.name}`)).toEqual([
      'Secret hub-internal',
      'Secret hub-nats-credentials',
      'Secret hub-nats-system',
      'Secret hub-nats-routes',
      'Secret hub-agent-token',
    ]);
    expect(first.apply.filter(({ kind }) => kind === 'StatefulSet')).toEqual([]);
    expect(first.requeueAfterMs).toBe(0);
  });

  test('gets all its objects, dependencies first', () => {
    expect(
      planned.apply.map(({ kind, metadata }) => `${kind} ${metadata.name.replace(/-[a-z0-9]{10}$/, '-#')}`),
    ).toEqual([
      'ServiceAccount hub-broker',
      'Service hub',
      'Service hub-brokers',
      'NetworkPolicy hub-brokers',
      'Service hub-nats',
      'Service hub-nats-peers',
      'PodDisruptionBudget hub-nats',
      'NetworkPolicy hub-nats',
      'ConfigMap hub-nats-#',
      'StatefulSet hub-nats',
      'PodDisruptionBudget hub-default',
      'ConfigMap hub-default-#',
      'StatefulSet hub-default',
    ]);
  });

  test('owns all its objects except the agent token, so that they are garbage-collected with it', () => {
    const owner = { kind: 'BrokerCluster', name: 'hub', uid: 'cluster-uid', controller: true };
    for (const { metadata } of [...planned.apply, ...first.create]) {
      expect(metadata.ownerReferences).toEqual(
        metadata.name === 'hub-agent-token' ? undefined : [expect.objectContaining(owner)],
      );
      expect(metadata.namespace).toBe('agents');
    }
  });

  test('reports its phase and conditions', () => {
    expect(planned.status).toMatchObject({
      phase: 'Creating',
      ready: '0/3',
      desiredBrokers: 3,
      natsReady: '0/3',
      endpoint: 'hub.agents.svc:50051',
    });
    const is = Object.fromEntries(planned.status.conditions!.map(({ type, status }) => [type, status]));
    expect(is).toEqual({
      Ready: 'False',
      Available: 'False',
      Progressing: 'True',
      Degraded: 'False',
      ScalingActive: 'False',
      CapacityStale: 'False',
      ShardHot: 'False',
      ShardsServed: 'Unknown',
      NatsColocated: 'False',
      IndexerUnavailable: 'Unknown',
      Draining: 'False',
    });
  });

  test('has pods that meet the restricted Pod Security Standard', () => {
    for (const set of ['hub-default', 'hub-nats']) {
      const { spec } = templateOf(named(planned, 'StatefulSet', set));
      expect(spec).toMatchObject({
        automountServiceAccountToken: false,
        securityContext: {
          runAsNonRoot: true,
          runAsUser: 65_532,
          seccompProfile: { type: 'RuntimeDefault' },
        },
        containers: [
          {
            securityContext: {
              allowPrivilegeEscalation: false,
              readOnlyRootFilesystem: true,
              capabilities: { drop: ['ALL'] },
            },
          },
        ],
      });
    }
  });

  test('generates its tokens and seeds only once', () => {
    const [internal, credentials, system, , agent] = first.create;
    expect(internal).toHaveProperty('stringData', { 'admin-token': 'token-1-of-16-letters' });
    const seed = Buffer.from('SU-2').toString('base64');
    expect(credentials).toHaveProperty('data', { seed, rotation: '' });
    expect(system).toHaveProperty('stringData', { seed: 'SU-3' });
    expect(agent).toHaveProperty('stringData', { token: 'token-4-of-16-letters' });
    expect(plan(snapshot()).create).toEqual([]);
    // Unusable Secrets are not regenerated either: the user must decide.
    const broken = plan(snapshot({}, { natsKeys: undefined }));
    expect(broken.create).toEqual([]);
    expect(broken.apply.filter(({ kind }) => kind === 'StatefulSet')).toEqual([]);
    expect(broken.status.conditions).toContainEqual(
      expect.objectContaining({ type: 'Degraded', status: 'True', reason: 'NatsCredentialsBroken' }),
    );
  });
});

test('a change of a mounted Secret replaces no brokers, because they reload the files', () => {
  const key = (secretName: string) => ({ secretName });
  const spec = {
    auth: {
      tokens: key('s'),
      adminTokens: key('s'),
      policy: key('s'),
      namespaces: key('s'),
      jwt: { issuer: 'i', jwks: key('s') },
      clientCertificates: {},
    },
    tls: { secretName: 's', clientCa: key('s') },
    webhookSecrets: key('s'),
    nats: {
      external: { servers: ['nats:4222'], userPassword: 's', tls: { ca: key('s'), certificate: 's' } },
    },
  };
  const keys = [
    'tokens',
    'policy.yaml',
    'namespaces.yaml',
    'secrets',
    'jwks.json',
    'ca.crt',
    'tls.crt',
    'tls.key',
    'username',
    'password',
  ];
  const set = (fingerprint: string): Child =>
    named(plan(snapshot(spec, { secrets: { s: { keys, fingerprint } } })), 'StatefulSet', 'hub-default');
  expect(set('2')).toEqual(set('1'));
  for (const folder of [
    'tokens',
    'admin-tokens',
    'policy',
    'namespaces',
    'jwks',
    'tls',
    'client-ca',
    'webhook-secrets',
    'nats',
  ]) {
    expect(JSON.stringify(set('1'))).toContain(`"/etc/agenthub/${folder}"`);
  }
});

describe('the configuration of a broker', () => {
  const key = (secretName: string) => ({ secretName });
  const nats = (external: object) => ({ nats: { external: { servers: ['nats:4222'], ...external } } });
  const present = Object.fromEntries(
    ['t', 'a', 'p', 'tls', 'ca', 'n', 'c', 'hub-tls'].map((name) => [
      name,
      {
        keys: [
          'tokens',
          'policy.yaml',
          'namespaces.yaml',
          'secrets',
          'jwks.json',
          'tls.crt',
          'tls.key',
          'ca.crt',
          'user.creds',
          'username',
          'password',
        ],
        fingerprint: '1',
      },
    ]),
  );

  test.each<[string, object, object?]>([
    ['with defaults', {}],
    [
      'with tokens and certificates',
      {
        auth: { tokens: key('t'), adminTokens: key('a'), policy: key('p') },
        tls: { secretName: 'tls', clientCa: key('ca') },
      },
    ],
    ['with anonymous access', { auth: { anonymous: true } }],
    [
      'with JWTs, service accounts and client certificates',
      {
        auth: {
          jwt: { issuer: 'https://id.example.org', jwksUrl: 'https://id.example.org/keys', ca: key('ca') },
          policy: key('p'),
          serviceAccounts: {},
          clientCertificates: { name: 'uri', required: false },
        },
        tls: { issuerRef: { name: 'house' }, clientCa: key('ca') },
      },
    ],
    [
      'with a JWKS in a Secret',
      {
        auth: {
          policy: key('p'),
          jwt: { issuer: 'i', audience: ['a', 'b'], jwks: key('p'), groupsClaim: 'roles' },
        },
      },
    ],
    [
      'with namespaces',
      {
        auth: {
          jwt: { issuer: 'i', jwks: key('p'), namespaceClaim: 'tenant' },
          policy: key('p'),
          serviceAccounts: { namespaced: true },
          namespaces: key('p'),
        },
      },
      {
        auth: { namespacesFile: '/etc/agenthub/namespaces/namespaces.yaml' },
        jwt: { namespaceClaim: 'tenant' },
        serviceAccounts: { namespaced: true },
      },
    ],
    [
      'with webhooks',
      { webhookSecrets: key('p'), config: { webhooks: { allow: ['https://hooks.test'] } } },
      { webhooks: { allow: ['https://hooks.test'], secretsFile: '/etc/agenthub/webhook-secrets/secrets' } },
    ],
    [
      'with managed NATS over TLS',
      { nats: { managed: { tls: { secretName: 'hub-tls' } } } },
      { nats: { tls: true, caFile: '/etc/agenthub/nats/ca.crt', replicas: 3 } },
    ],
    ['with external NATS', nats({ credentials: key('n'), tls: { ca: key('ca'), certificate: 'c' } })],
    [
      'with external NATS that starts with the TLS handshake',
      nats({ tls: { handshakeFirst: true } }),
      { nats: { tls: true, tlsFirst: true } },
    ],
    ['with a user and password for external NATS', nats({ userPassword: 'n', streamPrefix: 'mine' })],
    [
      'with user settings',
      {
        config: { limits: { taskBytes: '1MiB' }, log: { level: 'debug' } },
        shards: 64,
        durability: { sync: 'always' },
      },
    ],
  ])('%s is accepted by the broker', (_, spec, said = {}) => {
    const planned = plan(snapshot(spec, { secrets: present, issuer: 'https://kubernetes.default.svc' }));
    const set = templateOf(named(planned, 'StatefulSet', 'hub-default'));
    const map = planned.apply.find(
      ({ kind, metadata }) => kind === 'ConfigMap' && metadata.name.startsWith('hub-default-'),
    )!;
    const text = (map as unknown as { data: Record<string, string> }).data['agenthub.yaml']!;
    const folder = mkdtempSync(join(tmpdir(), 'opplan-'));
    try {
      const tokens = join(folder, 'tokens');
      writeFileSync(tokens, 'a-token-of-some-length\n');
      const file = join(folder, 'agenthub.yaml');
      writeFileSync(file, text.replaceAll(/\/etc\/agenthub\/(admin-)?tokens\/tokens/g, tokens));
      const variables = (set.spec.containers[0]!['env'] as { name: string; value?: string }[])
        .filter(({ name }) => name !== 'AGENTHUB_CONFIG')
        .map(({ name, value = 'a-secret-of-some-length' }) => [name, value]);
      const { config } = loadConfig({
        file,
        env: Object.fromEntries(variables) as Record<string, string>,
        flags: {},
      });
      expect(config).toMatchObject({
        grpc: { host: '0.0.0.0', port: 50_051 },
        data: { log: 'jetstream' },
        nats: { replicas: 3 },
        shards: (spec as { shards?: number }).shards ?? 16,
        ...said,
      });
    } finally {
      rmSync(folder, { recursive: true });
    }
  });

  test('has a unique stream prefix on shared NATS servers', () => {
    const prefix = (namespace: string, name: string): unknown => {
      const made = cluster(nats({}));
      const metadata = { ...made.metadata, namespace, name };
      const planned = plan(snapshot({}, { cluster: { ...made, metadata }, secrets: existingSecrets(name) }));
      const { data } = named(planned, 'ConfigMap') as unknown as { data: Record<string, string> };
      return (parse(data['agenthub.yaml']!) as { nats: { streamPrefix: string } }).nats.streamPrefix;
    };
    expect(prefix('agents-prod', 'hub')).not.toBe(prefix('agents', 'prod-hub'));
    const long = 'a-namespace-with-a-long-name';
    expect(prefix(long, 'hub-1')).not.toBe(prefix(long, 'hub-2'));
    expect(prefix(long, 'hub-1')).toMatch(/^[\w-]{32}$/);
  });

  const documentOf = ({ apply }: Plan): unknown => {
    const map = apply.find(
      ({ kind, metadata }) => kind === 'ConfigMap' && metadata.name.startsWith('hub-default-'),
    ) as unknown as { data: Record<string, string> };
    return parse(map.data['agenthub.yaml']!);
  };

  test('listens on all addresses, including on IPv6-only pods', () => {
    for (const [ipv6, host] of [
      [false, '0.0.0.0'],
      [true, '::'],
    ] as const)
      expect(documentOf(plan(snapshot({}, { ipv6 })))).toMatchObject({ grpc: { host }, http: { host } });
  });

  test('has an HTTP body limit large enough for placement rules', () => {
    expect(documentOf(plan(snapshot()))).toMatchObject({ http: { maxBodyBytes: '1MiB' } });
  });

  test("prefers the operator's settings to spec.config", () => {
    const config = { grpc: { port: 1, keepaliveMs: '1m' }, metrics: { public: false } };
    expect(documentOf(plan(snapshot({ config })))).toMatchObject({
      grpc: { port: 50_051, keepaliveMs: '1m' },
      metrics: { public: true },
    });
  });

  test.each([
    [10, '5s'],
    [17, '12s'],
    [90, '15s'],
  ])('has a stop deadline within a grace period of %i s', (terminationGracePeriodSeconds, deadlineMs) => {
    const planned = plan(snapshot({ drain: { terminationGracePeriodSeconds } }));
    expect(documentOf(planned)).toMatchObject({ stop: { deadlineMs } });
  });
});

describe('pod replacement', () => {
  test('an operator upgrade replaces no pods, because the revision of a spec never changes', () => {
    // The API server has added this default to the specs of the previous release.
    const stored = { durability: { sync: 'interval' } };
    const full = {
      ...stored,
      auth: { serviceAccounts: { issuer: 'kubernetes' } },
      config: { limits: { batchTasks: 5000 } },
      nats: { managed: { tls: { secretName: 'tls' } } },
      tls: { secretName: 'tls' },
    };
    const secrets = { tls: { keys: ['tls.crt', 'tls.key', 'ca.crt'], fingerprint: 'tls' } };
    // A StatefulSet with an alias keeps the revision of its pods.
    const set = {
      apiVersion: 'apps/v1',
      kind: 'StatefulSet',
      metadata: {
        name: 'hub-default',
        annotations: { 'agenthub.io/revision-alias': 'qkot4rtdzi=9trzkghgms' },
      },
      spec: { template: { metadata: { annotations: { 'agenthub.io/revision': '9trzkghgms' } } } },
    };
    const pods = { default: [pod(0, { revision: '9trzkghgms' })] };
    const revisions = [snapshot(stored), snapshot(full, { secrets, children: [set], pods })].flatMap(
      (released) => {
        const planned = plan({ ...released, children: plan(released).apply });
        return [revisionOf(planned), revisionOf(planned, 'hub-nats')];
      },
    );
    // A new field of the spec must be left out of the revisions while it has its default.
    expect(revisions.join(' ')).toBe('xmf3ayfnd5 6j4yljdlwy 9trzkghgms whbc7rswg3');
    expect(revisionOf(plan(snapshot(full, { secrets })))).toBe('qkot4rtdzi');
  });

  test('an operator with different default images replaces no pods', () => {
    const first = plan(snapshot());
    const children = first.apply.map((object) => ({ ...object }));
    const later = plan(snapshot({}, { children, defaultImages: { broker: 'agenthub:2', nats: 'nats:3' } }));
    expect(revisionOf(later)).toBe(revisionOf(first));
    expect(revisionOf(later, 'hub-nats')).toBe(revisionOf(first, 'hub-nats'));
    expect(templateOf(named(later, 'StatefulSet', 'hub-default')).spec.containers[0]).toMatchObject({
      image: 'agenthub:1',
    });
  });

  test("a new pool gets the image of the existing pools, not the operator's default", () => {
    const children = plan(snapshot()).apply;
    const second = { name: 'ocr', rules: [{ taskTypes: 'ocr-*' }] };
    const defaultImages = { broker: 'agenthub:2', nats: 'nats:3' };
    const later = plan(snapshot({ pools: [{ name: 'default' }, second] }, { children, defaultImages }));
    expect(templateOf(named(later, 'StatefulSet', 'hub-ocr')).spec.containers[0]).toMatchObject({
      image: 'agenthub:1',
    });
  });

  test('a webhook that adds digests to images replaces no pods', () => {
    const first = plan(snapshot());
    const text = JSON.stringify(first.apply).replaceAll(/"image":"([^"]+)"/g, '"image":"$1@sha256:0"');
    const later = plan(snapshot({}, { children: JSON.parse(text) as Child[] }));
    expect(text).toContain('agenthub:1@sha256:0');
    expect(later.apply).toEqual(first.apply);
  });

  test.each<[string, object]>([
    ['image', { image: 'agenthub:2' }],
    ['configuration', { config: { limits: { taskBytes: '1MiB' } } }],
    ['resources', { pools: [{ name: 'default', resources: { requests: { cpu: '2' } } }] }],
    ['pod template', { podTemplate: { spec: { hostAliases: [] } } }],
    ['Secret reference', { auth: { tokens: { secretName: 't' } } }],
  ])('a change of the %s replaces all brokers', (_, spec) => {
    const secrets = { t: { keys: ['tokens'], fingerprint: '1' } };
    expect(revisionOf(plan(snapshot(spec, { secrets })))).not.toBe(revisionOf(plan(snapshot())));
  });

  test.each<[string, object]>([
    ['number of brokers', { replicas: 5 }],
    ['bounds', { pools: [{ name: 'default', maxReplicas: 5 }] }],
    ['autoscaling target', { autoscaling: { targets: { agents: 5 } } }],
    ['drain deadline', { drain: { deadlineSeconds: 5 } }],
    ['port of the Service', { service: { port: 443 } }],
  ])('a change of the %s replaces no brokers', (_, spec) => {
    expect(revisionOf(plan(snapshot(spec)))).toBe(revisionOf(plan(snapshot())));
  });

  test('deleting an unused agent token replaces no brokers', () => {
    const spec = { auth: { anonymous: true } };
    const without = { ...existingSecrets() };
    delete (without as Record<string, unknown>)['hub-agent-token'];
    expect(revisionOf(plan({ ...snapshot(spec), secrets: without }))).toBe(revisionOf(plan(snapshot(spec))));
  });

  test('changing a token in an environment variable replaces all brokers', () => {
    const secret = (fingerprint: string) => ({ 'hub-agent-token': { keys: ['token'], fingerprint } });
    const [one, other] = ['1', '2'].map((each) => revisionOf(plan(snapshot({}, { secrets: secret(each) }))));
    expect(one).not.toBe(other);
  });

  test('brokers that reject the admin token are replaced without a drain', () => {
    const secrets = { 'hub-internal': { keys: ['admin-token'], fingerprint: 'other' } };
    const children = plan(snapshot({}, { secrets })).apply;
    const brokers = [0, 1, 2].map((ordinal) => pod(ordinal, { reports: { rejectsToken: true } }));
    const { evacuate, removePods } = plan(snapshot({}, { secrets, children, pods: { default: brokers } }));
    expect([evacuate, removePods.map(({ pod }) => pod.name)]).toEqual([[], ['hub-default-2']]);
  });

  test('a renewed certificate of managed NATS replaces the servers, but no brokers', () => {
    const renewed = (fingerprint: string): Plan => {
      const keys = ['tls.crt', 'tls.key', 'ca.crt'];
      return plan(
        snapshot(
          { nats: { managed: { tls: { secretName: 's' } } } },
          { secrets: { s: { keys, fingerprint } } },
        ),
      );
    };
    const [one, other] = [renewed('1'), renewed('2')];
    expect(revisionOf(one, 'hub-nats')).not.toBe(revisionOf(other, 'hub-nats'));
    expect(revisionOf(one)).toBe(revisionOf(other));
  });

  test('no pod is replaced while the API server rejects the new pod template', () => {
    const former = plan(snapshot());
    const changed = { config: { log: { level: 'debug' } }, durability: { sync: 'interval' } };
    const running = [0, 1, 2].map((ordinal) => pod(ordinal, { revision: revisionOf(former) }));
    const servers = running.map((server) => ({ ...server, revision: revisionOf(former, 'hub-nats') }));
    const planWith = (children: readonly Child[]): Plan =>
      plan(snapshot(changed, { children, pods: { default: running }, natsPods: servers }));
    const refused = planWith(former.apply);
    expect(refused).toMatchObject({ removePods: [], evacuate: [] });
    expect(planWith(refused.apply).removePods).toHaveLength(1);
  });

  test('the restart annotation replaces all brokers', () => {
    const restarted = cluster({}, { annotations: { 'agenthub.io/restart': 'today' } });
    expect(revisionOf(plan(snapshot({}, { cluster: restarted })))).not.toBe(revisionOf(plan(snapshot())));
  });
});

describe('problems that the user must fix', () => {
  const degraded = (planned: Plan) => planned.status.conditions!.find(({ type }) => type === 'Degraded');

  test('a missing Secret leaves the pods unchanged, and is reported with its remedy', () => {
    const planned = plan(snapshot({ tls: { secretName: 'cert' } }));
    expect(degraded(planned)).toMatchObject({
      status: 'True',
      reason: 'SecretNotFound',
      message:
        'spec.tls.secretName: Secret cert not found in namespace agents; create it with the key tls.crt and tls.key',
    });
    expect(
      planned.apply.some(({ metadata, kind }) => kind === 'StatefulSet' && metadata.name === 'hub-default'),
    ).toBe(false);
    expect(planned.events).toContainEqual(
      expect.objectContaining({ type: 'Warning', reason: 'SecretNotFound' }),
    );
  });

  test('a missing key in a Secret is reported with the existing keys', () => {
    const secrets = { cert: { keys: ['tls.crt', 'key.pem'], fingerprint: '' } };
    expect(degraded(plan(snapshot({ tls: { secretName: 'cert' } }, { secrets })))).toMatchObject({
      reason: 'SecretKeyNotFound',
      message:
        'spec.tls.secretName: Secret cert has no value for the key tls.key; its keys: tls.crt, key.pem',
    });
  });

  describe('a cert-manager certificate', () => {
    const spec = {
      tls: { issuerRef: { name: 'house', kind: 'ClusterIssuer' }, dnsNames: ['hub.example.org'] },
    };
    const kinds = {
      serviceMonitor: false,
      prometheusRule: false,
      certificate: false,
      ingress: false,
      gatewayRoutes: false,
      cronJob: false,
    };

    test('is reported with a remedy if cert-manager is not installed', () => {
      const planned = plan(snapshot(spec, { kinds }));
      expect(degraded(planned)).toMatchObject({
        reason: 'CertManagerNotFound',
        message: expect.stringContaining('install cert-manager, or name a Secret in spec.tls.secretName'),
      });
      expect(planned.apply.some(({ kind }) => kind === 'Certificate')).toBe(false);
    });

    test('is requested, and pods wait until it is issued', () => {
      const planned = plan(snapshot(spec));
      expect(named(planned, 'Certificate', 'hub-tls').spec).toMatchObject({
        secretName: 'hub-tls',
        issuerRef: { name: 'house', kind: 'ClusterIssuer', group: 'cert-manager.io' },
        dnsNames: expect.arrayContaining(['hub.agents.svc', '*.hub-brokers.agents.svc', 'hub.example.org']),
      });
      expect(planned.apply.some(({ kind }) => kind === 'StatefulSet')).toBe(false);
      expect(degraded(planned)).toMatchObject({ reason: 'CertificateNotIssued' });
      const refused = {
        ...named(planned, 'Certificate'),
        status: { conditions: [{ type: 'Ready', status: 'False', message: 'no such issuer' }] },
      };
      expect(degraded(plan(snapshot(spec, { children: [refused] })))?.message).toContain('(no such issuer)');
    });

    test('is mounted by the brokers once it is issued', () => {
      const secrets = { 'hub-tls': { keys: ['ca.crt', 'tls.crt', 'tls.key'], fingerprint: '1' } };
      const planned = plan(snapshot(spec, { secrets }));
      expect(degraded(planned)).toMatchObject({ status: 'False' });
      const { volumes } = templateOf(named(planned, 'StatefulSet', 'hub-default')).spec;
      expect(volumes).toContainEqual(
        expect.objectContaining({ secret: expect.objectContaining({ secretName: 'hub-tls' }) }),
      );
    });
  });

  test('an undiscoverable service account issuer is reported until the spec sets one', () => {
    const spec = { auth: { serviceAccounts: {} } };
    expect(degraded(plan(snapshot(spec)))).toMatchObject({ reason: 'IssuerUnknown' });
    expect(degraded(plan(snapshot(spec, { issuer: 'https://api' })))).toMatchObject({ status: 'False' });
    const said = plan(snapshot({ auth: { serviceAccounts: { issuer: 'https://api' } } }));
    expect(degraded(said)).toMatchObject({ status: 'False' });
    // Only with this feature do brokers get a token, which can only fetch the signing keys.
    const sources = (planned: Plan) =>
      JSON.stringify(templateOf(named(planned, 'StatefulSet', 'hub-default')).spec['volumes']);
    expect(sources(said)).toContain('serviceAccountToken');
    expect(sources(plan(snapshot()))).not.toContain('serviceAccountToken');
  });

  test('a problem of several brokers is reported once, with all their names', () => {
    const problem = { reason: 'CrashLoopBackOff', message: 'exit code 6 (Error): no' };
    const broken = (ordinal: number): PodView => pod(ordinal, { ready: false, problem });
    const pods = { default: [broken(2), broken(0), broken(1)] };
    const planned = plan(snapshot({}, { pods, natsPods: [pod(0), pod(1), pod(2)] }));
    expect(degraded(planned)).toMatchObject({
      message:
        'hub-default-0, hub-default-1 and hub-default-2 are failing, CrashLoopBackOff: exit code 6 (Error): no; ' +
        'see kubectl logs --previous of that pod',
    });
  });

  test('a replica count from kubectl scale that autoscaling ignores is reported', () => {
    const scalingMessage = (spec: object): string | undefined =>
      plan(snapshot(spec, { pods: { default: [pod(0), pod(1), pod(2)] } })).status.conditions?.find(
        ({ type }) => type === 'ScalingActive',
      )?.message;
    const pools = [{ name: 'default', maxReplicas: 3 }];
    expect(scalingMessage({ replicas: 3, pools })).not.toContain('spec.replicas');
    expect(scalingMessage({ replicas: 5, pools })).toContain('or autoscaling.mode to Manual');
  });

  test('a HorizontalPodAutoscaler that conflicts with autoscaling is reported', () => {
    const planned = plan(
      snapshot({}, { foreignAutoscalers: ['hub-hpa'], pods: { default: [pod(0), pod(1), pod(2)] } }),
    );
    expect(planned.status.conditions).toContainEqual(
      expect.objectContaining({
        type: 'ScalingActive',
        reason: 'ForeignAutoscaler',
        message: expect.stringContaining('hub-hpa'),
      }),
    );
  });
});

describe('an obsolete object', () => {
  test('is deleted if the cluster owns it and no pod uses it', () => {
    const first = plan(snapshot({ config: { log: { level: 'debug' } } }));
    const old = first.apply.filter(({ kind }) => kind === 'ConfigMap' || kind === 'NetworkPolicy');
    const foreign = {
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name: 'hub-notes', namespace: 'agents' },
    };
    const children = [...old, foreign];
    const gone = (planned: Plan) =>
      planned.removeObjects.map(({ kind, metadata }) => `${kind} ${metadata.name}`);
    const config = old.find(({ metadata }) => metadata.name.startsWith('hub-default-'))!.metadata.name;

    expect(gone(plan(snapshot({}, { children })))).toEqual([`ConfigMap ${config}`]);
    const pods = { default: [pod(0, { configMaps: [config] })] };
    expect(gone(plan(snapshot({}, { children, pods })))).toEqual([]);
    expect(gone(plan(snapshot({ networkPolicy: { enabled: false } }, { children, pods })))).toEqual([
      'NetworkPolicy hub-brokers',
      'NetworkPolicy hub-nats',
    ]);
  });
});

describe('pruning', () => {
  const made = plan(snapshot()).apply;
  const removed = (spec: object, overrides: Partial<Snapshot>): string[] =>
    plan({ ...snapshot(spec, { children: made, ...overrides }), ...overrides }).removeObjects.map(
      ({ kind, metadata }) => `${kind} ${metadata.name}`,
    );

  test.each([
    ['deleted', {}],
    ['damaged', existingSecrets()],
  ])('keeps the NATS objects even if the Secret with their keys is %s', (_, secrets) => {
    expect(removed({}, { secrets, natsKeys: undefined })).toEqual([]);
  });

  test("keeps the ConfigMap of a pod template that can't be updated yet, even without pods", () => {
    expect(
      removed({ config: { log: { level: 'debug' } }, auth: { tokens: { secretName: 'none' } } }, {}),
    ).toEqual([]);
  });

  test('keeps all objects of a removed pool until it is empty', () => {
    const second = { name: 'ocr', rules: [{ taskTypes: 'ocr-*' }] };
    const children = plan(snapshot({ pools: [{ name: 'default' }, second] })).apply;
    const ocr = children.filter(({ metadata }) => metadata.name.startsWith('hub-ocr'));
    expect(ocr.map(({ kind }) => kind)).toEqual(['PodDisruptionBudget', 'ConfigMap', 'StatefulSet']);
    expect(removed({}, { children: ocr })).toEqual([]);
  });
});

describe('the managed NATS servers', () => {
  const configOf = (spec: object): string => {
    const { apply } = plan(snapshot(spec));
    const map = apply.find(
      ({ kind, metadata }) => kind === 'ConfigMap' && metadata.name.startsWith('hub-nats-'),
    );
    return (map as unknown as { data: Record<string, string> }).data['nats.conf']!;
  };
  /** The value of a limit for the account, and for each server. */
  const limits = (text: string, name: string): (number | undefined)[] =>
    [`${name}`, `${name}_store`].map((key) => {
      const found = new RegExp(`\\b${key}: (\\d+)`).exec(text)?.[1];
      return found === undefined ? undefined : Number(found);
    });

  test('raise their storage limit only when all volumes have been expanded', () => {
    const GIB = 2 ** 30;
    const larger = { nats: { managed: { volume: { size: '20Gi' } } } };
    const children = plan(snapshot()).apply;
    const planWith = (...sizes: readonly (readonly [requested: number, capacity: number])[]): Plan => {
      const natsVolumes = sizes.map(([requested, capacity], ordinal) => ({
        ...{ claim: `data-hub-nats-${ordinal}`, requested: requested * GIB, capacity: capacity * GIB },
      }));
      return plan(snapshot(larger, { children, natsVolumes }));
    };
    const former = revisionOf(plan(snapshot()), 'hub-nats');

    const requested = planWith([20, 20], [10, 10], [20, 10]);
    expect(requested.enlarge).toEqual(['data-hub-nats-1']);
    expect(revisionOf(requested, 'hub-nats')).toBe(former);
    const grown = planWith([20, 20], [20, 20], [20, 21]);
    expect(grown.enlarge).toEqual([]);
    expect(revisionOf(grown, 'hub-nats')).not.toBe(former);
    // The volumeClaimTemplates of a StatefulSet are immutable.
    expect(named(grown, 'StatefulSet', 'hub-nats').spec).toHaveProperty(
      'volumeClaimTemplates.0.spec.resources.requests.storage',
      '10Gi',
    );
  });

  test('use lame duck mode only if clients have other servers to move to', () => {
    const lifecycleOf = (servers: number): unknown => {
      const planned = plan(snapshot({ durability: { replicas: 1 }, nats: { managed: { servers } } }));
      return templateOf(named(planned, 'StatefulSet', 'hub-nats')).spec.containers[0]!['lifecycle'];
    };
    expect(lifecycleOf(3)).toHaveProperty('preStop.exec');
    expect(lifecycleOf(1)).toEqual({ preStop: { sleep: { seconds: 10 } } });
  });

  test('prefer different nodes, as brokers do, even if nodes have no zone label', () => {
    const mine = {
      nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [] } },
    };
    const topology = { affinity: mine };
    const planned = plan(
      snapshot({ nats: { managed: { topology } }, pools: [{ name: 'default', topology }] }),
    );
    for (const set of ['hub-nats', 'hub-default']) {
      const { affinity, topologySpreadConstraints } = templateOf(named(planned, 'StatefulSet', set)).spec;
      // Kubernetes ignores all constraints with ScheduleAnyway on nodes that lack one of their labels.
      expect(topologySpreadConstraints).toBeUndefined();
      expect(affinity).toMatchObject(mine);
      expect(affinity).toHaveProperty(
        'podAntiAffinity.preferredDuringSchedulingIgnoredDuringExecution',
        ['topology.kubernetes.io/zone', 'kubernetes.io/hostname'].map((topologyKey) =>
          expect.objectContaining({ podAffinityTerm: expect.objectContaining({ topologyKey }) }),
        ),
      );
    }
  });

  test('derive the server and account limits of memory storage from their memory limit', () => {
    const resources = { limits: { memory: '1000M' } };
    const inMemory = configOf({ durability: { storage: 'memory' }, nats: { managed: { resources } } });
    expect(limits(inMemory, 'max_memory')).toEqual([1200e6, 400e6]);
    expect(limits(configOf({}), 'max_memory')).toEqual([undefined, undefined]);
  });
});

describe('egress policies', () => {
  const egressRules = (spec: object, name = 'hub-brokers'): EgressRule[] =>
    (named(plan(snapshot(spec)), 'NetworkPolicy', name).spec as { egress: EgressRule[] }).egress;
  interface EgressRule {
    readonly to?: readonly { readonly podSelector: { readonly matchLabels: Record<string, string> } }[];
    readonly ports?: readonly { readonly protocol: string; readonly port: number }[];
  }
  const anywhere = (spec: object): number[] =>
    egressRules(spec)
      .filter(({ to }) => to === undefined)
      .flatMap(({ ports = [] }) =>
        ports.filter(({ protocol }) => protocol === 'TCP').map(({ port }) => port),
      );
  const external = (...servers: string[]) => ({ nats: { external: { servers } } });

  test('allow brokers to reach DNS, each other and NATS, and NATS to reach DNS and its peers', () => {
    const names = { ports: expect.arrayContaining([{ protocol: 'UDP', port: 53 }]) };
    const to = (component: string) => [
      {
        podSelector: {
          matchLabels: { 'agenthub.io/cluster': 'hub', 'app.kubernetes.io/component': component },
        },
      },
    ];
    const port = (port: number) => [{ protocol: 'TCP', port }];
    expect(egressRules({})).toEqual([names, { to: to('broker') }, { to: to('nats'), ports: port(4222) }]);
    expect(egressRules({}, 'hub-nats')).toEqual([names, { to: to('nats'), ports: port(6222) }]);
  });

  test.each<[string, object, readonly number[]]>([
    ['external NATS servers', external('a:4333', 'nats://b:4444', '[::1]:4333', 'c'), [4222, 4333, 4444]],
    ['an issuer', { auth: { jwt: { issuer: 'a', jwksUrl: 'https://a/keys' } } }, [443]],
    ['an issuer without TLS', { auth: { jwt: { issuer: 'a', jwksUrl: 'http://a/keys' } } }, [80]],
    ['an issuer on a custom port', { auth: { jwt: { issuer: 'a', jwksUrl: 'http://a:8000/keys' } } }, [8000]],
    ['the API server, for its keys', { auth: { serviceAccounts: {} } }, [443, 6443, 8443]],
    ['a trace collector', { config: { tracing: { endpoint: 'otel.monitoring:4318' } } }, [4318]],
    [
      'the HTTP port of a collector given by its gRPC port',
      { config: { tracing: { endpoint: 'otel:4317' } } },
      [4318],
    ],
    [
      'the HTTP port of such a collector with TLS',
      { config: { tracing: { endpoint: 'https://otel:4317' } } },
      [4318],
    ],
    [
      'a trace collector given as a URL',
      { config: { tracing: { endpoint: 'http://otel/v1/traces' } } },
      [80],
    ],
  ])('allow brokers to reach %s', (_, spec, ports) => {
    expect(anywhere(spec)).toEqual([53, 5353, ...ports]);
  });

  test('include the rules of the spec, even one that allows everything', () => {
    expect(egressRules({ networkPolicy: { egress: [{}] } }).at(-1)).toEqual({});
  });
});

describe('the Progressing condition', () => {
  const spec = {
    shards: 4,
    replicas: 2,
    autoscaling: { mode: 'Manual' },
    nats: { external: { servers: ['a:1'] } },
  };
  const made = plan(snapshot(spec));
  const owning = (ordinal: number, ...shards: number[]) =>
    pod(ordinal, {
      revision: revisionOf(made),
      reports: brokerReports(`b-${ordinal}`, { shards: shards.map((number) => shard(number)) }),
    });
  const planWith = (...pods: PodView[]) =>
    plan(snapshot(spec, { children: made.apply, pods: { default: pods } }));
  const progressing = ({ status }: Plan) => status.conditions!.find(({ type }) => type === 'Progressing');

  test('is Complete when each shard has exactly one owner', () => {
    const settled = planWith(owning(0, 0, 1), owning(1, 2, 3));
    expect(progressing(settled)).toMatchObject({ status: 'False', reason: 'Complete' });
    expect(settled.status.phase).toBe('Ready');
    expect(settled.requeueAfterMs).toBeGreaterThan(10_000);
  });

  test.each([
    ['a shard has no owner', [owning(0, 0, 1), owning(1, 2)], 'some shards have no owner'],
    [
      'a shard has no owner, although the shards of a removed pool have',
      [owning(0, 0, 1, 4, 5), owning(1, 2, 6, 7)],
      'some shards have no owner',
    ],
    [
      'a shard has two owners',
      [owning(0, 0, 1, 2), owning(1, 2, 3)],
      'some shards are moving between brokers',
    ],
    [
      'a broker has not reported its shards',
      [owning(0, 0, 1), pod(1, { revision: revisionOf(made), reports: {} })],
      'hub-default-1 has not reported its shards yet',
    ],
  ])('is ShardsMoving while %s', (_, pods, message) => {
    const moving = planWith(...pods);
    expect(progressing(moving)).toMatchObject({ status: 'True', reason: 'ShardsMoving', message });
    expect(moving.status.phase).toBe('Scaling');
    expect(moving.requeueAfterMs).toBeLessThan(5000);
  });

  test('does not change with every shard that moves, because each change is a status write', () => {
    const before = planWith(owning(0, 0), owning(1, 1));
    const after = planWith(owning(0, 0, 2), owning(1, 1));
    expect(progressing(after)).toEqual(progressing(before));
  });
});

test('the drain of a surplus broker is cancelled only if the pool scales up again', () => {
  const drain = {
    pod: 'hub-default-2',
    uid: 'uid-2',
    cause: 'ScaleDown',
    since: '2026-01-01T00:00:00Z',
    deadline: '2026-01-01T00:05:00Z',
  };
  const status = { pools: [{ name: 'default', replicas: 3, ready: 3, updated: 3, desired: 2, drain }] };
  const spec = { replicas: 2, autoscaling: { mode: 'Manual' } };
  const revision = revisionOf(plan(snapshot(spec)));
  const draining = pod(2, { revision, reports: brokerReports('c', { draining: true }), ready: false });
  const set = (replicas: number) => ({
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name: 'hub-default', namespace: 'agents' },
    spec: { replicas },
  });
  const planned = (replicas: number, wanted = spec) =>
    plan(
      snapshot(wanted, {
        cluster: cluster(wanted, { status }),
        children: [set(replicas)],
        pods: { default: [pod(0, { revision }), pod(1, { revision }), draining] },
      }),
    ).keep.map(({ name }) => name);
  expect(planned(2)).toEqual([]);
  expect(planned(3)).toEqual([]);
  expect(planned(3, { ...spec, replicas: 3 })).toEqual(['hub-default-2']);
});

describe('a drain', () => {
  const spec = { replicas: 2, autoscaling: { mode: 'Manual' } };
  const made = plan(snapshot(spec));
  const revision = revisionOf(made);
  const sized = (replicas: number): Child[] =>
    made.apply.map((object) =>
      object.metadata.name === 'hub-default' && object.kind === 'StatefulSet'
        ? { ...object, spec: { ...(object.spec as object), replicas } }
        : object,
    );
  const drained = (
    ordinal: number,
    state: 'serving' | 'draining' | 'drained',
    overrides: Partial<PodView> = {},
  ) => {
    const name = `hub-default-${ordinal}`;
    const draining = state !== 'serving';
    const latest = brokerReports(name, { draining }, { ...SERVING, state });
    return pod(ordinal, { revision, ready: !draining, reports: latest, ...overrides });
  };
  const serving = (ordinal: number, overrides: Partial<PodView> = {}) =>
    drained(ordinal, 'serving', overrides);
  const begun = (ordinal: number, cause = 'ScaleDown') => {
    const drain = {
      ...{ pod: `hub-default-${ordinal}`, uid: `uid-${ordinal}`, cause },
      ...{ since: formatTime(START - 10_000), deadline: formatTime(START + 290_000) },
    };
    return { pools: [{ name: 'default', replicas: 3, ready: 2, updated: 3, desired: 2, drain }] };
  };

  test('is cancelled repeatedly until the broker serves, because a call may fail', () => {
    const planWith = (state: 'serving' | 'drained'): Plan =>
      plan(
        snapshot(spec, {
          cluster: cluster(spec, { status: begun(1) }),
          children: sized(2),
          pods: { default: [serving(0), drained(1, state)] },
        }),
      );
    expect(planWith('drained').keep).toHaveLength(1);
    expect(planWith('drained').status.pools?.[0]?.drain).toBeDefined();
    expect(planWith('serving').keep).toEqual([]);
    expect(planWith('serving').status.pools?.[0]?.drain).toBeUndefined();
  });

  test('is cancelled even if the StatefulSet was already scaled down, while the pod still exists', () => {
    const planWith = (replicas: number, size: number, status: object): Plan => {
      const wanted = { ...spec, replicas };
      const pods = { default: [serving(0), serving(1), drained(2, 'drained')] };
      return plan(snapshot(wanted, { cluster: cluster(wanted, { status }), children: sized(size), pods }));
    };
    const waiting = planWith(2, 2, begun(2));
    expect(waiting.keep).toEqual([]);
    const back = planWith(3, 2, waiting.status);
    expect(back.keep.map(({ name }) => name)).toEqual(['hub-default-2']);
    expect(planWith(3, 3, back.status).keep.map(({ name }) => name)).toEqual(['hub-default-2']);
  });

  test('waits while a broken broker is replaced', () => {
    const broken = serving(0, { revision: 'old', ready: false, running: false });
    const pods = { default: [broken, serving(1), serving(2)] };
    const { removePods, evacuate } = plan(snapshot(spec, { children: sized(3), pods }));
    expect(removePods.map(({ pod }) => pod.name)).toEqual(['hub-default-0']);
    expect(evacuate).toEqual([]);
  });

  test('is cancelled if no other broker is ready', () => {
    const changed = { ...spec, image: 'agenthub:2' };
    const children = plan(snapshot(changed)).apply;
    const planned = plan(
      snapshot(changed, {
        cluster: cluster(changed, { status: begun(1, 'Update') }),
        children,
        pods: { default: [serving(0, { ready: false }), drained(1, 'draining')] },
      }),
    );
    // The broken broker is replaced instead.
    expect(planned.removePods.map(({ pod }) => pod.name)).toEqual(['hub-default-0']);
    expect(planned.keep.map(({ name }) => name)).toEqual(['hub-default-1']);
  });

  test("does not restart repeatedly while the StatefulSet can't be changed", () => {
    const waits = { ...spec, auth: { tokens: { secretName: 'none' } } };
    const planWith = (status: object): Plan =>
      plan(
        snapshot(waits, {
          cluster: cluster(waits, { status }),
          children: sized(3),
          pods: { default: [serving(0), serving(1), drained(2, 'drained')] },
        }),
      );
    const { status } = planWith(begun(2));
    expect(planWith(status)).toMatchObject({ status, events: [] });
  });

  test('is neither started nor reported while the cluster is paused', () => {
    const paused = cluster(
      { ...spec, replicas: 1 },
      {
        annotations: { 'agenthub.io/pause': 'true' },
        status: plan(snapshot(spec, { children: sized(2) })).status,
      },
    );
    const planned = plan(
      snapshot({}, { cluster: paused, children: sized(2), pods: { default: [serving(0), serving(1)] } }),
    );
    expect(planned.status.pools?.[0]).not.toHaveProperty('drain');
    expect(planned.events.map(({ reason }) => reason)).not.toContain('Draining');
  });

  test('precedes the removal of pods that a deleted StatefulSet has orphaned', () => {
    const orphans = [0, 1, 2, 3].map((ordinal) => serving(ordinal, { orphaned: true }));
    const planned = plan(snapshot(spec, { pods: { default: orphans } }));
    expect(named(planned, 'StatefulSet', 'hub-default').spec).toMatchObject({ replicas: 4 });
    expect(planned.evacuate.map(({ name }) => name)).toEqual(['hub-default-3']);
  });
});

describe('a pool with several processes per pod', () => {
  const spec = {
    replicas: 2,
    pools: [{ name: 'default', workers: 3, minReplicas: 1, maxReplicas: 4 }],
    nats: { external: { servers: ['a:1'] } },
  };
  const planned = plan(snapshot(spec));

  test('configures its brokers, container ports and network policy for them', () => {
    const config = named(planned, 'ConfigMap') as unknown as { data: Record<string, string> };
    expect(parse(config.data['agenthub.yaml']!)).toMatchObject({ workers: 3 });
    const [container] = templateOf(named(planned, 'StatefulSet', 'hub-default')).spec.containers;
    expect(
      (container!['ports'] as { containerPort: number }[]).map(({ containerPort }) => containerPort),
    ).toEqual([50_051, 8080, 50_080, 50_052, 50_053, 50_054]);
    const { ingress } = named(planned, 'NetworkPolicy', 'hub-brokers').spec as {
      ingress: { ports: object[] }[];
    };
    expect(ingress[0]!.ports).toEqual([{ protocol: 'TCP', port: 50_051, endPort: 50_054 }]);
  });

  test('gets a new revision when their number changes, and keeps the default revision for one', () => {
    const other = { ...spec, pools: [{ ...spec.pools[0]!, workers: 1 }] };
    const { workers: _, ...none } = spec.pools[0]!;
    expect(revisionOf(plan(snapshot(other)))).not.toBe(revisionOf(planned));
    expect(revisionOf(plan(snapshot({ ...spec, pools: [none] })))).toBe(revisionOf(plan(snapshot(other))));
  });

  test('ignores a number of processes in spec.config', () => {
    const one = { config: { workers: 8 }, nats: spec.nats };
    const config = named(plan(snapshot(one)), 'ConfigMap') as unknown as { data: Record<string, string> };
    expect(parse(config.data['agenthub.yaml']!)).not.toHaveProperty('workers');
  });
});

test('a paused cluster gets a status, but no other changes', () => {
  const paused = cluster({}, { annotations: { 'agenthub.io/pause': 'true' } });
  const planned = plan(snapshot({}, { cluster: paused }));
  expect(planned).toMatchObject({
    apply: [],
    create: [],
    removePods: [],
    removeObjects: [],
    status: { phase: 'Paused' },
  });
});

describe('a patch', () => {
  const patched = (...patches: object[]): Plan => plan(snapshot({ patches }));
  const before = plan(snapshot());
  const changes = (planned: Plan): string[] =>
    ['hub-default', 'hub-nats'].filter((set) => revisionOf(planned, set) !== revisionOf(before, set));

  test('of a ConfigMap creates a new one, because ConfigMaps are immutable', () => {
    const planned = patched({ kind: 'ConfigMap', patch: { data: { notes: 'a' } } });
    const names = ({ apply }: Plan): string[] =>
      apply.filter(({ kind }) => kind === 'ConfigMap').map(({ metadata }) => metadata.name);
    expect(names(planned).filter((name) => names(before).includes(name))).toEqual([]);
    expect(changes(planned)).toEqual(['hub-default', 'hub-nats']);
  });

  test.each([
    ['every StatefulSet', { kind: 'StatefulSet' }, ['hub-default', 'hub-nats']],
    ['the NATS StatefulSet', { kind: 'StatefulSet', name: 'hub-nats' }, ['hub-nats']],
    ['the NATS NetworkPolicy', { kind: 'NetworkPolicy', name: 'hub-nats' }, []],
  ])('of %s replaces only the pods that it changes', (_, what, sets) => {
    const label = { metadata: { labels: { a: 'b' } } };
    expect(changes(patched({ ...what, patch: { spec: { template: label } } }))).toEqual(sets);
    expect(changes(patched({ ...what, patch: label }))).toEqual([]);
  });
});

test('podTemplate and patches change the objects that they name', () => {
  const planned = plan(
    snapshot({
      podTemplate: { spec: { containers: [{ name: 'broker', env: [{ name: 'EXTRA', value: '1' }] }] } },
      patches: [{ kind: 'Service', name: 'hub', patch: { metadata: { labels: { team: 'a' } } } }],
    }),
  );
  expect(named(planned, 'Service', 'hub').metadata.labels).toMatchObject({ team: 'a' });
  expect(named(planned, 'Service', 'hub-brokers').metadata.labels).not.toHaveProperty('team');
  const [broker] = templateOf(named(planned, 'StatefulSet', 'hub-default')).spec.containers;
  expect(broker!['env']).toContainEqual({ name: 'EXTRA', value: '1' });
});

test("a patch can't change the kind, name, namespace or owner of an object", () => {
  const metadata = {
    name: 'coredns',
    namespace: 'kube-system',
    ownerReferences: [{ apiVersion: 'v1', kind: 'Pod', name: 'mine', uid: 'u' }],
    labels: { 'app.kubernetes.io/managed-by': 'me', team: 'a' },
  };
  const patches = (patch: object) => ({
    patches: ['StatefulSet', 'Service'].map((kind) => ({ kind, patch })),
  });
  const identities = (spec: object) =>
    plan(snapshot(spec)).apply.map(({ apiVersion, kind, metadata }) => ({
      apiVersion,
      kind,
      // The name of a ConfigMap depends on its content.
      metadata: { ...metadata, name: kind === 'ConfigMap' ? '' : metadata.name },
    }));
  const patched = identities(patches({ apiVersion: 'v1', kind: 'Pod', metadata }));
  const untouched = identities({});
  expect(patched).toMatchObject(untouched);
  expect(patched.map(({ metadata }) => metadata.ownerReferences)).toEqual(
    untouched.map(({ metadata }) => metadata.ownerReferences),
  );
  expect(patched.find(({ kind }) => kind === 'Service')?.metadata.labels).toHaveProperty('team', 'a');
  expect(identities(patches({ metadata: null }))).toEqual(untouched);
  expect(() => cluster({ patches: [{ kind: 'ServiceMonitor', patch: {} }] })).toThrow('patches');
});
