import type { BrokerCluster } from '../../api/brokercluster.ts';
import type { KubeObject } from '../../api/object.ts';
import { controllerOf } from '../../api/object.ts';
import { LABEL, nameOf, REVOKE_TOKENS } from '../context.ts';
import { child, ownerReference, withoutOwners } from '../resources/child.ts';
import type { Child } from '../resources/child.ts';
import type { MetadataPatch } from '../resources/inherited-metadata.ts';

/**
 * The annotations of a Secret with generated agent tokens. With label tracking, Argo CD deletes an object that has no
 * owner, and whose instance label names an Application. The label stays, because users may select by it.
 */
const TOKEN_ANNOTATIONS = {
  'argocd.argoproj.io/sync-options': 'Prune=false,Delete=false',
  'argocd.argoproj.io/compare-options': 'IgnoreExtraneous',
} as const;

/** On the agents' Secret: the value of {@link REVOKE_TOKENS} when its token was generated, or `''`. */
const GENERATED_AFTER = 'agenthub.io/generated-after-revocation';

/** The annotations that are written together with a token in the agents' Secret. */
export function generationAnnotations(cluster: BrokerCluster): Readonly<Record<string, string>> {
  return { [GENERATED_AFTER]: cluster.metadata.annotations[REVOKE_TOKENS] ?? '' };
}

/** The last revocation before the token in the agents' Secret was generated: `''` if none, undefined if unknown. */
export function revocationBefore(cluster: BrokerCluster, secret: KubeObject): string | undefined {
  // A Secret that still has this owner, and no annotation, has seen no revocation.
  const wasStuck = retainsVolumes(cluster) && controllerOf(secret) !== undefined;
  return secret.metadata.annotations?.[GENERATED_AFTER] ?? (wasStuck ? '' : undefined);
}

/** A new Secret with generated agent tokens. It has its final owners, because a change may need another permission. */
export function tokenSecret(
  cluster: BrokerCluster,
  name: string,
  body: Readonly<Record<string, unknown>>,
): Child {
  const annotations = {
    ...TOKEN_ANNOTATIONS,
    ...(name === nameOf.agentSecret(cluster) ? generationAnnotations(cluster) : {}),
  };
  const identity = { apiVersion: 'v1', kind: 'Secret', name, component: 'broker', annotations } as const;
  const secret = child(cluster, identity, { type: 'Opaque', ...body });
  return retainsVolumes(cluster) ? withoutOwners(secret) : secret;
}

/** Adds the missing {@link TOKEN_ANNOTATIONS} to the generated token Secrets among these objects. */
export function tokenPatches(
  cluster: BrokerCluster,
  objects: readonly KubeObject[],
): readonly MetadataPatch[] {
  const names = [nameOf.agentSecret(cluster), nameOf.acceptedTokens(cluster)];
  return objects.flatMap((object) => {
    const { name, labels, annotations = {} } = object.metadata;
    if (
      object.kind !== 'Secret' ||
      !names.includes(name) ||
      labels?.[LABEL.cluster] !== cluster.metadata.name
    )
      return [];
    const missing = Object.entries(TOKEN_ANNOTATIONS).filter(([key]) => !(key in annotations));
    return missing.length === 0 ? [] : [{ object, metadata: { annotations: Object.fromEntries(missing) } }];
  });
}

/**
 * The new owners of a Secret with generated agent tokens; undefined if they stay. The Secret outlives its cluster exactly
 * if the volumes do. A Secret that the user has created is left alone.
 *
 * @param children the objects that the cluster owns
 */
export function tokenOwners(
  cluster: BrokerCluster,
  { metadata }: KubeObject,
  children: readonly KubeObject[],
): KubeObject['metadata']['ownerReferences'] {
  const { labels, ownerReferences: owners = [] } = metadata;
  if (labels?.[LABEL.cluster] !== cluster.metadata.name) return undefined;
  if (retainsVolumes(cluster)) {
    const others = owners.filter(({ uid }) => uid !== cluster.metadata.uid);
    return others.length < owners.length ? others : undefined;
  }
  // A cluster whose adoption is refused has no children. The remedy deletes that cluster with all that it owns.
  if (owners.length > 0 || children.length === 0) return undefined;
  return [ownerReference(cluster)];
}

function retainsVolumes({ spec }: BrokerCluster): boolean {
  return spec.nats.managed?.volume.onDelete === 'Retain';
}
