import { webcrypto } from 'node:crypto';
import { compactDecrypt, CompactEncrypt } from 'jose';
import type { SigningKey } from './signing-key.ts';

/** Encrypts and authenticates a text as a JWE. Each `purpose` derives another key from the signing key. */
export async function encrypt(text: string, key: SigningKey, purpose: string): Promise<string> {
  return new CompactEncrypt(Buffer.from(text))
    .setProtectedHeader({ alg: 'dir', enc: 'A256GCM', kid: key.id })
    .encrypt(await derivedKey(key, purpose));
}

/** The inverse of {@link encrypt}. Rejects if the JWE is damaged, or has another key or purpose. */
export async function decrypt(jwe: string, key: SigningKey, purpose: string): Promise<string> {
  const options = { keyManagementAlgorithms: ['dir'] };
  const { plaintext } = await compactDecrypt(jwe, await derivedKey(key, purpose), options);
  return Buffer.from(plaintext).toString();
}

async function derivedKey({ secret }: SigningKey, purpose: string): Promise<Uint8Array> {
  return new Uint8Array(await webcrypto.subtle.sign('HMAC', secret, Buffer.from(purpose)));
}
