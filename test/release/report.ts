import { hash } from 'node:crypto';
import { whenAvailable } from './polling.ts';

const MAX_LENGTH = 200;

/** What a broker answers, as JSON that is the same with the SDK of every version. Long values become digests. */
export async function reportOf(read: () => Promise<unknown>): Promise<unknown> {
  return toJson(await whenAvailable(read));
}

function toJson(value: unknown): unknown {
  if (typeof value === 'bigint') return `${value}`;
  if (typeof value === 'string' && value.length > MAX_LENGTH) return `sha1:${hash('sha1', value)}`;
  if (typeof value !== 'object' || value === null) return value ?? null;
  if (ArrayBuffer.isView(value)) return toJson(Buffer.from(value as Uint8Array).toString('latin1'));
  if (Array.isArray(value)) return value.map(toJson);
  const fields = Object.entries(value).filter(([name]) => name !== '$typeName');
  return Object.fromEntries(fields.map(([name, field]) => [name, toJson(field)]));
}
