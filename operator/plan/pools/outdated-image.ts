import type { BrokerClusterSpec, PoolSpec } from '../../api/spec.ts';
import { IMAGE } from '../context.ts';
import type { Context } from '../context.ts';
import { exposesAdministration } from '../exposure/administration.ts';
import { exposureSettings } from '../exposure/broker-settings.ts';
import type { Blocker } from '../status/conditions.ts';
import { templateRevision } from './pool.ts';
import type { PoolState } from './pool.ts';
import { residencySettings } from './residency.ts';

/** A part of the spec that sets configuration keys which older brokers refuse. */
interface Feature {
  readonly fields: string;
  /** The feature level of the first image that has the keys. */
  readonly level: number;
  readonly isUsed: (spec: BrokerClusterSpec, pool: PoolSpec) => boolean;
}

/** Highest level first, so that the message names a release that has all features in use. */
const FEATURES: readonly Feature[] = [
  { fields: 'spec.expose.http.administration', level: 4, isUsed: exposesAdministration },
  { fields: 'spec.auth.jwt.sso', level: 4, isUsed: ({ auth }) => auth.jwt?.sso !== undefined },
  {
    fields: 'natsTags and payloads of spec.pools',
    level: 4,
    isUsed: (_, pool) => residencySettings(pool) !== undefined,
  },
  {
    fields: 'spec.auth.jwt.requiredClaims',
    level: 3,
    isUsed: ({ auth }) => auth.jwt?.requiredClaims !== undefined,
  },
  {
    fields: 'spec.expose.http and spec.expose.grpc.inCards',
    level: 3,
    isUsed: (spec) => exposureSettings(spec) !== undefined,
  },
];

/** The first release of each feature level. */
const RELEASES: Readonly<Record<number, string>> = { 3: '0.2.0', 4: '0.3.0', 5: '0.4.0' };

/**
 * Reports that new brokers would refuse their configuration. Returns at most one blocker.
 *
 * @param states the states of all pools in the spec
 */
export function outdatedImage(
  { cluster: { spec }, images }: Context,
  states: readonly PoolState[],
): readonly Blocker[] {
  for (const pool of spec.pools) {
    const image = images.brokers[pool.name] ?? '';
    const imageLevel = levelOf(image, states);
    const missing = FEATURES.find(({ level, isUsed }) => imageLevel < level && isUsed(spec, pool));
    if (missing === undefined) continue;
    const message =
      `the image ${image} is too old for ${missing.fields}; set spec.image to release ${RELEASES[missing.level]} or ` +
      'later, or remove the setting. No pod is added, removed or replaced until this is fixed';
    return [{ reason: 'ImageTooOld', message }];
  }
  return [];
}

/**
 * The feature level of an image; infinite if unknown. The name of an image says nothing about its version, so only a
 * running broker with that image can tell. It may belong to any pool, because a new pool has no brokers yet.
 */
function levelOf(image: string, states: readonly PoolState[]): number {
  const levels = states
    .filter(({ set }) => set?.metadata.annotations?.[IMAGE] === image)
    .flatMap(({ set, pods }) => pods.filter(({ revision }) => revision === templateRevision(set)))
    .flatMap(({ reports: { capacity } }) => (capacity === undefined ? [] : [capacity.featureLevel ?? 0]));
  return Math.min(...levels);
}
