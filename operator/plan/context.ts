import { DEFAULT_POOL } from '../../src/core/placement/pools.ts';
import type { BrokerCluster } from '../api/brokercluster.ts';
import type { KubeObject } from '../api/object.ts';
import type { PoolSpec } from '../api/spec.ts';
import type { NatsKeys } from './nats/keys.ts';

/** Whether the operator can manage these kinds, which need a CRD or a permission that may be missing. */
export interface OptionalKinds {
  readonly serviceMonitor: boolean;
  readonly prometheusRule: boolean;
  /** Certificate of cert-manager. */
  readonly certificate: boolean;
  readonly ingress: boolean;
  /** HTTPRoute and GRPCRoute of the Gateway API. */
  readonly gatewayRoutes: boolean;
  /** CronJob, and its Jobs. */
  readonly cronJob: boolean;
}

/** The input from which the child objects of a cluster are built. */
export interface Context {
  readonly cluster: BrokerCluster;
  readonly images: Images;
  /** The images that apply while the spec names none. */
  readonly originalImages: Images;
  /** The annotation {@link IMAGE_HISTORY}. */
  readonly imageHistory?: string | undefined;
  readonly kinds: OptionalKinds;
  /** The child objects in their current state. */
  readonly existing?: readonly KubeObject[] | undefined;
  /** Whether all brokers have the label {@link LABEL.inService}. */
  readonly areBrokersLabelled?: boolean | undefined;
  /** The names of the pools that have a cut-off broker. */
  readonly poolsWithCutOffBroker?: readonly string[] | undefined;
  /** Whether a NATS server is cut off, although its pod is ready. */
  readonly hasCutOffServer?: boolean | undefined;
  /** The names of the pull Secrets that come from the chart or the operator. */
  readonly inheritedPullSecrets?: readonly string[] | undefined;
  /** Fingerprints of the Secrets that brokers read only at startup, by Secret name. */
  readonly secrets: Readonly<Record<string, string>>;
  /** Whether brokers mount the generated agent tokens, instead of getting one in a variable. */
  readonly mountsTokens?: boolean | undefined;
  /** Whether the Secret with the certificate of the brokers has the key `ca.crt`. */
  readonly hasCa?: boolean | undefined;
  /** The public keys of users of managed NATS; undefined until their Secrets exist. */
  readonly natsKeys: NatsKeys | undefined;
  /** The keys of the route passwords that new NATS servers present; they require the first one. */
  readonly routeKeys?: readonly string[] | undefined;
  /** A fingerprint of the certificate of the managed NATS servers, which read it only at startup. */
  readonly natsCertificate?: string | undefined;
  /** The existing volumes of the managed NATS servers. */
  readonly natsVolumes?: readonly VolumeView[] | undefined;
  /** The size in the volumeClaimTemplates of their StatefulSet, which is immutable. */
  readonly natsClaimSize?: string | undefined;
  /** The annotation {@link SPARE_NODES} for new NATS servers. */
  readonly spareNodes?: string | undefined;
  /** Whether Istio has injected its sidecar into a broker. */
  readonly hasIstioSidecars?: boolean | undefined;
  /** The issuer of service account tokens, if known. */
  readonly issuer: string | undefined;
  /** Whether pods have IPv6 addresses, possibly without IPv4. */
  readonly ipv6?: boolean | undefined;
  /** Whether pods omit their user and group IDs, which OpenShift assigns. */
  readonly openshift?: boolean | undefined;
}

/** The volume of a managed NATS server, with its sizes in bytes. */
export interface VolumeView {
  readonly claim: string;
  readonly requested: number;
  /** The actual size, which lags behind `requested` during an expansion. */
  readonly capacity: number;
  /** Why the storage provider fails to expand the volume, if it does. */
  readonly resizeError?: string | undefined;
}

/** The images in use. */
export interface Images {
  /** By pool name. */
  readonly brokers: Readonly<Record<string, string>>;
  readonly nats: string;
}

/** The ports of brokers. `api` serves the HTTP API to clients; `http` also serves metrics, drain and administration. */
export const PORTS = { grpc: 50_051, http: 8080, api: 50_080 } as const;
/** The ports of NATS servers. */
export const NATS_PORTS = { client: 4222, cluster: 6222, monitor: 8222 } as const;

/** The user that all containers run as, except on OpenShift: `nonroot` of the distroless images. */
export const USER_ID = 65_532;

