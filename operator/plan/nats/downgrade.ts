import { IMAGE, nameOf } from '../context.ts';
import type { Context } from '../context.ts';
import { IMAGE_PROBLEMS } from '../pod-view.ts';
import { templateRevision } from '../pools/pool.ts';
import { find } from '../snapshot.ts';
import type { Snapshot } from '../snapshot.ts';
import type { PlannedEvent } from '../status/events.ts';
import type { Blocker } from '../status/input.ts';

/** The minor version of the oldest supported series. */
const MINIMUM_MINOR = 11;
/** The minor version of the oldest series for a downgrade. Not all older servers recognize streams that they can't read. */
const OLDEST_MINOR = 12;

/** Refuses an unsupported series of managed NATS, and an unsupported downgrade. Returns at most one blocker. */
export function refusedNatsImage(snapshot: Snapshot, { images: { nats: to } }: Context): readonly Blocker[] {
  if (snapshot.cluster.spec.nats.managed !== undefined && minorOf(to) < MINIMUM_MINOR) {
    const message =
      `the image ${to} is too old; set spec.nats.managed.image to NATS 2.${MINIMUM_MINOR} or later. ` +
      'No pod is added, removed or replaced until this is fixed';
    return [{ reason: 'ImageTooOld', message }];
  }
  const from = replacedImage(snapshot, to);
  if (from === undefined || minorOf(to) >= Math.min(OLDEST_MINOR, minorOf(from))) return [];
  // An upgrade that is stuck can be reverted.
  if (snapshot.natsPods.some(({ image }) => image === to)) return [];
  const message =
    `a downgrade of NATS from ${from} to ${to} is not supported; set spec.nats.managed.image to ${from}, or to ` +
    `NATS 2.${OLDEST_MINOR} or later. No pod is added, removed or replaced until this is fixed`;
  return [{ reason: 'ImageTooOld', message }];
}

/** Warns if the next apply lowers the series of managed NATS, or may do so without an image in the spec. */
export function natsDowngradeEvents(
  snapshot: Snapshot,
  { images: { nats: to } }: Context,
): readonly PlannedEvent[] {
  const from = replacedImage(snapshot, to);
  if (from === undefined) return [];
  const isKnown = [from, to].map(minorOf).every(Number.isFinite);
  const isRemoved = snapshot.cluster.spec.nats.managed?.image === undefined;
  if (!(isKnown ? minorOf(to) < minorOf(from) : isRemoved)) return [];
  const message =
    `NATS changes from ${from} to ${to}, which ${isKnown ? 'is' : 'may be'} an older series; its servers may rebuild ` +
    `their indexes, or be unable to serve some streams. To undo this, set spec.nats.managed.image to ${from}`;
  return [{ type: 'Warning', reason: 'NatsDowngraded', message }];
}

/** The image of the StatefulSet, if `desired` replaces it and a server may have run it. */
function replacedImage({ cluster, children, natsPods }: Snapshot, desired: string): string | undefined {
  const set = cluster.spec.nats.managed && find(children, 'StatefulSet', nameOf.nats(cluster));
  const current = natsPods.filter(({ revision }) => revision === templateRevision(set));
  const isMissing =
    current.length > 0 && current.every(({ problem }) => IMAGE_PROBLEMS.has(problem?.reason ?? ''));
  const image = isMissing ? natsPods.find(({ ready }) => ready)?.image : set?.metadata.annotations?.[IMAGE];
  return image === desired ? undefined : image;
}

/** The minor version in the tag of a NATS image, such as `2.15-alpine`; infinite if the tag has none. */
function minorOf(image: string): number {
  return Number(/:v?2\.(\d+)[^/]*$/.exec(image)?.[1] ?? Infinity);
}
