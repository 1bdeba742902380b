import { itemsOf, scalarText } from './kinds.ts';
import type { Kind } from './kinds.ts';

/** The accepted values of each claim that a JWT must have. */
export type RequiredClaims = Readonly<Record<string, readonly string[]>>;

type Entry = readonly [claim: string, values: unknown];

/**
 * Required claims: a map from a claim to one value or a list, the same map as JSON text, or `claim=value` pairs in which
 * a claim may be repeated.
 */
export const requiredClaims: Kind<RequiredClaims> = {
  secret: false,
  accepts: 'claims with their accepted values: a map, or `claim=value` pairs',
  hint: 'such as hd=example.org or {"repository_owner":["acme","acme-labs"]}',
  parse: (input) => {
    const entries = entriesOf(input);
    if (entries === undefined) return undefined;
    const claims = new Map<string, readonly string[]>();
    for (const [claim, given] of entries) {
      const values = [given].flat().map(scalarText);
      // Ignoring a claim without values would accept every token of the issuer.
      if (claim === '' || values.length === 0 || values.includes('')) return undefined;
      claims.set(claim, [...(claims.get(claim) ?? []), ...values]);
    }
    return Object.fromEntries(claims);
  },
  format: (claims) => (Object.keys(claims).length === 0 ? '' : JSON.stringify(claims)),
};

function entriesOf(input: unknown): readonly Entry[] | undefined {
  if (typeof input === 'string' && input.trimStart().startsWith('{')) {
    try {
      return entriesOf(JSON.parse(input));
    } catch {
      return undefined;
    }
  }
  if (typeof input === 'string' || Array.isArray(input)) return itemsOf(input)?.map(pairOf);
  const isMap = Object.prototype.toString.call(input) === '[object Object]';
  return isMap ? Object.entries(input as object) : undefined;
}

function pairOf(text: string): Entry {
  const [claim = '', ...value] = text.split('=');
  return [claim.trim(), value.join('=')];
}
