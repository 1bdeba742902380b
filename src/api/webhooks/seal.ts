import { webcrypto } from 'node:crypto';
import { compactDecrypt, CompactEncrypt, decodeProtectedHeader } from 'jose';
import type { SigningKey, SigningKeys } from '../task-tokens/signing-key.ts';
import type { Subscription } from './subscription.ts';

/**
 * Encrypts and authenticates subscriptions with a key of the cluster. So the log, the history and dead letters show no
 * credentials, and publishing a task can't create a subscription. Both methods reject with the errors of the store.
 */
export class Seal {
  readonly #keys: SigningKeys;

  constructor(keys: SigningKeys) {
    this.#keys = keys;
  }

  /** Returns the payload of the subscription's task, a JWE. */
  async close(subscription: Subscription): Promise<Uint8Array> {
    const key = await this.#keys.current();
    const jwe = await new CompactEncrypt(Buffer.from(JSON.stringify(subscription)))
      .setProtectedHeader({ alg: 'dir', enc: 'A256GCM', kid: key.id })
      .encrypt(await encryptionKey(key));
    return Buffer.from(jwe);
  }

  /** Returns the subscription in a task, or `undefined` if this cluster has not sealed the payload for that id. */
  async open({ id, payload }: { id: string; payload: Uint8Array }): Promise<Subscription | undefined> {
    const jwe = Buffer.from(payload).toString();
    const key = await this.#keys.find(keyIdOf(jwe) ?? '');
    if (!key) return undefined;
    const opened = await compactDecrypt(jwe, await encryptionKey(key), {
      keyManagementAlgorithms: ['dir'],
    }).catch(() => undefined);
    const subscription = opened && (JSON.parse(Buffer.from(opened.plaintext).toString()) as Subscription);
    return subscription?.id === id ? subscription : undefined;
  }
}

async function encryptionKey({ secret }: SigningKey): Promise<Uint8Array> {
  return new Uint8Array(await webcrypto.subtle.sign('HMAC', secret, Buffer.from('webhook subscriptions')));
}

function keyIdOf(jwe: string): string | undefined {
  try {
    return decodeProtectedHeader(jwe).kid;
  } catch {
    return undefined;
  }
}
