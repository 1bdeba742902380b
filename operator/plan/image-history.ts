import { z } from 'zod';
import { IMAGE, IMAGE_HISTORY, nameOf } from './context.ts';
import type { Images } from './context.ts';
import { reachedLevel } from './feature-level.ts';
import { templateRevision } from './pools/pool.ts';
import { find, poolState } from './snapshot.ts';
import type { Snapshot } from './snapshot.ts';

const schema = z.object({
  /** The feature level that each image supports. Only a running broker can tell it. */
  levels: z.record(z.string(), z.number()),
  /** The latest image with which a broker was ready, if that image supports the level of the cluster. */
  working: z.string().optional(),
});

/** What the operator knows about the images that the brokers of a cluster have run. */
export type ImageHistory = Readonly<z.infer<typeof schema>>;

/** Adds the ready brokers to the recorded history. Only the `original` images and the working one stay in it. */
export function imageHistory(snapshot: Snapshot, original: Images): ImageHistory {
  const before = recordedHistory(snapshot);
  const running = runningImages(snapshot);
  const levels = { ...before.levels };
  for (const { image, level } of running) levels[image] = Math.max(level, levels[image] ?? 0);
  const working = [
    running.find(({ isCurrent }) => isCurrent)?.image,
    before.working,
    // A broker may raise the level after its image has left the spec.
    ...running.map(({ image }) => image),
  ].find((image) => image !== undefined && canJoin(snapshot, levels[image]));
  const needed = [working, ...Object.values(original.brokers)];
  return {
    levels: Object.fromEntries(Object.entries(levels).filter(([image]) => needed.includes(image))),
    working,
  };
}

/** Whether a broker that supports this feature level is known to be able to join the cluster. */
export function canJoin({ cluster, pods }: Snapshot, level: number | undefined): boolean {
  return level !== undefined && level >= (reachedLevel(cluster, Object.values(pods).flat()) ?? 0);
}

function recordedHistory({ cluster, children }: Snapshot): ImageHistory {
  const text = find(children, 'Service', nameOf.brokers(cluster))?.metadata.annotations?.[IMAGE_HISTORY];
  try {
    return schema.parse(JSON.parse(text ?? ''));
  } catch {
    return { levels: {} };
  }
}

function runningImages(snapshot: Snapshot): readonly { image: string; level: number; isCurrent: boolean }[] {
  return snapshot.cluster.spec.pools.flatMap(({ name }) => {
    const { set, pods } = poolState(snapshot, name);
    return pods.flatMap((pod) => {
      const { capacity } = pod.reports;
      const isCurrent = pod.revision === templateRevision(set);
      // A webhook may have changed the image in the pod.
      const image = (isCurrent ? set?.metadata.annotations?.[IMAGE] : undefined) ?? pod.image;
      if (!pod.ready || capacity === undefined || image === undefined) return [];
      return [{ image, level: capacity.featureLevel ?? 0, isCurrent }];
    });
  });
}
