import { stringify } from 'yaml';
import { DEFAULT_POOL } from '../../../src/core/placement/pools.ts';
import type { BrokerClusterSpec, PoolSpec } from '../../api/spec.ts';
import type { Context } from '../context.ts';
import {
  brokerPool,
  defaultPool,
  host,
  nameOf,
  NATS_PORTS,
  NATS_PREFIX,
  PORTS,
  shardsOf,
} from '../context.ts';
import { durabilityOf } from '../nats/durability.ts';
import { exposesAdministration } from '../exposure/administration.ts';
import { exposureSettings } from '../exposure/broker-settings.ts';
import { residencySettings } from '../pools/residency.ts';
import { fingerprint } from './hash.ts';
import { strategicMerge } from './strategic-merge.ts';
import { child, configName } from './child.ts';
import type { Child } from './child.ts';

/** The key in the ConfigMap, which is also the name of the file. */
export const CONFIG_FILE = 'agenthub.yaml';

/** The mount paths in a broker's pod. */
export const FILES = {
  config: '/etc/agenthub/config',
  tokens: '/etc/agenthub/tokens',
  adminTokens: '/etc/agenthub/admin-tokens',
  policy: '/etc/agenthub/policy',
  namespaces: '/etc/agenthub/namespaces',
  jwks: '/etc/agenthub/jwks',
  jwksCa: '/etc/agenthub/jwks-ca',
  tls: '/etc/agenthub/tls',
  clientCa: '/etc/agenthub/client-ca',
  nats: '/etc/agenthub/nats',
  webhookSecrets: '/etc/agenthub/webhook-secrets',
} as const;

/** The maximum time for a broker to stop after its drain, in seconds. */
const STOP_SECONDS = 15;
/** The part of the termination grace period that is reserved for pod overhead, in seconds. */
const SPARE_SECONDS = 5;

/** Divides the termination grace period between draining and stopping, in seconds. */
export function shutdownBudget({ drain }: BrokerClusterSpec): {
  readonly drain: number;
  readonly stop: number;
} {
  const seconds = drain.terminationGracePeriodSeconds - SPARE_SECONDS;
  const stop = Math.min(STOP_SECONDS, seconds);
  return { drain: seconds - stop, stop };
}

/** The HTTP body limit, which must be large enough for the placement rules. */
const MAX_RULES_BYTES = '1MiB';

const PREFIX_LENGTH = 32;

/**
 * The ConfigMap for the brokers of a pool. It is immutable and named after its content, so a restarted container keeps
 * its original configuration even if the spec has changed.
 */
export function brokerConfig(context: Context, pool: PoolSpec): Child {
  const document = configDocument(context, pool);
  const identity = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    name: configName(context.cluster, nameOf.pool(context.cluster, pool.name), document),
    component: 'broker',
    pool: pool.name,
  } as const;
  return child(context.cluster, identity, {
    immutable: true,
    data: { [CONFIG_FILE]: stringify(document, { aliasDuplicateObjects: false }) },
  });
}

/** The configuration, with the keys of docs/reference/configuration.md. The operator's own settings override `spec.config`. */
export function configDocument(context: Context, pool: PoolSpec): Readonly<Record<string, unknown>> {
  const { cluster } = context;
  const { config, auth, tls, monitoring, webhookSecrets } = cluster.spec;
  const host = listenHost(context);
  const userConfig = strategicMerge(
    { service: { environment: 'production' }, log: { format: 'json' } },
    config,
  );
  const withExposure = strategicMerge(userConfig, exposureSettings(cluster.spec) ?? {});
  return strategicMerge(withExposure, {
    grpc: { host, port: PORTS.grpc },
    http: {
      host,
      port: PORTS.api,
      privateHost: host,
      privatePort: PORTS.http,
      // `spec.config` must not bypass the checks of `spec.expose`.
      ...(exposesAdministration(cluster.spec) ? {} : { publicAdministration: null }),
      maxBodyBytes: MAX_RULES_BYTES,
    },
    insecure: auth.anonymous,
    ...(tls === undefined
      ? {}
      : {
          tls: {
            certFile: `${FILES.tls}/tls.crt`,
            keyFile: `${FILES.tls}/tls.key`,
            ...(tls.clientCa === undefined ? {} : { clientCaFile: `${FILES.clientCa}/ca.crt` }),
            ...(auth.clientCertificates?.required === false ? { clientCertificates: 'request' } : {}),
          },
        }),
    auth: {
      ...(auth.tokens === undefined ? {} : { tokensFile: `${FILES.tokens}/tokens` }),
      ...(auth.adminTokens === undefined ? {} : { adminTokensFile: `${FILES.adminTokens}/tokens` }),
      ...(auth.policy === undefined ? {} : { policyFile: `${FILES.policy}/policy.yaml` }),
      ...(auth.namespaces === undefined ? {} : { namespacesFile: `${FILES.namespaces}/namespaces.yaml` }),
      ...(auth.clientCertificates === undefined ? {} : { certificates: auth.clientCertificates.name }),
    },
    ...issuers(context),
    ...(webhookSecrets === undefined ? {} : { webhooks: { secretsFile: `${FILES.webhookSecrets}/secrets` } }),
    data: { log: 'jetstream' },
    nats: natsSection(cluster),
    shards: shardsOf(cluster, defaultPool(cluster)),
    // Omitted for one process, because the name of the ConfigMap depends on its content.
    workers: pool.workers === 1 ? null : pool.workers,
    ...poolSection(cluster, pool),
    stop: { deadlineMs: `${shutdownBudget(cluster.spec).stop}s` },
    metrics: { public: monitoring.public },
  });
}

