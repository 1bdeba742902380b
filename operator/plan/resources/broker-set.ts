import { FEATURE_LEVEL_ENV } from '../../../src/config/keys.ts';
import type { PoolSpec } from '../../api/spec.ts';
import {
  AGENT_TOKEN_KEY,
  host,
  IMAGE,
  INTERNAL_KEYS,
  LABEL,
  labels,
  nameOf,
  PORTS,
  RESTART,
  REVISION,
  selector,
  usesAgentToken,
  workerPorts,
  ORIGINAL_IMAGE,
} from '../context.ts';
import type { Context } from '../context.ts';
import { durabilityOf } from '../nats/durability.ts';
import { exposureSettings } from '../exposure/broker-settings.ts';
import { NATS_KEYS } from '../nats/keys.ts';
import { residencySettings } from '../pools/residency.ts';
import { ACCEPTED_KEYS } from '../tokens/accepted.ts';
import { strategicMerge } from './strategic-merge.ts';
import { brokerConfig, CONFIG_FILE, shutdownBudget, FILES } from './broker-config.ts';
import { child } from './child.ts';
import type { Child } from './child.ts';
import {
  CONTAINER_SECURITY,
  evictableVolumes,
  fieldVariable,
  podBasics,
  secretVariable,
  secretVolume,
} from './pod.ts';
import { revisionOf } from './revision.ts';
import type { Revision } from './revision.ts';
import { BROKER_RESOURCES, withDefaultMemory } from '../../api/spec/pods.ts';

/**
 * The StatefulSet of a pool. Pods are replaced only when the operator deletes them (OnDelete), after draining one
 * broker at a time. They may start and stop concurrently (Parallel), because brokers don't depend on each other.
 */
export function brokerSet(context: Context, pool: PoolSpec, replicas: number): Child {
  const { cluster } = context;
  const { spec } = cluster;
  const selected = selector(cluster, 'broker', pool.name);
  const revision = brokerRevision(context, pool);
  const template = {
    metadata: {
      labels: { ...labels(cluster, 'broker', pool.name), [LABEL.inService]: 'true' },
      annotations: {
        [REVISION]: revision.id,
        'kubectl.kubernetes.io/default-container': 'broker',
        ...evictableVolumes(context, ['tmp']),
      },
    },
    spec: {
      ...podBasics(context, pool.topology, selected),
      serviceAccountName: nameOf.account(cluster),
      terminationGracePeriodSeconds: spec.drain.terminationGracePeriodSeconds,
      containers: [container(context, pool)],
      volumes: volumes(context, pool),
    },
  };
  const identity = {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    name: nameOf.pool(cluster, pool.name),
    component: 'broker',
    pool: pool.name,
    annotations: {
      ...revision.annotations,
      [IMAGE]: context.images.brokers[pool.name] ?? '',
      [ORIGINAL_IMAGE]: context.originalImages.brokers[pool.name] ?? '',
    },
  } as const;
  return child(cluster, identity, {
    spec: {
      replicas,
      serviceName: nameOf.brokers(cluster),
      podManagementPolicy: 'Parallel',
      updateStrategy: { type: 'OnDelete' },
      revisionHistoryLimit: 3,
      selector: { matchLabels: selected },
      template: strategicMerge(strategicMerge(template, spec.podTemplate ?? {}), pool.podTemplate ?? {}),
    },
  });
}

/**
 * A fingerprint of the spec fields that affect the pods of a pool. It ignores the generated pod template, so an
 * operator upgrade that changes the template replaces no pods.
 */
export function brokerRevision(context: Context, pool: PoolSpec): Revision {
  const { cluster, images, secrets, issuer } = context;
  const { spec, metadata } = cluster;
  const { name, shards, resources, topology, podTemplate, workers } = pool;
  return revisionOf(context, nameOf.pool(cluster, name), {
    image: images.brokers[name],
    // Omitted for one process, because a change of the fingerprint would replace the running brokers.
    pool: { shards, resources, topology, podTemplate, ...(workers === 1 ? {} : { workers }) },
    shards: spec.shards,
    durability: durabilityOf(spec),
    nats: spec.nats.external ?? 'managed',
    auth: { ...spec.auth, tokenOverlapSeconds: undefined },
    issuer: spec.auth.serviceAccounts === undefined ? undefined : issuer,
    tls: spec.tls,
    webhookSecrets: spec.webhookSecrets,
    natsCa: spec.nats.managed?.tls?.secretName,
    config: spec.config,
    featureLevel: spec.featureLevel,
    podTemplate: spec.podTemplate,
    pull: [spec.imagePullPolicy, spec.imagePullSecrets],
    grace: spec.drain.terminationGracePeriodSeconds,
    public: spec.monitoring.public,
    advertise: spec.service.advertise,
    exposure: exposureSettings(spec),
    residency: residencySettings(pool),
    restart: metadata.annotations[RESTART],
    secrets,
  });
}

