/** Converts responses, tool outputs and state to the JSON of a step's result, and back. Pure. */
import { types } from 'node:util';
import { decode } from '../../wire/codec/decode.ts';
import { ContentSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { shared } from '../base/brand.ts';
import { hasDisplayJson } from '../values/display-json.ts';
import { isPlainObject } from '../values/schema.ts';

type Entries = [string, unknown][];

const TAG = '$type';
const DECODERS = {
  date: (text: string) => new Date(text),
  bytes: (text: string) => Buffer.from(text, 'base64'),
  url: (text: string) => new URL(text),
  /** An object that has the tag among its own keys. */
  object: (entries: Entries) => Object.fromEntries(entries),
  uint8: (text: string) => new Uint8Array(Buffer.from(text, 'base64')),
  map: (entries: Entries) => new Map(entries),
  set: (items: unknown[]) => new Set(items),
  bigint: BigInt,
  number: (text: string) => Number(text),
  instance: instanceOf,
  interim: () => true,
};

/**
 * A field for a response without tool calls, after which the model waits for background calls. Release 0.8.0 runs those calls
 * inline, and would take the response for the answer. It can't decode this field.
 */
export const INTERIM = { isInterim: { [TAG]: 'interim', value: null } };

interface Tagged {
  readonly [TAG]: keyof typeof DECODERS;
  readonly value: unknown;
}

/** The objects from {@link fromStored} that have lost their class. */
export const formerInstances = shared('formerInstances', () => new WeakSet<object>());

/**
 * Converts a value as `JSON.stringify` does, but keeps dates, bytes, URLs, maps, sets and all numbers.
 *
 * @param onInstance is called for each object that loses its class
 */
export function toStored(value: unknown, onInstance?: () => void): unknown {
  if (typeof value === 'string') return value;
  const json = JSON.stringify(value, function (this: Record<string, unknown>, key, converted: unknown) {
    const own = this[key];
    if (own === undefined || typeof own === 'string' || Number.isFinite(own)) return converted;
    if (hasDisplayJson(own)) return own;
    if (own === converted && (Array.isArray(own) || isPlainObject(own)) && !hasTag(own)) return own;
    const known = tagged(own, converted);
    if (known !== undefined || !isInstance(own)) return known ?? converted;
    onInstance?.();
    if (!isObject(converted) || Array.isArray(converted)) return converted;
    return {
      [TAG]: 'instance',
      value: [Object.entries(converted), [...lostFieldsOf(own, converted), ...gettersOf(own)]],
    };
  }) as string | undefined;
  return json === undefined ? undefined : JSON.parse(json);
}

/** The inverse of {@link toStored}. `onLoss` is called when the program reads a field that an instance has lost. */
export function fromStored(stored: unknown, onLoss = throwLoss): unknown {
  if (!isObject(stored)) return stored;
  if (Array.isArray(stored)) return stored.map((item) => fromStored(item, onLoss));
  const copy = { ...stored };
  for (const name of Object.keys(copy)) copy[name] = fromStored(copy[name], onLoss);
  return hasTag(copy) ? DECODERS[copy[TAG]](copy.value as never, onLoss) : copy;
}

/** Adds what the adapter itself must remember to a stored value. No other stored value has this tag. */
export function withNotes(value: unknown, notes: object): unknown {
  return Object.values(notes).some((note) => note !== undefined) ? { [TAG]: 'noted', value, notes } : value;
}

/** The inverse of {@link withNotes}. */
export function splitNotes(stored: unknown): { readonly value: unknown; readonly notes: object } {
  return isObject(stored) && stored[TAG] === 'noted' ? (stored as never) : { value: stored, notes: {} };
}

/** The notes in the parts of a step's result. */
export function resultNotesOf(parts: readonly Uint8Array[]): object {
  const { value } = decode(ContentSchema, Buffer.concat(parts));
  return value.case === 'json' ? splitNotes(JSON.parse(value.value)).notes : {};
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

/** @param converted the value after its `toJSON` */
function tagged(value: unknown, converted: unknown): Tagged | undefined {
  if (typeof value === 'bigint') return { [TAG]: 'bigint', value: String(value) };
  if (typeof value === 'number' && !Number.isFinite(value)) return { [TAG]: 'number', value: String(value) };
  if (types.isMap(value)) return { [TAG]: 'map', value: [...value] };
  if (types.isSet(value)) return { [TAG]: 'set', value: [...value] };
  if (types.isDate(value) && converted !== null) return { [TAG]: 'date', value: value.toISOString() };
  if (types.isUint8Array(value))
    return {
      [TAG]: Buffer.isBuffer(value) ? 'bytes' : 'uint8',
      value: Buffer.from(value).toString('base64'),
    };
  if (value instanceof URL) return { [TAG]: 'url', value: value.href };
  return hasTag(converted) ? { [TAG]: 'object', value: Object.entries(converted) } : undefined;
}

function isInstance(value: unknown): value is object {
  return isObject(value) && !Array.isArray(value) && !isPlainObject(value);
}

/** Those that are not enumerable, such as the message of an error, and those that `toJSON` omits. */
function lostFieldsOf(instance: object, converted: object): string[] {
  const kept = new Set(Object.keys(converted));
  return Object.getOwnPropertyNames(instance).filter((name) => !kept.has(name));
}

function gettersOf(instance: object): string[] {
  const prototype = Reflect.getPrototypeOf(instance);
  if (prototype === null || Reflect.getPrototypeOf(prototype) === null) return [];
  const members = Object.entries(Object.getOwnPropertyDescriptors(prototype));
  return [...members.flatMap(([name, member]) => ('get' in member ? name : [])), ...gettersOf(prototype)];
}

function throwLoss(field: string): never {
  throw new TypeError(`the field ${JSON.stringify(field)} is not stored; return plain data`);
}

/** A missing method throws by itself, but a missing field would give `undefined`. */
function instanceOf([entries, lost]: [Entries, string[]], onLoss: typeof throwLoss): object {
  const data = Object.fromEntries(entries);
  for (const name of lost)
    if (!Object.hasOwn(data, name)) Object.defineProperty(data, name, { get: () => onLoss(name) });
  formerInstances.add(data);
  return data;
}

function hasTag(value: unknown): value is Tagged {
  return isObject(value) && Object.hasOwn(value, TAG);
}
