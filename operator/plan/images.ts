import { IMAGE, nameOf, ORIGINAL_IMAGE, ORIGINAL_NATS_IMAGE } from './context.ts';
import type { Context, Images } from './context.ts';
import { canJoin } from './image-history.ts';
import type { ImageHistory } from './image-history.ts';
import { find, poolState } from './snapshot.ts';
import type { Snapshot } from './snapshot.ts';
import type { PlannedEvent } from './status/events.ts';

/**
 * The images that apply while the spec names none: the defaults at the time when the cluster was created. So an upgrade
 * of the operator restarts no pod, and removing an image from the spec reverts its addition.
 */
export function originalImages({ cluster, children, defaultImages }: Snapshot): Images {
  const ofSet = (name: string, container: string): string | undefined => {
    const set = find(children, 'StatefulSet', name);
    const { annotations = {} } = set?.metadata ?? {};
    const { containers = [] } = set?.spec?.template?.spec ?? {};
    // A StatefulSet without an original image keeps its current one.
    const current = annotations[IMAGE] ?? containers.find((each) => each.name === container)?.image;
    return annotations[ORIGINAL_IMAGE] ?? current;
  };
  // A StatefulSet may have been deleted, or a restore may not have reached it yet.
  const ofService = find(children, 'Service', nameOf.brokers(cluster))?.metadata.annotations ?? {};
  const pools = cluster.spec.pools.map(({ name }) => ({
    name,
    image: ofSet(nameOf.pool(cluster, name), 'broker'),
  }));
  // A new pool gets the image of the others, not that of a newer operator.
  const common =
    pools.find(({ image }) => image !== undefined)?.image ??
    ofService[ORIGINAL_IMAGE] ??
    defaultImages.broker;
  return {
    brokers: Object.fromEntries(pools.map(({ name, image }) => [name, image ?? common])),
    nats: ofSet(nameOf.nats(cluster), 'nats') ?? ofService[ORIGINAL_NATS_IMAGE] ?? defaultImages.nats,
  };
}

/**
 * Without `spec.image`, permanently replaces each original image that may be too old for the cluster's feature level by
 * the last image that worked.
 */
export function usableImages(
  snapshot: Snapshot,
  original: Images,
  { levels, working }: ImageHistory,
): Images {
  if (snapshot.cluster.spec.image !== undefined || working === undefined) return original;
  const pools = Object.entries(original.brokers);
  const isReverting = pools.some(
    ([pool, image]) => (poolState(snapshot, pool).set?.metadata.annotations?.[IMAGE] ?? image) !== image,
  );
  const isUsable = (image: string): boolean =>
    levels[image] === undefined ? !isReverting : canJoin(snapshot, levels[image]);
  return {
    ...original,
    brokers: Object.fromEntries(pools.map(([pool, image]) => [pool, isUsable(image) ? image : working])),
  };
}

/** Reports that {@link usableImages} has replaced an original image. Returns at most one Event. */
export function keptImageEvents(snapshot: Snapshot, context: Context): readonly PlannedEvent[] {
  for (const [pool, original] of Object.entries(originalImages(snapshot).brokers)) {
    const kept = context.originalImages.brokers[pool] ?? original;
    if (kept === original) continue;
    const message =
      `without spec.image, the brokers keep ${kept}, because the former default ${original} has never run at ` +
      "the cluster's feature level; to use another image, set spec.image";
    return [{ type: 'Warning', reason: 'ImageKept', message }];
  }
  return [];
}

/** The images that pods should have. */
export function desiredImages({ cluster: { spec } }: Snapshot, original: Images): Images {
  return {
    brokers: Object.fromEntries(
      Object.entries(original.brokers).map(([pool, image]) => [pool, spec.image ?? image]),
    ),
    nats: spec.nats.managed?.image ?? original.nats,
  };
}