function container(context: Context, pool: PoolSpec): object {
  const { cluster, images } = context;
  const { spec } = cluster;
  const probe = (path: string): object => ({
    path,
    port: 'http',
    scheme: spec.tls === undefined ? 'HTTP' : 'HTTPS',
  });
  const { drain: drainSeconds } = shutdownBudget(spec);
  return {
    name: 'broker',
    image: images.brokers[pool.name],
    imagePullPolicy: spec.imagePullPolicy,
    args: ['serve'],
    env: [...environment(context), ...clientTls(context)],
    ports: [
      { name: 'grpc', containerPort: PORTS.grpc, protocol: 'TCP' },
      { name: 'http', containerPort: PORTS.http, protocol: 'TCP' },
      { name: 'api', containerPort: PORTS.api, protocol: 'TCP' },
      ...workerPorts(pool).map((containerPort, index) => ({
        name: `worker-${index + 1}`,
        containerPort,
        protocol: 'TCP',
      })),
    ],
    // The replay of a large log takes a while.
    startupProbe: { httpGet: probe('/healthz'), periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 600 },
    livenessProbe: { httpGet: probe('/healthz'), periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 },
    // A draining broker fails the probe immediately. An overloaded one responds slowly, hence the long timeout:
    // removing it from the Service would only overload the others.
    readinessProbe: { httpGet: probe('/readyz'), periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 2 },
    ...(drainSeconds > 0
      ? {
          lifecycle: {
            preStop: { exec: { command: preStop(spec.tls !== undefined, drainSeconds) } },
          },
        }
      : {}),
    resources: withDefaultMemory(pool.resources, BROKER_RESOURCES),
    securityContext: CONTAINER_SECURITY,
    terminationMessagePolicy: 'FallbackToLogsOnError',
    volumeMounts: mounts(context),
  };
}

/** Uses an absolute path, because the working directory may differ between images. */
function preStop(tls: boolean, seconds: number): readonly string[] {
  const url = `${tls ? 'https' : 'http'}://127.0.0.1:${PORTS.http}`;
  return ['node', '/app/dist/cli/pre-stop.js', String(seconds), url];
}

function environment({ cluster, mountsTokens }: Context): readonly object[] {
  const { spec } = cluster;
  const internal = nameOf.internalSecret(cluster);
  const address = `$(POD_NAME).${host(cluster, nameOf.brokers(cluster))}:${PORTS.grpc}`;
  return [
    fieldVariable('POD_NAME', 'metadata.name'),
    fieldVariable('POD_IP', 'status.podIP'),
    { name: 'AGENTHUB_CONFIG', value: `${FILES.config}/${CONFIG_FILE}` },
    // Outlasts a restart of the container, after which the broker compares NATS with its notes in this folder.
    { name: 'AGENTHUB_DATA_DIR', value: '/tmp/agenthub' },
    fieldVariable('AGENTHUB_SERVICE_NAME', 'metadata.name'),
    ...(spec.service.advertise ? [{ name: 'AGENTHUB_CLUSTER_ADDRESS', value: address }] : []),
    ...(spec.featureLevel === undefined ? [] : [{ name: FEATURE_LEVEL_ENV, value: `${spec.featureLevel}` }]),
    secretVariable('AGENTHUB_AUTH_ADMIN_TOKENS', internal, INTERNAL_KEYS.adminToken),
    // For commands in the pod, such as the preStop drain.
    secretVariable('AGENTHUB_CLIENT_TOKEN', internal, INTERNAL_KEYS.adminToken),
    ...(mountsTokens ? [{ name: 'AGENTHUB_AUTH_TOKENS_FILE', value: `${FILES.tokens}/tokens` }] : []),
    ...(usesAgentToken(cluster) && !mountsTokens
      ? [secretVariable('AGENTHUB_AUTH_TOKENS', nameOf.agentSecret(cluster), AGENT_TOKEN_KEY)]
      : []),
  ];
}

/** Lets the command line in the pod verify its broker as the operator does. The certificate need not name localhost. */
function clientTls({ cluster, hasCa }: Context): readonly object[] {
  if (cluster.spec.tls === undefined) return [];
  return [
    { name: 'AGENTHUB_CLIENT_TLS', value: 'true' },
    { name: 'AGENTHUB_CLIENT_CA_FILE', value: `${FILES.tls}/${hasCa === true ? 'ca.crt' : 'tls.crt'}` },
    { name: 'AGENTHUB_CLIENT_SERVER_NAME', value: `$(POD_NAME).${host(cluster, nameOf.brokers(cluster))}` },
  ];
}

/** A volume, and where it is mounted. */
export interface Files {
  readonly volume: object;
  readonly mountPath: string;
}

