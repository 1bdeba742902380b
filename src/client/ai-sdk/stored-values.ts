/** Converts responses and tool outputs to the JSON of a step's result, and back. Pure. */
import { types } from 'node:util';

const TAG = '$type';
const DECODERS = {
  date: (text: string) => new Date(text),
  bytes: (text: string) => Buffer.from(text, 'base64'),
  url: (text: string) => new URL(text),
  /** An object that has the tag among its own keys. */
  object: (entries: [string, unknown][]) => Object.fromEntries(entries),
};

interface Tagged {
  readonly [TAG]: keyof typeof DECODERS;
  readonly value: unknown;
}

/** Converts a value as `JSON.stringify` does, but keeps dates, bytes and URLs. */
export function toStored(value: unknown): unknown {
  // Text with half of a surrogate pair could not be stored.
  if (typeof value === 'string') return value.toWellFormed();
  const json = JSON.stringify(value, function (this: Record<string, unknown>, key, converted: unknown) {
    return tagged(this[key], converted) ?? converted;
  }) as string | undefined;
  return json === undefined ? undefined : JSON.parse(json);
}

/** The inverse of {@link toStored}. */
export function fromStored(stored: unknown): unknown {
  if (typeof stored !== 'object') return stored;
  return JSON.parse(JSON.stringify(stored), (_key, value: unknown) =>
    hasTag(value) ? DECODERS[value[TAG]](value.value as never) : value,
  );
}

/** @param converted the value after its `toJSON` */
function tagged(value: unknown, converted: unknown): Tagged | undefined {
  if (types.isDate(value) && converted !== null) return { [TAG]: 'date', value: value.toISOString() };
  if (types.isUint8Array(value)) return { [TAG]: 'bytes', value: Buffer.from(value).toString('base64') };
  if (value instanceof URL) return { [TAG]: 'url', value: value.href };
  return hasTag(converted) ? { [TAG]: 'object', value: Object.entries(converted) } : undefined;
}

function hasTag(value: unknown): value is Tagged {
  return typeof value === 'object' && value !== null && Object.hasOwn(value, TAG);
}
