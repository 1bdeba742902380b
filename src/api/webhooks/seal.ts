import { decodeProtectedHeader } from 'jose';
import { decrypt, encrypt } from '../task-tokens/encryption.ts';
import type { SigningKeys } from '../task-tokens/signing-key.ts';
import type { Subscription } from './subscription.ts';

/** Stored subscriptions depend on this text. */
const PURPOSE = 'webhook subscriptions';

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
    return Buffer.from(await encrypt(JSON.stringify(subscription), await this.#keys.current(), PURPOSE));
  }

  /** Returns the subscription in a task, or `undefined` if this cluster has not sealed the payload for that id. */
  async open({ id, payload }: { id: string; payload: Uint8Array }): Promise<Subscription | undefined> {
    const jwe = Buffer.from(payload).toString();
    const key = await this.#keys.find(keyIdOf(jwe) ?? '');
    if (!key) return undefined;
    const text = await decrypt(jwe, key, PURPOSE).catch(() => undefined);
    const subscription = text === undefined ? undefined : (JSON.parse(text) as Subscription);
    return subscription?.id === id ? subscription : undefined;
  }
}

function keyIdOf(jwe: string): string | undefined {
  try {
    return decodeProtectedHeader(jwe).kid;
  } catch {
    return undefined;
  }
}
