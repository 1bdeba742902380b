import type { Plan } from '../../../operator/plan/plan.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import { reconciled, withBrokers } from './running-cluster.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';

/** Changes of single fields, each applied to the same running cluster. */
export interface Changes {
  readonly spec: object;
  /** New values by path. `[]` is the last item of a list. A value that contains {@link NEW} must appear in the effect. */
  readonly fields: Readonly<Record<string, unknown>>;
  /** Creates the situation in which the fields matter. */
  readonly when?: (running: Snapshot) => Snapshot;
  /** What must change. Default: the child objects without their revisions, and the placement rules. */
  readonly effect?: (plan: Plan) => unknown;
  /** Whether running pods must stay, although their template changes. */
  readonly inPlace?: boolean;
  /** Whether the fields are fixed once the cluster exists. */
  readonly atCreation?: boolean;
}

/** A text that no object has before a change. */
export const NEW = 'novel';

/** Fields that act outside the plan, with the test that shows their effect. */
export const TESTED_ELSEWHERE: Readonly<Record<string, string>> = {
  'auth.tokenOverlapSeconds': 'test/operator/plan/tokens.test.ts',
  'expose.allowAnonymous': 'test/chart/chart.test.ts',
  'service.allowAnonymous': 'test/operator/plan/access.test.ts',
};

const under = (prefix: string, fields: object) =>
  Object.fromEntries(Object.entries(fields).map(([path, value]) => [`${prefix}.${path}`, value]));
const each = (paths: string, value: unknown = NEW) =>
  Object.fromEntries(paths.split(' ').map((path) => [path, value]));
const secretKeys = (paths: string) => each(paths.replace(/\S+/g, '$&.secretName $&.key'));

const SECRET = { secretName: 'old' };
const MAP = { team: NEW };
const ADDRESS = `https://${NEW}.example`;
const PEERS = [{ podSelector: { matchLabels: MAP } }];
const TEMPLATE = { metadata: { labels: MAP } };
const MANUAL = { autoscaling: { mode: 'Manual' } };
const RESOURCES = each('resources.requests resources.limits', { [`example.org/${NEW}`]: 1 });
const PODS = {
  ...RESOURCES,
  podTemplate: TEMPLATE,
  ...under('topology', {
    spread: [NEW],
    strict: true,
    nodeSelector: MAP,
    tolerations: [{ key: NEW }],
    priorityClassName: NEW,
    affinity: { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: NEW }] } },
  }),
};
const JWT = { issuer: 'https://old.example', jwksUrl: 'https://old.example/keys' };
const MUTUAL_TLS = { tls: { ...SECRET, clientCa: SECRET } };
const BUCKET = { s3: { bucket: 'old', endpoint: 'https://old.example', ca: SECRET } };
const BUCKET_FIELDS = under('s3', {
  ...each('bucket prefix region credentials'),
  ...secretKeys('ca'),
  endpoint: ADDRESS,
  virtualHosts: true,
});
const VOLUME = { claimName: 'old', clientCertificate: 'old' };
const VOLUME_FIELDS = {
  ...each('claimName folder serviceAccountName clientCertificate'),
  podTemplate: TEMPLATE,
};
const HOSTS = { http: { host: 'http.example' }, grpc: { host: 'grpc.example', inCards: true } };

const external = (more: object = {}) => ({ nats: { external: { servers: ['old:4222'], ...more } } });
const withRule = (rule: object) => ({
  ...MANUAL,
  pools: [{ name: 'default' }, { name: 'ocr', rules: [rule] }],
});

/** Each broker has this share of the default targets. */
const loaded = (share: number) => (running: Snapshot) =>
  withBrokers(running, ({ reports }) => {
    const { shards, memoryHighWater } = reports.capacity!;
    const [tasksPerSecond, memory] = [50_000 * share, 0.8 * memoryHighWater * Math.min(1, share)];
    const load = { tasksPerSecond, memory, activeAgents: 10_000 * share, cpu: 0.35 * share };
    const busy = shards.map((shard) => ({
      ...shard,
      tasksPerSecond: tasksPerSecond / shards.length,
      bytes: memory / 8,
    }));
    return { reports: { ...reports, capacity: { ...reports.capacity!, ...load, shards: busy } } };
  });
const outdated = (running: Snapshot) => withBrokers(running, () => ({ revision: 'old' }));
const desired = ({ status }: Plan) => status.desiredBrokers;

/** The limits of scaling in one direction, for eight brokers with that share of the targets. */
const scaling = (direction: string, share: number): Changes[] => {
  const policies = [{ type: 'Pods', value: 2, periodSeconds: 60 }];
  const autoscaling = {
    scaleDown: { selectPolicy: 'Disabled' },
    [direction]: { stabilizationWindowSeconds: 0, policies },
  };
  const spec = { replicas: 8, pools: [{ name: 'default', maxReplicas: 16 }], autoscaling };
  const when = (running: Snapshot) =>
    loaded(share)({
      ...running,
      cluster: { ...running.cluster, status: direction === 'scaleUp' ? running.cluster.status : {} },
      children: direction === 'scaleUp' ? running.children : [],
    });
  const fields = (more: object) => under(`autoscaling.${direction}`, more);
  return [
    {
      spec,
      when,
      effect: desired,
      fields: fields({
        stabilizationWindowSeconds: 600,
        selectPolicy: 'Disabled',
        'policies[].type': 'Percent',
        'policies[].value': 3,
      }),
    },
    {
      spec,
      when: (running) => reconciled(when(running), 10_000),
      effect: desired,
      fields: fields({ 'policies[].periodSeconds': 5 }),
    },
  ];
};

