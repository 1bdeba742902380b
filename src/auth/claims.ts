import { isScalar } from '../config/kinds.ts';
import type { RequiredClaims } from '../config/required-claims.ts';
import type { Principal } from './policy/principal.ts';

/**
 * The value of a claim, or `undefined`. Dots in `name` select nested objects (`realm_access.roles`) or are part of a
 * name (`https://example.org/roles`, `kubernetes.io.namespace`); the longest literal name is tried first.
 */
export function claimAt(claims: unknown, name: string): unknown {
  if (typeof claims !== 'object' || claims === null || Array.isArray(claims)) return undefined;
  const member = (key: string): unknown =>
    Object.hasOwn(claims, key) ? (claims as Readonly<Record<string, unknown>>)[key] : undefined;
  let value = member(name);
  for (let dot = name.lastIndexOf('.'); value === undefined && dot > 0; dot = name.lastIndexOf('.', dot - 1))
    value = claimAt(member(name.slice(0, dot)), name.slice(dot + 1));
  return value;
}

/**
 * The name of the first required claim that has none of its accepted values, or `undefined` if all have one. A claim
 * that is a list needs one accepted element. Numbers and booleans are compared as text.
 */
export function unmetClaim(claims: unknown, required: RequiredClaims): string | undefined {
  return Object.entries(required).find(([name, accepted]) => {
    const values = [claimAt(claims, name)].flat().filter(isScalar);
    return !values.some((value) => accepted.includes(String(value)));
  })?.[0];
}

/** The groups in a claim, and whether the principal may have others. */
export function groupsIn(claims: unknown, name: string): Pick<Principal, 'groups' | 'unknownGroups'> {
  const claimed = claimAt(claims, name);
  if (claimed === undefined) {
    // Entra ID replaces more than 200 groups with one of these claims.
    const isOverage = ['hasgroups', `_claim_names.${name}`].some((mark) => claimAt(claims, mark));
    return { groups: [], unknownGroups: isOverage ? 'overage' : 'missing' };
  }
  const items: unknown[] = [claimed].flat();
  const groups = items.filter((group) => typeof group === 'string');
  return groups.length === items.length ? { groups } : { groups, unknownGroups: 'malformed' };
}

/** The value of a claim for a message: quoted, short, and in printable ASCII, because anybody can write a token. */
export function quotedClaim(value: unknown): string {
  return JSON.stringify(value)
    .slice(0, 200)
    .replace(/[^ -~]/g, '?');
}
