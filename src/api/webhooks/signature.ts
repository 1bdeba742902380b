import { createHmac } from 'node:crypto';
import { keyOf, secretOfNamespace } from '../../auth/webhook-secret.ts';

/**
 * The headers of Standard Webhooks (https://www.standardwebhooks.com) for one request, with a signature for each secret.
 *
 * @param now Unix milliseconds
 */
export function signatureHeaders(
  { id, namespace, body }: { readonly id: string; readonly namespace: string; readonly body: Uint8Array },
  secrets: readonly string[],
  now: number,
): Record<string, string> {
  const timestamp = String(Math.floor(now / 1000));
  const signatures = secrets.map((secret) => {
    const key = keyOf(secretOfNamespace(secret, namespace));
    return `v1,${createHmac('sha256', key).update(`${id}.${timestamp}.`).update(body).digest('base64')}`;
  });
  return { 'webhook-id': id, 'webhook-timestamp': timestamp, 'webhook-signature': signatures.join(' ') };
}
