import { hash128 } from '../../../src/std/hash/murmur3.ts';

/** A hash of `value` as ten letters and digits. The order of properties does not matter. */
export function fingerprint(value: unknown): string {
  const bytes = new TextEncoder().encode(JSON.stringify(value, sorted));
  const out = new Uint32Array(4);
  hash128(bytes, 0, bytes.length, 0, out);
  const number = (BigInt(out[0]!) << 32n) | BigInt(out[1]!);
  return number.toString(36).padStart(13, '0').slice(-10);
}

function sorted(_key: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}
