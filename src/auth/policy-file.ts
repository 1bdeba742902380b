import { documentIn } from '../config/document.ts';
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

/**
 * Reads the namespaces from the text of a file.
 *
 * @throws HubError `invalid`, naming every error.
 */
export function readNamespaces(text: string, path: string): Namespaces {
  return Namespaces.read(documentIn(text, path), path);
}
