import { createHmac } from 'node:crypto';
import { natsPublicKey } from './seeds.ts';
import type { BrokerCluster } from '../../api/brokercluster.ts';
import { nameOf, selector } from '../context.ts';
import { formatList } from '../format.ts';
import { fingerprint } from '../resources/hash.ts';
import type { Snapshot } from '../snapshot.ts';
import type { Blocker } from '../status/input.ts';
import type { NatsKeys, NatsSecretData } from './keys.ts';

/** Whether the cluster has managed NATS servers that connect to each other. A single server has no route port. */
export function hasRoutes({ spec }: BrokerCluster): boolean {
  return (spec.nats.managed?.servers ?? 0) > 1;
}

/**
 * The passwords of the routes, by their keys in the Secret: one for each of the brokers' seeds, so that both rotate together.
 * They also depend on the seed of the administrators, which no broker has.
 *
 * The Secret keeps all passwords. So it can be generated again from the seeds, and it outlasts the loss of the seeds.
 */
export function routePasswords(seeds: readonly string[], systemSeed: string): NatsSecretData {
  const system = natsPublicKey(systemSeed);
  return Object.fromEntries(
    seeds.flatMap((seed) => {
      const user = natsPublicKey(seed);
      if (user === undefined || system === undefined) return [];
      const password = createHmac('sha256', systemSeed.trim()).update(seed.trim()).digest('hex');
      return [[routeKey(user, system), password]];
    }),
  );
}

/**
 * The keys of the passwords that a new server presents to the others. It requires the first one.
 *
 * A server accepts only one password, but a route works in both directions. So a new server joins if it presents the
 * password of each running server, whatever the order in which they are replaced.
 */
export function routeKeys(snapshot: Snapshot): readonly string[] {
  const [required, ...others] = keysOfSeeds(snapshot.natsKeys);
  if (required === undefined || !hasRoutes(snapshot.cluster)) return [];
  const inUse = storedKeys(snapshot).filter((key) => snapshot.natsPods.some((pod) => pod.routeKey === key));
  return [...new Set([required, ...[...others, ...inUse].sort()])];
}

/** The passwords that the existing Secret lacks; undefined if there are none. */
export function missingRoutePasswords(snapshot: Snapshot): NatsSecretData | undefined {
  if (snapshot.secrets[nameOf.natsRoutes(snapshot.cluster)] === undefined) return undefined;
  const stored = storedKeys(snapshot);
  const missing = Object.entries(snapshot.routePasswords()).filter(([key]) => !stored.includes(key));
  return missing.length === 0 ? undefined : Object.fromEntries(missing);
}

/** Reports the servers that no new server could join. Returns at most one blocker. */
export function lostRoutePassword(snapshot: Snapshot): readonly Blocker[] {
  const { cluster, natsPods } = snapshot;
  const known = routeKeys(snapshot);
  const names = natsPods
    .filter(({ routeKey: key }) => key !== undefined && !known.includes(key))
    .map(({ name }) => name);
  if (known.length === 0 || names.length === 0) return [];
  const servers = Object.entries(selector(cluster, 'nats')).map(([label, value]) => `${label}=${value}`);
  const message =
    `the Secret ${nameOf.natsRoutes(cluster)} has lost the route password of ${formatList(names.sort())}, so no NATS server is replaced; ` +
    (cluster.spec.durability.storage === 'memory'
      ? 'restore that Secret, because a restart of all servers would lose the tasks in their memory'
      : `restart all servers at once, which interrupts the service: kubectl -n ${cluster.metadata.namespace} delete pods -l ${servers.join()}`);
  return [{ reason: 'NatsRoutePasswordLost', message }];
}

/** The newest key comes first, so that the promotion of a credential changes nothing for the servers. */
function keysOfSeeds(keys: NatsKeys | undefined): readonly string[] {
  if (keys === undefined) return [];
  return [keys.next, keys.current, keys.former].flatMap((user) =>
    user === undefined ? [] : [routeKey(user, keys.system)],
  );
}

function storedKeys({ cluster, secrets }: Snapshot): readonly string[] {
  return secrets[nameOf.natsRoutes(cluster)]?.keys ?? [];
}

function routeKey(user: string, system: string): string {
  return fingerprint([user, system]);
}
