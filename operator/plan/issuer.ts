import { UNRESTRICTED_ISSUER } from '../api/spec/access.ts';
import type { Context } from './context.ts';
import type { Blocker } from './status/input.ts';

/** Reports an issuer that admits all its users. The API server refuses it first, unless the spec is older than that rule. */
export function unrestrictedIssuer({ cluster }: Context): readonly Blocker[] {
  const { jwt, policy } = cluster.spec.auth;
  if (jwt === undefined || policy !== undefined || Object.keys(jwt.requiredClaims ?? {}).length > 0)
    return [];
  const message = `${UNRESTRICTED_ISSUER}. The brokers keep their image until this is fixed`;
  return [{ reason: 'IssuerUnrestricted', message }];
}
