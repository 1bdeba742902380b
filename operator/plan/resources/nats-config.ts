import type { Context } from '../context.ts';
import { brokerPool, nameOf, NATS_PORTS, NATS_PREFIX } from '../context.ts';
import { durabilityOf } from '../nats/durability.ts';
import type { NatsPermissions } from '../nats/permissions.ts';
import {
  essentialPermissions,
  natsPermissions,
  natsPermissionsText,
  withPoolBlobs,
} from '../nats/permissions.ts';
import { hasRoutes } from '../nats/routes.ts';
import { natsDisk } from '../nats/volumes.ts';
import { parseQuantity } from '../quantity.ts';
import { natsHosts } from './broker-config.ts';
import { child, configName } from './child.ts';
import type { Child } from './child.ts';
import { secretVariable } from './pod.ts';
import { NATS_RESOURCES, withDefaultMemory } from '../../api/spec/pods.ts';

/** The servers' data directory. */
export const NATS_DATA = '/data';
/** The file with the process id, which is needed to signal a server. */
export const NATS_PID = '/var/run/nats/nats.pid';
/** The mount path of the servers' certificate. */
export const NATS_TLS = '/etc/nats-tls';
/** How long a server in lame duck mode takes to disconnect its clients, in seconds. This is the minimum of NATS. */
export const LAME_DUCK_SECONDS = 30;

const MAX_PAYLOAD = 8 * 2 ** 20;
/** The fraction of the volume that streams may fill. The file system and Raft logs need the rest. */
const STORE_SHARE = 0.85;
/**
 * The fraction of the memory limit that in-memory streams may fill. With 300-byte records, a server was measured to use
 * twice the size of its data, and at 0.5 it was saturated by garbage collection.
 */
const MEMORY_SHARE = 0.4;
/** Servers give up a route that was silently dropped after 8 s, instead of 90 s. */
const ROUTE_PINGS = '  ping_interval: 2s\n  ping_max: 3\n';

/**
 * For a server that presents several passwords. Without compression, NATS registers a route before its password is refused,
 * and meanwhile discards the route with the right password as a duplicate, for good. `s2_auto` spares fast networks the compression.
 */
const ROUTE_NEGOTIATION = '  compression: s2_auto\n';
const ROUTE_USER = 'route';

/** The parts of the configuration whose change restarts no server. */
interface Additions {
  readonly permissions: NatsPermissions;
  readonly pingsRoutes: boolean;
}

/** The ConfigMap of the managed NATS servers. Like that of the brokers, it is immutable. */
export function natsConfig(context: Context): Child {
  const { cluster } = context;
  const text = natsConfigText(context);
  const identity = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    name: configName(cluster, nameOf.nats(cluster), text),
    component: 'nats',
  } as const;
  return child(cluster, identity, { immutable: true, data: { 'nats.conf': text } });
}

/**
 * The part of the configuration for which the servers restart. The rest waits for the next restart, because an operator
 * upgrade replaces pods only to close a leak.
 */
export function requiredConfigText(context: Context): string {
  return configText(context, { permissions: requiredPermissions(context.cluster), pingsRoutes: false });
}

function requiredPermissions(cluster: Context['cluster']): NatsPermissions {
  const confined = cluster.spec.pools.filter(({ payloads }) => payloads === 'confined');
  const pools = confined.map((pool) => brokerPool(cluster, pool));
  return withPoolBlobs(essentialPermissions(NATS_PREFIX), NATS_PREFIX, pools);
}

/** Covers every pool, because a pool keeps its blob stream when its residency is removed. */
function allPermissions(cluster: Context['cluster']): NatsPermissions {
  const pools = cluster.spec.pools.map((pool) => brokerPool(cluster, pool));
  return withPoolBlobs(natsPermissions(NATS_PREFIX), NATS_PREFIX, pools);
}

/**
 * The configuration file of the servers, in which `$NAMES` are environment variables. It contains only public keys, and
 * gives the brokers' user minimal permissions.
 */
export function natsConfigText(context: Context): string {
  return configText(context, {
    permissions: allPermissions(context.cluster),
    pingsRoutes: true,
  });
}

/**
 * A change to this text restarts all servers, unless it is one of the {@link Additions}: see `natsRevision`.
 *
 * The account limit is the storage of the servers that hold one stream, because a single stream holds all offloaded
 * tasks. Clients can read the account limit but not the server limits, so brokers use it to decide when to refuse tasks.
 */