/** The names of the objects that belong to a cluster. */
export const nameOf = {
  /** The StatefulSet and the PodDisruptionBudget of a pool. */
  pool: ({ metadata }: BrokerCluster, pool: string): string => `${metadata.name}-${pool}`,
  /** The Service for agents. */
  clients: ({ metadata }: BrokerCluster): string => metadata.name,
  /** The headless Service that gives each broker a DNS name. */
  brokers: ({ metadata }: BrokerCluster): string => `${metadata.name}-brokers`,
  /** The route or Ingress for a protocol, and the Service behind it. */
  exposed: ({ metadata }: BrokerCluster, protocol: string): string => `${metadata.name}-public-${protocol}`,
  account: ({ metadata }: BrokerCluster): string => `${metadata.name}-broker`,
  /** The Deployment and the NetworkPolicy of the indexer. */
  indexer: ({ metadata }: BrokerCluster): string => `${metadata.name}-indexer`,
  /** The CronJob and the NetworkPolicy of backups. */
  backup: ({ metadata }: BrokerCluster): string => `${metadata.name}-backup`,
  /** The suspended CronJob from which users create a Job that restores a backup. */
  restore: ({ metadata }: BrokerCluster): string => `${metadata.name}-restore`,
  nats: ({ metadata }: BrokerCluster): string => `${metadata.name}-nats`,
  /** The headless Service of the NATS servers. */
  natsPeers: ({ metadata }: BrokerCluster): string => `${metadata.name}-nats-peers`,
  /** The Secret with the admin token, which only the operator and the brokers use. */
  internalSecret: ({ metadata }: BrokerCluster): string => `${metadata.name}-internal`,
  /** The Secret with the generated agent token. */
  agentSecret: ({ metadata }: BrokerCluster): string => `${metadata.name}-agent-token`,
  /** The Secret from which brokers reload the generated agent tokens. */
  acceptedTokens: ({ metadata }: BrokerCluster): string => `${metadata.name}-accepted-tokens`,
  /** The Secret with the credential of the brokers for managed NATS. */
  natsCredentials: ({ metadata }: BrokerCluster): string => `${metadata.name}-nats-credentials`,
  /** The Secret with the credential of administrators of managed NATS. */
  natsSystem: ({ metadata }: BrokerCluster): string => `${metadata.name}-nats-system`,
  /** The Secret with the passwords of the routes between managed NATS servers. */
  natsRoutes: ({ metadata }: BrokerCluster): string => `${metadata.name}-nats-routes`,
  /** The Secret with the certificate of the brokers: the one in the spec, or the one from cert-manager. */
  certificate: ({ metadata, spec }: BrokerCluster): string => spec.tls?.secretName ?? `${metadata.name}-tls`,
  monitoring: ({ metadata }: BrokerCluster): string => metadata.name,
} as const;

/** Keys of the internal Secret. */
export const INTERNAL_KEYS = { adminToken: 'admin-token' } as const;
/** Whether agents authenticate with the generated token. */
export function usesAgentToken({ spec }: BrokerCluster): boolean {
  return !spec.auth.anonymous && spec.auth.tokens === undefined;
}

/** Whether brokers can read the generated token from their tokens file, because `spec.config` names no other file. */
export function reloadsAgentToken(cluster: BrokerCluster): boolean {
  const { auth } = cluster.spec.config as { readonly auth?: { readonly tokensFile?: unknown } };
  return usesAgentToken(cluster) && auth?.tokensFile === undefined;
}

/** The key of the token in the agent Secret. */
export const AGENT_TOKEN_KEY = 'token';
/** The prefix of all streams, subjects and inboxes in managed NATS. */
export const NATS_PREFIX = 'agenthub';

/** A user's annotation on a BrokerCluster that pauses updates of brokers and NATS servers. */
export const PAUSE_UPDATE = 'agenthub.io/pause-update';
/** Any new value restarts all brokers and NATS servers, one at a time. */
export const RESTART = 'agenthub.io/restart';
/** Any new value rotates the brokers' credential for managed NATS, and the password of its routes. */
export const ROTATE_NATS = 'agenthub.io/rotate-nats-credentials';
/** Any new value revokes all generated agent tokens, and generates another one. */
export const REVOKE_TOKENS = 'agenthub.io/revoke-agent-tokens';
/** Pauses all changes to this cluster. */
export const PAUSE = 'agenthub.io/pause';
/** Comma-separated broker configuration keys that the operator does not validate. */
export const UNCHECKED_CONFIG = 'agenthub.io/unchecked-config';
/**
 * On StatefulSets: the image that the operator chose. The pod template can't record it, because a webhook may change
 * the image there, for example by adding a digest.
 */
