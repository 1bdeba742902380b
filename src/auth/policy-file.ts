import { documentIn, recoveredItems } from '../config/document.ts';
import { Namespaces } from './policy/namespaces.ts';
import { Policy } from './policy/policy.ts';

/**
 * Reads a policy from the text of a file.
 *
 * @throws HubError `invalid`, naming every error.
 */
export function readPolicy(text: string, path: string): Policy {
  return Policy.read(documentIn(text, path), path);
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
  return Namespaces.read(documentIn(text, path), path);
}
