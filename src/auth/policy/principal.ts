import { DEFAULT_NAMESPACE, isNamespace, NAMESPACE_ADVICE } from '../../core/namespace.ts';
import { HubError } from '../../std/errors.ts';

/** Agents publish, work and listen; administrators may do everything. */
export type Role = 'agent' | 'admin';

/**
 * How a caller has authenticated. This is also the prefix of its name, so that names from different sources can't
 * collide.
 */
export type Source = 'token' | 'jwt' | 'serviceaccount' | 'cert' | 'loopback' | 'anonymous';

/** The authenticated identity of a caller. */
export interface Principal {
  /** `token:planner`, `jwt:alice@example.org`, `serviceaccount:default/worker`, `cert:agent-7`, `loopback`, `anonymous`. */
  readonly name: string;
  readonly source: Source;
  /** The namespace from the credentials. '' is the default namespace, unless the namespaces file assigns another. */
  readonly namespace: string;
  /** Groups, which rules can name instead of the principal. */
  readonly groups: readonly string[];
  /** Determines the permissions if there is no policy. */
  readonly role: Role;
  /** When the credentials expire, in Unix milliseconds; `Infinity`: never. */
  readonly expiresAt: number;
  /** Hash of its static token, if it used one. */
  readonly token?: string | undefined;
  /** Identifies what can be revoked: its static token, or the key in a file that has signed its JWT. Not secret. */
  readonly credential?: string | undefined;
  /** The claim that should have named the namespace, if that claim is missing or empty. */
  readonly missingNamespaceClaim?: string | undefined;
  /** Why `groups` may be incomplete. Then the absence of a group must grant nothing. */
  readonly unknownGroups?: 'missing' | 'malformed' | 'overage' | undefined;
}

const MAX_NAME = 512;

/**
 * Creates the principal for valid credentials.
 *
 * @throws HubError `unauthenticated` if the name, a group or the namespace is not valid.
 */
export function principal(
  source: Exclude<Source, 'loopback' | 'anonymous'>,
  name: string,
  {
    groups = [],
    role = 'agent',
    namespace = DEFAULT_NAMESPACE,
    expiresAt = Infinity,
    token,
    ...claimProblems
  }: Partial<Omit<Principal, 'name' | 'source'>> = {},
): Principal {
  for (const text of [name, ...groups]) {
    if (text !== '' && text.length <= MAX_NAME && !/\p{Cc}/u.test(text)) continue;
    throw new HubError(
      'unauthenticated',
      `the name or a group in the ${source} is not accepted; it must have 1 to ${MAX_NAME} characters, none of them a control character`,
    );
  }
  if (namespace !== DEFAULT_NAMESPACE && !isNamespace(namespace)) {
    throw new HubError(
      'unauthenticated',
      `the namespace in the ${source} is not accepted; ${NAMESPACE_ADVICE}`,
    );
  }
  return { name: `${source}:${name}`, source, namespace, groups, role, expiresAt, token, ...claimProblems };
}

/** The principal of callers from this machine, if the broker has no credentials. */
export function loopback(role: Role, groups: readonly string[] = []): Principal {
  return {
    name: 'loopback',
    source: 'loopback',
    namespace: DEFAULT_NAMESPACE,
    groups,
    role,
    expiresAt: Infinity,
  };
}

/** The principal of other callers without credentials. */
export const ANONYMOUS: Principal = {
  name: 'anonymous',
  source: 'anonymous',
  namespace: DEFAULT_NAMESPACE,
  groups: [],
  role: 'agent',
  expiresAt: Infinity,
};
