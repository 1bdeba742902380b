import { createUser, fromSeed } from 'nkeys.js';
import { BoundedCache } from '../../../src/std/collections/bounded-cache.ts';

/** Each reconcile needs the keys of its cluster, and deriving one takes about 10 ms. */
const publicKeys = new BoundedCache<string>(4096);

/** Generates the random seed of a new NATS user. */
export function newNatsSeed(): string {
  return Buffer.from(createUser().getSeed()).toString();
}

/** The public key that belongs to a user's seed, or `undefined` if the seed is invalid. */
export function natsPublicKey(text: string): string | undefined {
  const seed = text.trim();
  if (!seed.startsWith('SU')) return undefined;
  try {
    const key = publicKeys.get(seed) ?? fromSeed(Buffer.from(seed)).getPublicKey();
    publicKeys.set(seed, key);
    return key;
  } catch {
    return undefined;
  }
}
