import { createHmac } from 'node:crypto';
import { DEFAULT_NAMESPACE } from '../core/namespace.ts';

const PREFIX = 'whsec_';

/** The bytes of a secret of Standard Webhooks. */
export function keyOf(secret: string): Buffer {
  return Buffer.from(secret.slice(PREFIX.length), 'base64');
}

/**
 * The secret that signs the webhooks of a namespace. A tenant can derive neither the broker's secret nor that of another
 * tenant from its own. Receivers store the result, so the mapping must never change.
 */
export function secretOfNamespace(secret: string, namespace: string): string {
  if (namespace === DEFAULT_NAMESPACE) return secret;
  return PREFIX + createHmac('sha256', keyOf(secret)).update(`namespace ${namespace}`).digest('base64');
}
