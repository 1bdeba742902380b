import { fingerprintOf } from '../std/hash/fingerprint.ts';
import { MAX_NAME_BYTES } from './mailbox-name.ts';

/** Callers without credentials share one principal, so only these sources identify somebody. */
const IDENTIFIED = /^(token|jwt|serviceaccount|cert):/;

/** The escape character, the wildcards of patterns, and the marks of reply queues and partitions. */
const SPECIAL = /[%*?#~]/g;

/**
 * The requester that `be: ['#caller']` gives a principal, or '' if the principal identifies nobody. The result is a valid
 * agent id without wildcards, and differs for any two principals. Tasks store it, so the mapping must never change.
 */
export function ownRequesterOf(principal: string): string {
  const source = IDENTIFIED.exec(principal)?.[0];
  if (source === undefined) return '';
  const name = principal.replace(SPECIAL, (mark) => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`);
  if (name.isWellFormed() && Buffer.byteLength(name) <= MAX_NAME_BYTES) return name;
  // No escaped name has `%%`.
  return `${source}%%${fingerprintOf(principal)}`;
}

/**
 * The header that the broker adds to the tasks of a caller that has its own requester. Only its presence counts. The
 * requester's name can't replace the header, because any agent may have such a name.
 */
export const OWN_REQUESTER_HEADER = 'agenthub-own-requester';
