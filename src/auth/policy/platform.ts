import { Glob, hasWildcard } from '../../std/glob.ts';

/** Administrative actions that can be limited to one namespace. */
export const NAMESPACE_ACTIONS: ReadonlySet<string> = new Set([
  'listMailboxes',
  'listAgents',
  'replayDeadLetters',
  'purgeMailbox',
  'eraseTasks',
  'pauseMailbox',
  'resumeMailbox',
  'setThrottle',
  'removeThrottle',
  'listThrottles',
  'stats',
  'describeCluster',
]);

/** The verb that allows a call to name any namespace. */
export const CHOOSE_NAMESPACE_VERB = 'namespaces';

const DOMAIN_PATTERN = /^jwt:\*@[^*?]+$/;

/**
 * The patterns of a rule's `who` that count in full for a token whose tenant is unknown. Any other pattern may have been written
 * for tenants, who would get its rights in the default namespace, and through `admin: ['*']` in all namespaces.
 */
export function platformPatterns(who: readonly string[], admin: readonly string[]): readonly string[] {
  if (admin.includes(CHOOSE_NAMESPACE_VERB)) return who;
  return who.filter((pattern) =>
    hasWildcard(pattern) ? hasClusterVerb(admin) && DOMAIN_PATTERN.test(pattern) : pattern.startsWith('jwt:'),
  );
}

/** Whether a rule's `admin` spells out a verb that no tenant can use. */
export function hasClusterVerb(admin: readonly string[]): boolean {
  return admin.some((verb) => !hasWildcard(verb) && !NAMESPACE_ACTIONS.has(verb));
}

/** A rule's `admin`, with each wildcard replaced by the verbs that it gives a tenant. */
export function confinedVerbs(admin: readonly string[]): readonly string[] {
  return admin.flatMap((pattern) => {
    const glob = new Glob(pattern);
    return glob.literal ? pattern : [...NAMESPACE_ACTIONS].filter((verb) => glob.matches(verb));
  });
}

/** How to give a principal whose tenant is unknown all of its rights. */
export function membershipAdvice(name: string): string {
  return `if it belongs to the platform, add { name: default, who: [${JSON.stringify(name)}] } to auth.namespacesFile`;
}