export const IMAGE = 'agenthub.io/image';
/** On StatefulSets, and on the headless Service of the brokers: the image that applies while the spec names none. */
export const ORIGINAL_IMAGE = 'agenthub.io/original-image';
/** On the headless Service of the brokers: the image of NATS that applies while the spec names none. */
export const ORIGINAL_NATS_IMAGE = 'agenthub.io/original-nats-image';
/** On the headless Service of the brokers: the feature levels of their images, and the last image that worked. */
export const IMAGE_HISTORY = 'agenthub.io/image-history';
/** On pods: a fingerprint of the spec that they were created from. */
export const REVISION = 'agenthub.io/revision';
/** On pods of NATS servers: a fingerprint of the nodes that were spare when the pod was created. */
export const SPARE_NODES = 'agenthub.io/spare-nodes';
/** On pods of NATS servers: the key of the route password that the server requires. */
export const ROUTE_KEY = 'agenthub.io/route-key';

/** Labels used in selectors. */
export const LABEL = {
  cluster: 'agenthub.io/cluster',
  pool: 'agenthub.io/pool',
  /** Only on the headless Service of the brokers, so that a ServiceMonitor selects no other one. */
  service: 'agenthub.io/service',
  component: 'app.kubernetes.io/component',
  /** On a broker's pod: `false` while the other brokers have lost it, and otherwise `true`. */
  inService: 'agenthub.io/in-service',
} as const;

/** The part of a cluster that an object belongs to. */
export type Component = 'broker' | 'nats' | 'indexer' | 'exposure' | 'backup';

/** The labels that select the pods of a component, or of one of its pools. */
export function selector(
  { metadata }: BrokerCluster,
  component: Component,
  pool?: string,
): Readonly<Record<string, string>> {
  return {
    [LABEL.cluster]: metadata.name,
    [LABEL.component]: component,
    ...(pool === undefined ? {} : { [LABEL.pool]: pool }),
  };
}

/** The labels that select the brokers for clients. */
export function brokersInService({ cluster, areBrokersLabelled }: Context): Readonly<Record<string, string>> {
  return { ...selector(cluster, 'broker'), ...(areBrokersLabelled && { [LABEL.inService]: 'true' }) };
}

/** Whether an object or a pod belongs to the indexer. */
export function isOfIndexer({ metadata }: KubeObject): boolean {
  return metadata.labels?.[LABEL.component] === 'indexer';
}

/** Whether an object exists for `spec.expose`. */
export function isOfExposure({ metadata }: KubeObject): boolean {
  return metadata.labels?.[LABEL.component] === 'exposure';
}

/** Whether an object or a pod exists for `spec.backup`. */
export function isOfBackup({ metadata }: KubeObject): boolean {
  return metadata.labels?.[LABEL.component] === 'backup';
}

/** The labels of an object. */
export function labels(
  cluster: BrokerCluster,
  component: Component,
  pool?: string,
): Readonly<Record<string, string>> {
  return {
    'app.kubernetes.io/name': 'agenthub',
    'app.kubernetes.io/instance': cluster.metadata.name,
    'app.kubernetes.io/part-of': 'agenthub',
    'app.kubernetes.io/managed-by': 'agenthub-operator',
    ...selector(cluster, component, pool),
  };
}

/** The pool for mailboxes that match no rule. CRD validation ensures that there is exactly one. */
export function defaultPool({ spec }: BrokerCluster): PoolSpec {
  return spec.pools.find(({ name, rules }) => name === DEFAULT_POOL || rules.length === 0) ?? spec.pools[0]!;
}

/** The name by which brokers know a pool. They call the default pool `default`, whatever its name in the spec. */
export function brokerPool(cluster: BrokerCluster, pool: PoolSpec): string {
  return pool.name === defaultPool(cluster).name ? DEFAULT_POOL : pool.name;
}

/** The number of shards of a pool. */
export function shardsOf({ spec }: BrokerCluster, pool: PoolSpec): number {
  return pool.shards ?? spec.shards;
}

/** The individual gRPC ports of a pod's processes, which follow the shared port; none for a single process. */
export function workerPorts({ workers }: PoolSpec): readonly number[] {
  return workers === 1 ? [] : Array.from({ length: workers }, (_, index) => PORTS.grpc + 1 + index);
}

/** The patches of the spec that change the pods of a StatefulSet, or their configuration. */
export function podPatches({ spec }: BrokerCluster, set: string): BrokerCluster['spec']['patches'] {
  return spec.patches.filter(
    ({ kind, name = set }) => (kind === 'StatefulSet' || kind === 'ConfigMap') && name === set,
  );
}

/** The DNS name of a Service within Kubernetes. */
export function host({ metadata }: BrokerCluster, service: string): string {
  return `${service}.${metadata.namespace}.svc`;
}
