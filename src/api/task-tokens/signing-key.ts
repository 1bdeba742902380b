import { webcrypto } from 'node:crypto';
import type { Store, StoredDocument } from '../../cluster/store.ts';
import { read, update } from '../../cluster/update.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { HubError, invalid } from '../../std/errors.ts';

/** The document with the key that seals webhooks. Revoking all task tokens must not affect it. */
export const WEBHOOK_KEY_DOCUMENT = 'webhook-key';

/**
 * A key in its document: the id and the secret in hexadecimal, joined by a dot. Keys that were restored from backups
 * follow the cluster's own after spaces, and only verify.
 */
const FORMAT = /^([0-9a-f]{16})\.([0-9a-f]{64})$/;
/** How long the key is cached, in milliseconds. Deleting the document revokes all tokens within this time. */
const CACHE_MS = 10_000;

/**
 * A secret key of a cluster, by default that of task tokens. The first broker that needs it creates it.
 * All methods reject with the errors of the store.
 */
export class SigningKeys {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #document: string;
  #cached: { readonly keys: readonly SigningKey[]; readonly until: number } | undefined;
  #reading: Promise<readonly SigningKey[]> | undefined;

  constructor(store: Store, clock: Clock, random: Random, document = 'task-token-key') {
    this.#store = store;
    this.#clock = clock;
    this.#random = random;
    this.#document = document;
  }

  /** Returns the key, and creates it if there is none. */
  async current(): Promise<SigningKey> {
    const key = this.#fresh()[0] ?? (await this.#read())[0];
    if (key) return key;
    const { after } = await update(this.#store, this.#document, (stored) =>
      stored ? undefined : `${this.#random.token(8)}.${this.#random.token(32)}`,
    );
    return (await this.#cache(after))[0]!;
  }

  /** Returns the key with this id. Never writes, because the caller is not authenticated yet. */
  async find(id: string): Promise<SigningKey | undefined> {
    const cached = this.#fresh().find((key) => key.id === id);
    if (cached) return cached;
    // A read in progress may have begun before another broker created the key.
    await this.#reading;
    return (await this.#read()).find((key) => key.id === id);
  }

  /**
   * Returns all keys for a backup, or `undefined` if there is none. It tries to create one first, because the key may be
   * first used during the backup. If that fails, as on a full disk, nothing has been signed yet that the backup would lack.
   */
  async export(): Promise<string | undefined> {
    // A store that can't be read fails the next call too.
    await this.#ensureKey().catch(() => {});
    return (await read(this.#store, this.#document))?.value;
  }

  /** The stored keys as text, beginning with the cluster's own. */
  async stored(): Promise<string[]> {
    return (await read(this.#store, this.#document))?.value.split(' ') ?? [];
  }

  /** Adds the keys that {@link export} has returned. Rejects with `invalid` for any other text. */
  async restore(exported: string): Promise<void> {
    const added = exported.split(' ');
    if (!added.every((key) => FORMAT.test(key))) throw invalid(this.#document, 'is not a list of keys');
    // With a key of its own, a restored copy of a cluster signs nothing that the original accepts.
    await this.#ensureKey();
    await update(this.#store, this.#document, (stored) => {
      const value = [...new Set([...(stored?.value.split(' ') ?? []), ...added])].join(' ');
      return value === stored?.value ? undefined : value;
    });
  }

  async #ensureKey(): Promise<void> {
    this.#cached = undefined;
    await this.current();
  }

  #fresh(): readonly SigningKey[] {
    return this.#cached && this.#clock.elapsed() < this.#cached.until ? this.#cached.keys : [];
  }

  /** Concurrent callers share one read, so that a flood of forged tokens does not reach the store. */
  #read(): Promise<readonly SigningKey[]> {
    return (this.#reading ??= read(this.#store, this.#document)
      .then((stored) => this.#cache(stored))
      .finally(() => (this.#reading = undefined)));
  }

  async #cache(stored: StoredDocument | undefined): Promise<readonly SigningKey[]> {
    const keys = await Promise.all(
      stored?.value.split(' ').map((key) => importKey(this.#document, key)) ?? [],
    );
    this.#cached = { keys, until: this.#clock.elapsed() + CACHE_MS };
    return keys;
  }
}

/** A key for HMAC with SHA-256. */
export interface SigningKey {
  readonly id: string;
  readonly secret: webcrypto.CryptoKey;
}

async function importKey(name: string, document: string): Promise<SigningKey> {
  const [, id, hex] = FORMAT.exec(document) ?? [];
  if (id === undefined || hex === undefined) {
    throw new HubError(
      'corrupt',
      `the cluster document ${name} is unreadable; delete it, which invalidates everything that its key has signed`,
    );
  }
  const algorithm = { name: 'HMAC', hash: 'SHA-256' };
  const bytes = Buffer.from(hex, 'hex');
  return { id, secret: await webcrypto.subtle.importKey('raw', bytes, algorithm, false, ['sign', 'verify']) };
}