function configText(context: Context, { permissions, pingsRoutes }: Additions): string {
  const { cluster, natsKeys, natsVolumes = [], routeKeys = [] } = context;
  const { nats } = cluster.spec;
  const durability = durabilityOf(cluster.spec);
  const store = Math.floor(natsDisk(cluster, natsVolumes) * STORE_SHARE);
  const { limits, requests } = withDefaultMemory(nats.managed?.resources ?? {}, NATS_RESOURCES);
  const memory = parseQuantity(limits?.['memory'] ?? requests?.['memory'] ?? '') ?? 0;
  const memoryStore = durability.storage === 'memory' ? Math.floor(memory * MEMORY_SHARE) : 0;
  const hosts = natsHosts(cluster);
  // Shards with a limit reserve it on all servers, and the account must cover these reservations.
  const isReserved = (parseQuantity(String(durability.maxBytesPerShard)) ?? 0) > 0;
  const servers = isReserved ? Math.max(1, hosts.length) : durability.replicas;
  const tls =
    nats.managed?.tls === undefined
      ? ''
      : `tls {
  cert_file: "${NATS_TLS}/tls.crt"
  key_file: "${NATS_TLS}/tls.key"
  ca_file: "${NATS_TLS}/ca.crt"
}
`;
  const routes = routeUrls(context).map(({ name }) => `    $${name}\n`);
  return `server_name: $POD_NAME
listen: "0.0.0.0:${NATS_PORTS.client}"
http: "0.0.0.0:${NATS_PORTS.monitor}"
pid_file: "${NATS_PID}"
max_payload: ${MAX_PAYLOAD}
lame_duck_grace_period: "10s"
lame_duck_duration: "${LAME_DUCK_SECONDS}s"
authorization {
  timeout: 5
}
${tls}accounts {
  AGENTHUB {
    jetstream { max_file: ${store * servers}${memoryStore > 0 ? `, max_memory: ${memoryStore * servers}` : ''} }
    users: [
${brokerUsers(natsKeys, permissions)}
    ]
  }
  SYS {
    users: [
      { nkey: ${natsKeys?.system ?? ''} }
    ]
  }
}
system_account: SYS
jetstream {
  store_dir: "${NATS_DATA}"
  max_file_store: ${store}${memoryStore > 0 ? `\n  max_memory_store: ${memoryStore}` : ''}
  sync_interval: ${durability.sync === 'always' ? 'always' : '"1s"'}
}
${
  hasRoutes(cluster)
    ? `cluster {
  name: "${cluster.metadata.name}"
  listen: "0.0.0.0:${NATS_PORTS.cluster}"
  connect_retries: 120
${pingsRoutes ? ROUTE_PINGS : ''}${routeKeys.length > 1 ? ROUTE_NEGOTIATION : ''}  authorization { user: ${ROUTE_USER}, password: $ROUTE_PASSWORD, timeout: 5 }
  routes: [
${routes.join('')}  ]
${tls}}
`
    : ''
}`;
}

/**
 * The environment variables of the routes. NATS replaces only whole values, and parses them like its configuration. So
 * Kubernetes puts the passwords into the URLs, and into quotes.
 */
export function routeVariables(context: Context): readonly object[] {
  const { cluster, routeKeys = [] } = context;
  if (routeKeys.length === 0) return [];
  return [
    ...routeKeys.map((key, index) =>
      secretVariable(`ROUTE_SECRET_${index}`, nameOf.natsRoutes(cluster), key),
    ),
    { name: 'ROUTE_PASSWORD', value: '"$(ROUTE_SECRET_0)"' },
    ...routeUrls(context),
  ];
}

function routeUrls({ cluster, routeKeys = [] }: Context): readonly { name: string; value: string }[] {
  return routeKeys.flatMap((_, index) =>
    natsHosts(cluster).map((host, ordinal) => ({
      name: `ROUTE_URL_${index}_${ordinal}`,
      value: `"nats-route://${ROUTE_USER}:$(ROUTE_SECRET_${index})@${host}:${NATS_PORTS.cluster}"`,
    })),
  );
}

/** The brokers' users. During a rotation there are two, in an order that does not depend on its progress. */
function brokerUsers(keys: Context['natsKeys'], permissions: NatsPermissions): string {
  const users = [keys?.current, keys?.next, keys?.former].filter((key) => key !== undefined).sort();
  const text = natsPermissionsText(permissions, '      ');
  return users.map((key) => `      { nkey: ${key}, permissions: ${text} }`).join('\n');
}