/** The standard mount path of service account credentials. */
const ACCOUNT_FILES = '/var/run/secrets/kubernetes.io/serviceaccount';
const ACCOUNT_TOKEN_SECONDS = 3600;
/** A token without RBAC permissions, which only identifies the brokers. The kubelet renews it. */
const ACCOUNT_VOLUME = {
  name: 'api-server',
  projected: {
    defaultMode: 0o440,
    sources: [
      { serviceAccountToken: { path: 'token', expirationSeconds: ACCOUNT_TOKEN_SECONDS } },
      { configMap: { name: 'kube-root-ca.crt', items: [{ key: 'ca.crt', path: 'ca.crt' }] } },
    ],
  },
};

/** The volumes with secret files, and where they are mounted. */
function secretFiles({ cluster, mountsTokens }: Context): ReadonlyMap<string, Files> {
  const { spec } = cluster;
  const { tokens, adminTokens, policy, namespaces, jwt, serviceAccounts } = spec.auth;
  const files = new Map<string, Files>();
  /** Adds a single file, if the spec refers to it. */
  const add = (
    name: string,
    mountPath: string,
    from: { secretName: string; key: string } | undefined,
    file: string,
  ): void => {
    if (from === undefined) return;
    files.set(name, { mountPath, volume: secretVolume(name, from.secretName, [[from.key, file]]) });
  };
  const generated = { secretName: nameOf.acceptedTokens(cluster), key: ACCEPTED_KEYS.file };
  add('tokens', FILES.tokens, mountsTokens ? generated : tokens, 'tokens');
  add('admin-tokens', FILES.adminTokens, adminTokens, 'tokens');
  add('policy', FILES.policy, policy, 'policy.yaml');
  add('namespaces', FILES.namespaces, namespaces, 'namespaces.yaml');
  add('webhook-secrets', FILES.webhookSecrets, spec.webhookSecrets, 'secrets');
  add('jwks', FILES.jwks, jwt?.jwks, 'jwks.json');
  add('jwks-ca', FILES.jwksCa, jwt?.ca, 'ca.crt');
  if (serviceAccounts !== undefined)
    files.set('api-server', { mountPath: ACCOUNT_FILES, volume: ACCOUNT_VOLUME });
  if (spec.tls !== undefined)
    files.set('tls', { mountPath: FILES.tls, volume: secretVolume('tls', nameOf.certificate(cluster)) });
  add('client-ca', FILES.clientCa, spec.tls?.clientCa, 'ca.crt');
  const nats = natsFiles(cluster);
  if (nats !== undefined) files.set('nats', nats);
  return files;
}

/** The volume `nats`, with the credentials and certificates for NATS; undefined if NATS needs none. */
export function natsFiles(cluster: Context['cluster']): Files | undefined {
  const sources = natsSources(cluster);
  if (sources.length === 0) return undefined;
  return { mountPath: FILES.nats, volume: { name: 'nats', projected: { defaultMode: 0o440, sources } } };
}

function natsSources(cluster: Context['cluster']): readonly object[] {
  const { external, managed } = cluster.spec.nats;
  const source = (name: string, items: readonly [key: string, path: string][]): object => ({
    secret: { name, items: items.map(([key, path]) => ({ key, path })) },
  });
  if (external === undefined) {
    return [
      source(nameOf.natsCredentials(cluster), [[NATS_KEYS.seed, 'nkey']]),
      ...(managed?.tls === undefined ? [] : [source(managed.tls.secretName, [['ca.crt', 'ca.crt']])]),
    ];
  }
  const { credentials, nkey, token, userPassword, tls } = external;
  return [
    ...(token === undefined ? [] : [source(token.secretName, [[token.key, 'token']])]),
    ...(userPassword === undefined
      ? []
      : [
          source(userPassword, [
            ['username', 'username'],
            ['password', 'password'],
          ]),
        ]),
    ...(credentials === undefined
      ? []
      : [source(credentials.secretName, [[credentials.key, 'credentials']])]),
    ...(nkey === undefined ? [] : [source(nkey.secretName, [[nkey.key, 'nkey']])]),
    ...(tls?.ca === undefined ? [] : [source(tls.ca.secretName, [[tls.ca.key, 'ca.crt']])]),
    ...(tls?.certificate === undefined
      ? []
      : [
          source(tls.certificate, [
            ['tls.crt', 'tls.crt'],
            ['tls.key', 'tls.key'],
          ]),
        ]),
  ];
}

function volumes(context: Context, pool: PoolSpec): readonly object[] {
  return [
    { name: 'config', configMap: { name: brokerConfig(context, pool).metadata.name } },
    { name: 'tmp', emptyDir: { sizeLimit: '64Mi' } },
    ...[...secretFiles(context).values()].map(({ volume }) => volume),
  ];
}

function mounts(context: Context): readonly object[] {
  return [
    { name: 'config', mountPath: FILES.config, readOnly: true },
    { name: 'tmp', mountPath: '/tmp' },
    ...[...secretFiles(context)].map(([name, { mountPath }]) => ({ name, mountPath, readOnly: true })),
  ];
}
