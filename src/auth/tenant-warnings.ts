import type { Config } from '../config/schema.ts';
import { hasWildcard } from '../std/glob.ts';
import type { Namespaces } from './policy/namespaces.ts';
import { CHOOSE_NAMESPACE_VERB, platformPatterns } from './policy/platform.ts';
import type { Policy } from './policy/policy.ts';
import { principal } from './policy/principal.ts';

const GROUP = 'group:';

/** Warnings about what a JWT without a tenant gets. A broker logs them at start, and when one of the files changes. */
export function tenantWarnings(
  jwt: Pick<Config['jwt'], 'issuer' | 'namespaceClaim' | 'requireNamespace'>,
  policy: Policy | undefined,
  namespaces: Namespaces,
): string[] {
  const token = principal('jwt', '*', { missingNamespaceClaim: jwt.namespaceClaim });
  if (jwt.issuer === undefined || namespaces.whyTenantIsUnknown(token) === undefined) return [];
  const mayLackTenant = (pattern: string): boolean =>
    pattern.startsWith(GROUP)
      ? namespaces.whyTenantIsUnknown({ ...token, groups: [pattern.slice(GROUP.length)] }) !== undefined
      : mayMatchJwt(pattern) && namespaces.whyTenantIsUnknown({ ...token, name: pattern }) !== undefined;
  const warnings: string[] = [];
  if (!jwt.requireNamespace) {
    const missing = jwt.namespaceClaim === undefined ? 'groups' : `the claim ${jwt.namespaceClaim}`;
    warnings.push(
      `a JWT without ${missing} falls back to the default namespace, with the rights of a tenant there${policy ? '' : ', which exclude the metrics'}; to refuse such tokens, set jwt.requireNamespace`,
    );
  }
  for (const { label, who, admin } of policy?.adminGrants ?? []) {
    if (!admin.some(hasWildcard) || admin.includes(CHOOSE_NAMESPACE_VERB)) continue;
    const exposed = who.filter(mayLackTenant);
    const trusted = platformPatterns(exposed, admin);
    const confined = exposed.filter((pattern) => !trusted.includes(pattern));
    const advice = `if the rule is for the platform's administrators, add ${CHOOSE_NAMESPACE_VERB} to its admin list`;
    if (trusted.length > 0) {
      warnings.push(
        `${label} of the policy is ambiguous: its wildcard in admin applies to the whole cluster for a JWT of ${trusted.join(', ')} without a tenant; ${advice}; otherwise assign these principals to their namespace in auth.namespacesFile`,
      );
    }
    if (confined.length > 0 && !jwt.requireNamespace) {
      warnings.push(
        `${label} of the policy: its wildcard in admin gives a JWT of ${confined.join(', ')} without a tenant no other namespace and no cluster-wide verb; ${advice}; otherwise set jwt.requireNamespace`,
      );
    }
  }
  return warnings;
}

function mayMatchJwt(pattern: string): boolean {
  return (
    pattern.startsWith('jwt:') || (hasWildcard(pattern) && 'jwt:'.startsWith(pattern.replace(/[*?].*/, '')))
  );
}
