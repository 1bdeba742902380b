import { hash } from 'node:crypto';

/** The first 96 bits of the SHA-256 of some texts, as 16 characters of base64url. They are stored, and must never change. */
export function fingerprintOf(...texts: readonly string[]): string {
  return hash('sha256', JSON.stringify(texts), 'base64url').slice(0, 16);
}