/** The address on which pods listen. `::` also stands for all IPv4 addresses, but fails on nodes without IPv6. */
export function listenHost({ ipv6 }: Context): string {
  return ipv6 === true ? '::' : '0.0.0.0';
}

/** The issuers whose tokens are accepted. */
function issuers({ cluster, issuer }: Context): object {
  const { jwt, serviceAccounts } = cluster.spec.auth;
  return {
    ...(jwt === undefined
      ? {}
      : {
          jwt: {
            issuer: jwt.issuer,
            audience: jwt.audience,
            jwks: jwt.jwksUrl ?? `${FILES.jwks}/jwks.json`,
            ...(jwt.ca === undefined ? {} : { caFile: `${FILES.jwksCa}/ca.crt` }),
            clockSkewMs: `${jwt.clockSkewSeconds}s`,
            ...(jwt.requiredClaims === undefined ? {} : { requiredClaims: jwt.requiredClaims }),
            nameClaim: jwt.nameClaim,
            groupsClaim: jwt.groupsClaim,
            ...(jwt.namespaceClaim === undefined ? {} : { namespaceClaim: jwt.namespaceClaim }),
            ...(jwt.requireNamespace ? { requireNamespace: true } : {}),
          },
        }),
    ...(jwt?.sso === undefined ? {} : { sso: jwt.sso }),
    ...(serviceAccounts === undefined
      ? {}
      : {
          serviceAccounts: {
            issuer: serviceAccounts.issuer ?? issuer,
            audience: serviceAccounts.audience,
            clockSkewMs: `${serviceAccounts.clockSkewSeconds}s`,
            ...(serviceAccounts.namespaced === true ? { namespaced: true } : {}),
          },
        }),
  };
}

/** Omits the defaults, so that the ConfigMap of a single pool keeps its name. */
function poolSection(cluster: Context['cluster'], pool: PoolSpec): object {
  const name = brokerPool(cluster, pool);
  const keys = {
    ...(name === DEFAULT_POOL ? {} : { pool: name, poolShards: shardsOf(cluster, pool) }),
    ...residencySettings(pool),
  };
  return Object.keys(keys).length === 0 ? {} : { cluster: keys };
}

function natsSection(cluster: Context['cluster']): object {
  const { nats } = cluster.spec;
  const durability = durabilityOf(cluster.spec);
  const kept = {
    replicas: durability.replicas,
    storage: durability.storage,
    sync: durability.sync,
    maxBytesPerShard: durability.maxBytesPerShard,
  };
  if (nats.external === undefined) {
    return {
      servers: natsHosts(cluster).map((name) => `${name}:${NATS_PORTS.client}`),
      streamPrefix: NATS_PREFIX,
      nkeyFile: `${FILES.nats}/nkey`,
      ...(nats.managed?.tls === undefined ? {} : { tls: true, caFile: `${FILES.nats}/ca.crt` }),
      ...kept,
    };
  }
  const { servers, streamPrefix, credentials, nkey, token, userPassword, tls } = nats.external;
  return {
    servers,
    streamPrefix: streamPrefix === '' ? prefixOf(cluster) : streamPrefix,
    ...(credentials === undefined ? {} : { credentialsFile: `${FILES.nats}/credentials` }),
    ...(nkey === undefined ? {} : { nkeyFile: `${FILES.nats}/nkey` }),
    ...(token === undefined ? {} : { tokenFile: `${FILES.nats}/token` }),
    ...(userPassword === undefined
      ? {}
      : { userFile: `${FILES.nats}/username`, passwordFile: `${FILES.nats}/password` }),
    ...(tls === undefined
      ? {}
      : {
          tls: true,
          ...(tls.handshakeFirst === true ? { tlsFirst: true } : {}),
          ...(tls.ca === undefined ? {} : { caFile: `${FILES.nats}/ca.crt` }),
          ...(tls.certificate === undefined
            ? {}
            : { certFile: `${FILES.nats}/tls.crt`, keyFile: `${FILES.nats}/tls.key` }),
        }),
    ...kept,
  };
}

/** The DNS names of the managed NATS servers. */
export function natsHosts(cluster: Context['cluster']): readonly string[] {
  const { managed } = cluster.spec.nats;
  return Array.from(
    { length: managed?.servers ?? 0 },
    (_, ordinal) => `${nameOf.nats(cluster)}-${ordinal}.${host(cluster, nameOf.natsPeers(cluster))}`,
  );
}

/** Kubernetes names can't contain underscores, so two clusters never share a prefix, and with it their streams. */
function prefixOf({ metadata: { namespace, name } }: Context['cluster']): string {
  const whole = `${namespace}_${name}`;
  if (whole.length <= PREFIX_LENGTH) return whole;
  const hash = fingerprint(whole);
  return `${whole.slice(0, PREFIX_LENGTH - hash.length - 1)}-${hash}`;
}
