import { webcrypto } from 'node:crypto';
import type { Store, StoredDocument } from '../../cluster/store.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { promised, succeeded } from '../../std/done.ts';
import { HubError, toHubError } from '../../std/errors.ts';

/** The value of a key's document in the store: the id and the secret in hexadecimal, joined by a dot. */
const FORMAT = /^([0-9a-f]{16})\.([0-9a-f]{64})$/;
/** How long the key is cached, in milliseconds. Deleting the document revokes all tokens within this time. */
const CACHE_MS = 10_000;

/**
 * A secret key of a cluster, by default that of task tokens. The first broker that needs it creates it, by compare-and-set.
 * Both methods reject with the errors of the store.
 */
export class SigningKeys {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #document: string;
  #cached: { readonly key: SigningKey | undefined; readonly until: number } | undefined;
  #reading: Promise<SigningKey | undefined> | undefined;

  constructor(store: Store, clock: Clock, random: Random, document = 'task-token-key') {
    this.#store = store;
    this.#clock = clock;
    this.#random = random;
    this.#document = document;
  }

  /** Returns the key, and creates it if there is none. */
  async current(): Promise<SigningKey> {
    for (;;) {
      const key = this.#fresh() ?? (await this.#read());
      if (key) return key;
      await this.#create();
    }
  }

  /** Returns the key if it has this id. Never writes, because the caller is not authenticated yet. */
  async find(id: string): Promise<SigningKey | undefined> {
    let key = this.#fresh();
    if (key?.id !== id) {
      // A read in progress may have begun before another broker created the key.
      await this.#reading;
      key = await this.#read();
    }
    return key?.id === id ? key : undefined;
  }

  #fresh(): SigningKey | undefined {
    return this.#cached && this.#clock.elapsed() < this.#cached.until ? this.#cached.key : undefined;
  }

  /** Concurrent callers share one read, so that a flood of forged tokens does not reach the store. */
  #read(): Promise<SigningKey | undefined> {
    return (this.#reading ??= this.#load().finally(() => (this.#reading = undefined)));
  }

  async #load(): Promise<SigningKey | undefined> {
    const stored = await promised<StoredDocument | undefined>((done) =>
      this.#store.get(this.#document, (error, found) =>
        error ? done(error, undefined) : done(undefined, found),
      ),
    );
    const key = stored && (await importKey(this.#document, stored.value));
    this.#cached = { key, until: this.#clock.elapsed() + CACHE_MS };
    return key;
  }

  async #create(): Promise<void> {
    const value = `${this.#random.token(8)}.${this.#random.token(32)}`;
    try {
      await succeeded((done) => this.#store.put(this.#document, value, 0, done));
    } catch (error) {
      // After a conflict, the key of the faster broker applies.
      if (toHubError(error).code !== 'conflict') throw error;
    }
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