/** A change for every field of the spec. Add a new field to a group whose `spec` lets the field act. */
export const CHANGES: readonly Changes[] = [
  {
    spec: MANUAL,
    fields: {
      image: NEW,
      imagePullPolicy: 'Always',
      imagePullSecrets: [NEW],
      replicas: 4,
      featureLevel: FEATURE_LEVEL,
      podTemplate: TEMPLATE,
      'drain.terminationGracePeriodSeconds': 200,
      'disruption.maxUnavailable': 2,
      ...under('auth', { anonymous: true }),
      ...under('pools[]', { ...PODS, workers: 2, payloads: 'confined' }),
      ...under('durability', { sync: 'interval', maxBytesPerShard: '64Mi' }),
      ...under('nats.managed', { ...PODS, image: NEW, 'volume.size': '20Gi', 'volume.onDelete': 'Delete' }),
      ...under('service', {
        type: 'NodePort',
        port: 1234,
        httpPort: 1234,
        annotations: MAP,
        labels: MAP,
        loadBalancerClass: NEW,
        externalTrafficPolicy: 'Local',
        advertise: false,
      }),
      ...under('indexer', { enabled: false, ...RESOURCES }),
      ...under('networkPolicy', { enabled: false, agents: PEERS, http: PEERS, egress: [{ to: PEERS }] }),
      ...under('config', {
        service: { version: NEW },
        grpc: { maxMessageBytes: '32MiB' },
        http: { corsOrigins: ADDRESS },
        log: { level: 'debug' },
        limits: { batchTasks: 10 },
        session: { graceMs: '20s' },
        delivery: { maxAttempts: 9 },
        retention: { resultMs: '2h' },
        history: { maxAgeMs: '3d' },
        metrics: { taskTypes: 9 },
        tracing: { endpoint: ADDRESS },
        console: { traceUrl: 'https://traces.test/{traceId}' },
      }),
    },
  },
  { spec: { durability: { replicas: 1 } }, fields: { 'durability.replicas': 3 } },
  {
    spec: {},
    atCreation: true,
    fields: {
      shards: 32,
      'pools[].shards': 32,
      'durability.storage': 'memory',
      'nats.managed.servers': 5,
      'nats.managed.volume.storageClassName': NEW,
    },
  },
  {
    spec: { inheritedMetadata: {} },
    inPlace: true,
    fields: under('inheritedMetadata', each('labels annotations', MAP)),
  },
  {
    spec: { webhookSecrets: SECRET },
    fields: { ...secretKeys('webhookSecrets'), 'config.webhooks': { allow: [ADDRESS] } },
  },
  {
    spec: {
      patches: [{ kind: 'StatefulSet', patch: { spec: { template: { spec: { hostUsers: false } } } } }],
    },
    fields: under('patches[]', {
      kind: 'Deployment',
      name: 'hub-nats',
      patch: { spec: { template: TEMPLATE } },
    }),
  },
  {
    spec: { monitoring: each('serviceMonitor prometheusRule', { enabled: true }) },
    fields: under('monitoring', {
      intervalSeconds: 7,
      ...each('public serviceMonitor.enabled prometheusRule.enabled', false),
      ...each('serviceMonitor.labels prometheusRule.labels', MAP),
    }),
  },

  {
    spec: withRule({ taskTypes: 'old' }),
    fields: under('pools[]', { replicas: 4, 'rules[].taskTypes': NEW, 'rules[].spread': 2 }),
  },
  // NATS servers need the permissions for a pool's own blob stream only when the pool is confined.
  { spec: withRule({ taskTypes: 'old' }), inPlace: true, fields: each('pools[].name') },
  ...['agents', 'region'].map((name) => ({
    spec: withRule({ [name]: 'old' }),
    fields: each(`pools[].rules[].${name}`),
  })),
  {
    spec: withRule({ range: { prefix: 'old', first: 1, last: 9 } }),
    fields: under('pools[].rules[].range', { prefix: NEW, first: 2, last: 8 }),
  },

  { spec: { nats: { managed: { tls: SECRET } } }, fields: each('nats.managed.tls.secretName') },
  { spec: external(), atCreation: true, fields: each('nats.external.streamPrefix') },
  {
    spec: external({ tls: { ca: SECRET } }),
    fields: {
      'pools[].natsTags': [NEW],
      ...under('nats.external', {
        servers: [`${NEW}:4222`],
        ...each('userPassword tls.certificate'),
        ...secretKeys('tls.ca'),
        'tls.handshakeFirst': true,
      }),
    },
  },
  ...['credentials', 'nkey', 'token'].map((name) => ({
    spec: external({ [name]: SECRET }),
    fields: secretKeys(`nats.external.${name}`),
  })),

  {
    spec: {
      ...MUTUAL_TLS,
      auth: {
        ...each('tokens adminTokens policy namespaces', SECRET),
        clientCertificates: {},
        serviceAccounts: {},
      },
    },
    fields: {
      'tls.secretName': NEW,
      ...secretKeys('tls.clientCa auth.tokens auth.adminTokens auth.policy auth.namespaces'),
      ...under('auth.clientCertificates', { name: 'dns', required: false }),
      ...under('auth.serviceAccounts', {
        audience: [NEW],
        issuer: ADDRESS,
        namespaced: true,
        clockSkewSeconds: 7,
      }),
    },
  },
  {
    spec: { tls: { issuerRef: { name: 'old' } } },
    fields: { ...under('tls.issuerRef', each('name kind group')), 'tls.dnsNames': [NEW] },
  },
  {
    spec: { auth: { policy: SECRET, jwt: { issuer: JWT.issuer, jwks: SECRET } } },
    fields: secretKeys('auth.jwt.jwks'),
  },
  {
    spec: { auth: { policy: SECRET, jwt: { ...JWT, ca: SECRET, sso: { clientId: 'agenthub' } } } },
    fields: under('auth.jwt', {
      ...each('issuer jwksUrl', ADDRESS),
      ...each('nameClaim groupsClaim namespaceClaim sso.clientId'),
      ...each('audience sso.scopes sso.mcpScopes', [NEW]),
      ...secretKeys('ca'),
      requiredClaims: { hd: [NEW] },
      requireNamespace: true,
      clockSkewSeconds: 7,
      ...under('sso', {
        parameters: `a=${NEW}`,
        token: 'id',
        providerOrigins: [ADDRESS],
        mcpAuthorizationServer: ADDRESS,
      }),
    }),
  },

  {
    spec: { auth: { policy: SECRET }, expose: { ...HOSTS, gateway: { parentRefs: [{ name: 'old' }] } } },
    fields: under('expose', {
      ...each('http.host grpc.host'),
      ...each('http.annotations grpc.annotations', MAP),
      ...each('http.port grpc.port', 1234),
      ...each('grpc.inCards gateway.disableTimeout', false),
      'http.scheme': 'http',
      'http.administration': true,
      ...under('gateway.parentRefs[]', each('name namespace sectionName')),
    }),
  },
  {
    spec: { expose: { ...HOSTS, ingress: {} } },
    fields: under('expose.ingress', each('className tlsSecretName')),
  },

  {
    spec: { ...MUTUAL_TLS, backup: { schedule: '0 3 * * *', ...VOLUME } },
    fields: under('backup', {
      ...VOLUME_FIELDS,
      ...RESOURCES,
      schedule: '0 4 * * *',
      timeZone: 'Europe/Paris',
      keep: 2,
      suspend: true,
      deadlineSeconds: 99,
    }),
  },
  { spec: { backup: { schedule: '0 3 * * *', ...BUCKET } }, fields: under('backup', BUCKET_FIELDS) },
  {
    spec: { ...MUTUAL_TLS, restore: { backup: 'old', ...VOLUME } },
    atCreation: true,
    fields: under('restore', { ...VOLUME_FIELDS, backup: NEW }),
  },
  {
    spec: { restore: { backup: 'old', ...BUCKET } },
    atCreation: true,
    fields: under('restore', BUCKET_FIELDS),
  },

  {
    spec: {},
    when: loaded(2),
    effect: desired,
    fields: { 'autoscaling.mode': 'Manual', 'pools[].maxReplicas': 4 },
  },
  { spec: {}, when: loaded(1.3), effect: desired, fields: { 'autoscaling.tolerancePercent': 50 } },
  {
    spec: {},
    when: loaded(0.8),
    effect: desired,
    fields: {
      'pools[].minReplicas': 5,
      ...under('autoscaling.targets', {
        tasksPerSecond: 25_000,
        agents: 5000,
        cpuPercent: 35,
        memoryPercent: 40,
      }),
    },
  },
  ...scaling('scaleUp', 2),
  ...scaling('scaleDown', 0.1),
  {
    spec: MANUAL,
    effect: ({ requeueAfterMs }) => requeueAfterMs,
    fields: { 'autoscaling.intervalSeconds': 7 },
  },

  {
    spec: MANUAL,
    when: outdated,
    effect: ({ evacuate }) => evacuate,
    fields: { 'update.strategy': 'OnDelete' },
  },
  {
    spec: MANUAL,
    when: (running) => reconciled(outdated(running), 301_000),
    effect: ({ removePods }) => removePods.length,
    fields: { 'drain.deadlineSeconds': 600, 'drain.onTimeout': 'Hold' },
  },
  {
    spec: MANUAL,
    when: (running) =>
      withBrokers(running, ({ ordinal }) =>
        ordinal === 2 ? { ready: false, since: running.now - 60_000 } : { revision: 'old' },
      ),
    effect: ({ status }) => status.conditions?.some(({ reason }) => reason === 'UpdateStuck'),
    fields: { 'update.progressDeadlineSeconds': 30 },
  },
];
