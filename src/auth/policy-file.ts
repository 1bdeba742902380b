import type { Mistake } from '../config/document.ts';
import { documentIn, documentWithCounts, recoveredItems, refuseMistakes } from '../config/document.ts';
import { spacingMistake } from '../config/globs.ts';
import { Namespaces } from './policy/namespaces.ts';
import { Policy } from './policy/policy.ts';

const WHOLE_NAMES = ['loopback', 'anonymous'];
const PREFIXES = ['token:', 'jwt:', 'serviceaccount:', 'cert:', 'group:'];

/**
 * Reads a policy from the text of a file.
 *
 * @throws HubError `invalid`, naming every error.
 */
export function readPolicy(text: string, path: string): Policy {
  const policy = Policy.read(documentIn(text, path), path);
  refuseMistakes(text, path, mistakesIn('rules', policy));
  return policy;
}

/** What is left of the accepted policy in the text of an invalid file. */
export function remainingPolicy(text: string, accepted: Policy): Policy {
  return accepted.remainingIn(recoveredItems(text, 'rules'));
}

/** What is left of the accepted namespaces in the text of an invalid file. */
export function remainingNamespaces(text: string, accepted: Namespaces): Namespaces {
  return accepted.remainingIn(recoveredItems(text, 'namespaces'));
}

/**
 * Reads the namespaces from the text of a file.
 *
 * @throws HubError `invalid`, naming every error.
 */
export function readNamespaces(text: string, path: string): Namespaces {
  const namespaces = Namespaces.read(documentWithCounts(text, path), path);
  refuseMistakes(text, path, mistakesIn('namespaces', namespaces));
  return namespaces;
}

/** The patterns that would match nothing. */
function mistakesIn(list: string, file: Policy | Namespaces): Mistake[] {
  return [...file.patterns()].flatMap(({ path, pattern }) => {
    const problem = spacingMistake(pattern) ?? (path[1] === 'who' ? principalMistake(pattern) : undefined);
    return problem === undefined ? [] : { path: [list, ...path], value: pattern, problem };
  });
}

function principalMistake(pattern: string): string | undefined {
  const [start = ''] = pattern.split(/[*?]/, 1);
  const hasWildcard = start !== pattern;
  const canMatch =
    WHOLE_NAMES.includes(pattern) ||
    PREFIXES.some((prefix) => pattern.startsWith(prefix) && /^\S/.test(pattern.slice(prefix.length))) ||
    (hasWildcard && [...WHOLE_NAMES, ...PREFIXES].some((name) => name.startsWith(start)));
  return canMatch
    ? undefined
    : `it matches nobody; write one of ${PREFIXES.join(' ')} directly before a name`;
}
