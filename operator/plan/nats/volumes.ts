import type { BrokerCluster } from '../../api/brokercluster.ts';
import type { KubeObject } from '../../api/object.ts';
import { LABEL, nameOf } from '../context.ts';
import type { VolumeView } from '../context.ts';
import { parseQuantity } from '../quantity.ts';
import type { Blocker } from '../status/conditions.ts';
import { pluralize } from '../format.ts';

/** The name of the volume in the servers' pods, which is also the prefix of the claims' names. */
export const NATS_VOLUME = 'data';

/**
 * Blocks the reuse of a deleted cluster's volumes with a different number of servers. A NATS cluster deletes the data
 * of a standalone server, and a standalone server may lack some data of a cluster.
 */
export function serverCountMismatch(
  cluster: BrokerCluster,
  children: readonly KubeObject[],
  volumes: readonly VolumeView[],
): readonly Blocker[] {
  const { servers = 0 } = cluster.spec.nats.managed ?? {};
  // Server counts are odd, so an even count means one missing volume, which the others can rebuild.
  const previous = volumes.length + (volumes.length % 2 === 0 ? 1 : 0);
  if (volumes.length === 0 || previous === servers || hasServers(cluster, children)) return [];
  const { name } = cluster.metadata;
  const message =
    `${volumes[0]!.claim} has tasks of a deleted cluster ${name} with ${pluralize(previous, 'NATS server')}, which would be ` +
    `lost with ${servers}: delete the BrokerCluster and recreate it with nats.managed.servers: ${previous}, or under ` +
    `another name; or delete those tasks with kubectl delete pvc -l ${LABEL.cluster}=${name}`;
  return [{ reason: 'VolumesOfOthers', message }];
}

function hasServers(cluster: BrokerCluster, children: readonly KubeObject[]): boolean {
  return children.some(
    ({ kind, metadata }) => kind === 'StatefulSet' && metadata.name === nameOf.nats(cluster),
  );
}

/**
 * The volume size that all managed NATS servers have, in bytes. It is below the spec until all volumes are expanded.
 */
export function natsDisk({ spec }: BrokerCluster, volumes: readonly VolumeView[]): number {
  return Math.min(sizeOf(spec), ...volumes.map(({ capacity }) => capacity));
}

/** The claims that request less than the size in the spec. */
export function claimsToExpand({ spec }: BrokerCluster, volumes: readonly VolumeView[]): readonly string[] {
  return volumes.filter(({ requested }) => requested < sizeOf(spec)).map(({ claim }) => claim);
}

function sizeOf({ nats }: BrokerCluster['spec']): number {
  return parseQuantity(nats.managed?.volume.size ?? 0) ?? 0;
}
