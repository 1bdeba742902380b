import type { z } from 'zod';
import { duration, flag, text, texts } from '../kinds.ts';
import { path, urlOrPath } from '../paths.ts';
import { requiredClaims } from '../required-claims.ts';
import { HOUR, key, optional, section, together } from './builders.ts';

/** The configuration keys `jwt.*`. */
export function jwtSection() {
  return section(
    'Agents that authenticate with a JWT as their bearer token. Claims may be nested: `realm_access.roles`.',
    {
      issuer: optional(text, 'Issuer (`iss`) of the tokens. Without it JWTs are not accepted.'),
      audience: key(texts, 'agenthub', 'Accepted audiences (`aud`).'),
      jwks: optional(urlOrPath, 'JWKS of the issuer: a URL, or a file, which is reloaded when it changes.'),
      caFile: optional(path, 'CA certificates that verify the `jwks` URL, PEM.'),
      clockSkewMs: key(
        duration(0, HOUR),
        '30s',
        'Tolerated difference between the clocks of issuer and broker.',
      ),
      requiredClaims: key(
        requiredClaims,
        '',
        'Claims that a token must have, each with one of its accepted values. An issuer needs this or `auth.policyFile`.',
      ),
      nameClaim: key(text, 'sub', 'Claim with the name of the agent.'),
      groupsClaim: key(text, 'groups', 'Claim with the groups of the agent: a string, or a list of strings.'),
      namespaceClaim: optional(
        text,
        'Claim with the namespace of the agent. Without it `auth.namespacesFile` decides.',
      ),
      requireNamespace: key(
        flag,
        'true',
        'Must be true: a token that lacks its namespace claim, or the groups that decide its namespace, is refused unless a rule for the platform names it.',
      ),
    },
  ).superRefine((jwt, check) => {
    together(check, jwt, 'issuer', 'jwks');
    if (jwt.requireNamespace) return;
    const message =
      "can't be false; remove it, and list the users without a tenant under the name default in auth.namespacesFile";
    check.addIssue({ code: 'custom', path: ['requireNamespace'], message });
  });
}

/** Refuses an issuer whose tokens would all be accepted. Others may get tokens for any audience from it. */
export function checkIssuer(
  check: z.RefinementCtx,
  { issuer, requiredClaims: claims }: z.output<ReturnType<typeof jwtSection>>,
  policyFile: string | undefined,
): void {
  if (issuer === undefined || policyFile !== undefined || Object.keys(claims).length > 0) return;
  const message =
    'is missing, so every token of jwt.issuer could read all tasks; name a claim that only your agents have, or set auth.policyFile';
  check.addIssue({ code: 'custom', path: ['jwt', 'requiredClaims'], message });
}
