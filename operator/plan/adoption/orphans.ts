import type { BrokerCluster } from '../../api/brokercluster.ts';
import { controllerOf } from '../../api/object.ts';
import type { KubeObject } from '../../api/object.ts';
import { LABEL, nameOf } from '../context.ts';

/**
 * Whether an object is a child of a former BrokerCluster with this name, and has no owner. Such objects remain after
 * `kubectl delete --cascade=orphan`, and after a restore of the namespace.
 */
export function isOrphan(cluster: BrokerCluster, object: KubeObject): boolean {
  const { labels = {}, deletionTimestamp } = object.metadata;
  return (
    controllerOf(object) === undefined &&
    deletionTimestamp === undefined &&
    labels[LABEL.cluster] === cluster.metadata.name &&
    labels['app.kubernetes.io/managed-by'] === 'agenthub-operator' &&
    hasChildName(cluster, object)
  );
}

/** The generated Secrets among these that have lost their owner. The tokens of agents may outlive a cluster on purpose. */
export function orphanedSecrets(
  cluster: BrokerCluster,
  secrets: readonly KubeObject[],
): readonly KubeObject[] {
  const { internalSecret, natsCredentials, natsSystem, natsRoutes } = nameOf;
  const names = [internalSecret, natsCredentials, natsSystem, natsRoutes].map((of) => of(cluster));
  return secrets.filter((secret) => names.includes(secret.metadata.name) && isOrphan(cluster, secret));
}

/** A user's copy of a child has the same labels. If the copy were adopted, it would be deleted as obsolete. */
function hasChildName(cluster: BrokerCluster, { kind, metadata: { name, labels } }: KubeObject): boolean {
  const { pool, exposed, ...others } = nameOf;
  const names = [
    pool(cluster, labels?.[LABEL.pool] ?? ''),
    exposed(cluster, 'grpc'),
    exposed(cluster, 'http'),
    ...Object.values(others).map((of) => of(cluster)),
  ];
  return names.includes(kind === 'ConfigMap' ? name.replace(/-[0-9a-z]{10}$/, '') : name);
}
