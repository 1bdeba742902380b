import { hasWildcard } from '../../std/glob.ts';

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

/** One principal, or those of an e-mail domain. */
const NAMED_JWTS = /^jwt:(\*@)?[^*?]+$/;

/**
 * The patterns of a rule's `who` that count for a token whose tenant is unknown. The rule must spell out a verb that no
 * tenant can use. Any other rule may have been written for tenants, who would get its rights in the default namespace,
 * and through `admin: ['*']` in all namespaces.
 */
export function platformPatterns(who: readonly string[], admin: readonly string[]): readonly string[] {
  if (admin.includes(CHOOSE_NAMESPACE_VERB)) return who;
  const hasClusterVerb = admin.some((verb) => !hasWildcard(verb) && !NAMESPACE_ACTIONS.has(verb));
  return hasClusterVerb ? who.filter((pattern) => NAMED_JWTS.test(pattern)) : [];
}

/** How to give a principal whose tenant is unknown all of its rights. */
export function membershipAdvice(name: string): string {
  return `if it belongs to the platform, add { name: default, who: [${JSON.stringify(name)}] } to auth.namespacesFile`;
}
