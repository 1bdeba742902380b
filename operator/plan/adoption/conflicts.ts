import { controllerOf } from '../../api/object.ts';
import { LABEL, nameOf } from '../context.ts';
import { formatList, pluralize } from '../format.ts';
import { claimNames } from '../nats/claims.ts';
import type { StatefulSetObject } from '../pools/pool.ts';
import { find } from '../snapshot.ts';
import type { Snapshot } from '../snapshot.ts';
import type { Blocker } from '../status/input.ts';
import { FIXED_SETTINGS, fixedSettings } from './fixed-settings.ts';

/**
 * Why the spec does not fit the objects or volumes of a former cluster with this name. Nothing may be adopted then,
 * because the remedy is to delete the BrokerCluster, which would delete the adopted objects.
 */
export function adoptionConflicts(snapshot: Snapshot): readonly Blocker[] {
  const servers = find(snapshot.children, 'StatefulSet', nameOf.nats(snapshot.cluster));
  if (servers !== undefined && controllerOf(servers) !== undefined) return [];
  const conflict =
    settingsConflict(snapshot, servers) ??
    volumesConflict(snapshot) ??
    storageClassConflict(snapshot, servers);
  return conflict === undefined ? [] : [conflict];
}

function settingsConflict(
  { cluster, children }: Snapshot,
  servers: StatefulSetObject | undefined,
): Blocker | undefined {
  const service = find(children, 'Service', nameOf.brokers(cluster));
  if (service !== undefined && controllerOf(service) !== undefined) return undefined;
  // Without recorded settings, only the number of servers is known.
  const { replicas = 0 } = servers?.spec ?? {};
  const former =
    service?.metadata.annotations?.[FIXED_SETTINGS]?.split(',') ??
    (replicas > 0 ? [`nats.managed.servers=${replicas}`] : []);
  const desired = fixedSettings(cluster);
  const changed = former.filter((setting) => !desired.includes(setting));
  if (changed.length === 0) return undefined;
  const { name } = cluster.metadata;
  const message =
    `the objects of a former cluster ${name} have ${formatList(changed)}, which can't be changed: delete the ` +
    'BrokerCluster and recreate it with the former settings, or under another name; or delete the former cluster ' +
    `and its tasks with kubectl delete statefulset,service,pod,pvc -l ${LABEL.cluster}=${name}`;
  return { reason: 'AdoptionRefused', message };
}

/** A NATS cluster deletes the data of a standalone server, and a minority of servers may lack some data of a cluster. */
function volumesConflict({ cluster, natsClaims = [] }: Snapshot): Blocker | undefined {
  if (natsClaims.length === 0) return undefined;
  const { servers = 0 } = cluster.spec.nats.managed ?? {};
  const highest = claimNames(cluster).findLastIndex((name) => natsClaims.includes(name));
  // Server counts are odd, and a majority of the servers can rebuild the missing volumes.
  const previous = highest + 1 + (highest % 2);
  const hasMajority = natsClaims.length * 2 > previous;
  if (previous === servers && hasMajority) return undefined;
  const remedy =
    previous === servers
      ? 'without most of their volumes: restore the other claims'
      : `with ${servers}: delete the BrokerCluster and recreate it with nats.managed.servers: ${previous}, or under another name` +
        (previous < servers ? '; or restore the other claims, if there were more servers' : '');
  const message =
    `${natsClaims[0]!} has tasks of a deleted cluster ${cluster.metadata.name} with ${pluralize(previous, 'NATS server')}, ` +
    `which would be lost ${remedy}; or delete those tasks with kubectl delete pvc ${natsClaims.join(' ')}`;
  return { reason: 'VolumesOfOthers', message };
}

function storageClassConflict(
  { cluster }: Snapshot,
  servers: StatefulSetObject | undefined,
): Blocker | undefined {
  const { nats, patches } = cluster.spec;
  const former = servers?.spec?.volumeClaimTemplates?.[0]?.spec?.storageClassName ?? '';
  if (servers === undefined || former === (nats.managed?.volume.storageClassName ?? former)) return undefined;
  // A patch may set the class. The API server then decides whether the template has changed.
  if (JSON.stringify(patches).includes('"volumeClaimTemplates"')) return undefined;
  const { name } = servers.metadata;
  const message =
    `StatefulSet ${name} of a former cluster has the storage class "${former}": delete the BrokerCluster and recreate ` +
    `it with that nats.managed.volume.storageClassName; or run kubectl delete statefulset ${name} --cascade=orphan, ` +
    'which keeps the pods and volumes, and gives only future volumes the class of the spec';
  return { reason: 'AdoptionRefused', message };
}
