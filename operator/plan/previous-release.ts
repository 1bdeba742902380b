/** The brokers of this release run only beside those of the previous one. */
import semver from 'semver';
import { IMAGE } from './context.ts';
import type { Context } from './context.ts';
import type { PodView } from './pod-view.ts';
import { isStopped } from './pools/placement.ts';
import { poolState } from './snapshot.ts';
import type { Snapshot } from './snapshot.ts';
import type { Blocker } from './status/input.ts';

/** The oldest release whose brokers the operator manages. */
export const PREVIOUS_RELEASE = '0.8.0';

/**
 * Reports brokers that are older than the previous release, unless the spec upgrades them to that release or stops them
 * all. Returns at most one blocker.
 */
export function oldBrokers({ cluster, pods }: Snapshot, context: Context): readonly Blocker[] {
  const old = findOld(Object.values(pods).flat());
  if (old === undefined || isStopped(cluster) || wantsPreviousRelease(context)) return [];
  const message =
    `${old.name} runs ${old.image ?? 'an image'}, which is older than ${PREVIOUS_RELEASE}, so the operator changes nothing. ` +
    `Upgrade to ${PREVIOUS_RELEASE} first: set spec.image to an image with that tag. Or stop all brokers: set ` +
    'spec.autoscaling.mode to Manual and the replicas of all pools to 0, and raise them with the new image when the pods are gone';
  return [{ reason: 'BrokersTooOld', message }];
}

/** Whether a pool would get an image that it does not have yet, and that may be newer than the previous release. */
export function getsNewImage(snapshot: Snapshot, context: Context): boolean {
  if (wantsPreviousRelease(context)) return false;
  return snapshot.cluster.spec.pools.some(({ name }) => {
    const { set, pods } = poolState(snapshot, name);
    const known = [
      set?.metadata.annotations?.[IMAGE],
      ...pods.filter(({ ready }) => ready).map(({ image }) => image),
    ];
    return !known.includes(context.images.brokers[name]);
  });
}

/**
 * An old broker reports no `liveBrokers`. Its `version` proves nothing, because `service.version` overrides it. The tags
 * of images count only while no broker reports, because users may number their own images.
 */
function findOld(brokers: readonly PodView[]): PodView | undefined {
  const reporting = brokers.filter(({ reports }) => reports.capacity !== undefined);
  return reporting.length > 0
    ? reporting.find(({ reports }) => reports.capacity?.liveBrokers === undefined)
    : brokers.find(({ image = '' }) => isTagged(image, `<${PREVIOUS_RELEASE}`));
}

function wantsPreviousRelease({ images }: Context): boolean {
  return Object.values(images.brokers).every((image) => isTagged(image, `~${PREVIOUS_RELEASE}`));
}

/** Whether the tag of an image, such as `v0.8.0-custom`, begins with a version in that range. */
function isTagged(image: string, range: string): boolean {
  return semver.satisfies(/:v?(\d+\.\d+\.\d+)[^/]*$/.exec(image)?.[1] ?? '', range);
}
