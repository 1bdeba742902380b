import { UNRESTRICTED_ISSUER } from '../api/spec/access.ts';
import { IMAGE } from './context.ts';
import type { Context } from './context.ts';
import { poolState } from './snapshot.ts';
import type { Snapshot } from './snapshot.ts';
import type { Blocker } from './status/input.ts';

/** Reports an issuer that admits all its users. The API server refuses it first, unless the spec is older than that rule. */
export function unrestrictedIssuer({ cluster }: Context): readonly Blocker[] {
  const { jwt, policy } = cluster.spec.auth;
  if (jwt === undefined || policy !== undefined || Object.keys(jwt.requiredClaims ?? {}).length > 0)
    return [];
  const message = `${UNRESTRICTED_ISSUER}. The brokers keep their image until this is fixed`;
  return [{ reason: 'IssuerUnrestricted', message }];
}

/** Whether a pool would get an image that it does not have yet. Only older images start with an unrestricted issuer. */
export function changesImage(snapshot: Snapshot, { images }: Context): boolean {
  return snapshot.cluster.spec.pools.some(({ name }) => {
    const { set, pods } = poolState(snapshot, name);
    const known = [
      set?.metadata.annotations?.[IMAGE],
      ...pods.filter(({ ready }) => ready).map(({ image }) => image),
    ];
    return !known.includes(images.brokers[name]);
  });
}
