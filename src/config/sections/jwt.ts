import { duration, flag, text, texts } from '../kinds.ts';
import { requiredClaims } from '../required-claims.ts';
import { HOUR, key, optional, section, together } from './builders.ts';

/** The configuration keys `jwt.*`. */
export function jwtSection() {
  return section(
    'Agents that authenticate with a JWT as their bearer token. Claims may be nested: `realm_access.roles`.',
    {
      issuer: optional(text, 'Issuer (`iss`) of the tokens. Without it JWTs are not accepted.'),
      audience: key(texts, 'agenthub', 'Accepted audiences (`aud`).'),
      jwks: optional(text, 'JWKS of the issuer: a URL, or a file, which is reloaded when it changes.'),
      caFile: optional(text, 'CA certificates that verify the `jwks` URL, PEM.'),
      clockSkewMs: key(
        duration(0, HOUR),
        '30s',
        'Tolerated difference between the clocks of issuer and broker.',
      ),
      requiredClaims: key(
        requiredClaims,
        '',
        'Claims that a token must have, each with one of its accepted values. With a public issuer, set this or `auth.policyFile`.',
      ),
      nameClaim: key(text, 'sub', 'Claim with the name of the agent.'),
      groupsClaim: key(text, 'groups', 'Claim with the groups of the agent: a string, or a list of strings.'),
      namespaceClaim: optional(
        text,
        'Claim with the namespace of the agent. Without it `auth.namespacesFile` decides.',
      ),
      requireNamespace: key(
        flag,
        'false',
        'Whether a token that lacks its namespace claim, or the groups that decide its namespace, is refused unless a rule for the platform names it. Otherwise it is confined to the default namespace.',
      ),
    },
  ).superRefine((jwt, check) => {
    together(check, jwt, 'issuer', 'jwks');
  });
}
