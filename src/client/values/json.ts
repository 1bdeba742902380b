import { Stream } from 'node:stream';
import { types } from 'node:util';
import { HubError, isError, messageOf } from '../../std/errors.ts';
import { invalidField } from '../base/checks.ts';
import { hasDisplayJson } from './display-json.ts';

/** A part of a value that JSON can't represent. */
interface Loss {
  /** Relative to the value, such as `.items[2].score`. */
  readonly path: string;
  readonly what: string;
  readonly remedy: string;
}

const PLAIN_DATA = 'give bytes, text, or plain data';
const STREAM = loss('a stream', 'wrap it in upload(), or return it from a handler to emit its chunks');
const IDENTIFIER = /^[A-Za-z_$][\w$]*$/;
/** Matches every JSON text with an integer beyond 2^53, and few others. */
const LONG_INTEGER = /(?:^|[\s:,[])-?\d{16,}(?![\d.eE])/;
/** Rules out most texts several times faster. Written without a quantifier, so that the search skips characters. */
const SIXTEEN_DIGITS = new RegExp(String.raw`\d`.repeat(16));

/**
 * Serializes a value as `JSON.stringify` does, but refuses content that would be changed or dropped. A bigint is written
 * with all its digits.
 *
 * @throws HubError `invalid`, with the path of the content below `field`.
 */
export function stringifyJson(value: unknown, field: string): string {
  let loss: Loss | undefined;
  let json: string | undefined;
  try {
    loss = lossIn(value, '', []);
    if (loss === undefined) json = serialize(value);
  } catch (cause) {
    const message = `${field} can't be written as JSON (${messageOf(cause)}); ${PLAIN_DATA}`;
    throw new HubError('invalid', message, { field, cause });
  }
  if (json !== undefined) return json;
  if (loss === undefined)
    throw invalidField(field, "can't be written as JSON: its toJSON() returns undefined");
  const message = `${field}${loss.path} is ${loss.what}, which can't be written as JSON; ${loss.remedy}`;
  throw new HubError('invalid', message, { field });
}

/** A replacer makes `JSON.stringify` several times slower, so it is used only after a bigint has made that throw. */
function serialize(value: unknown): string | undefined {
  try {
    return JSON.stringify(value);
  } catch {
    const json = JSON as JSON & { rawJSON: (text: string) => unknown };
    return JSON.stringify(value, (_key, part: unknown) =>
      typeof part === 'bigint' ? json.rawJSON(String(part)) : part,
    );
  }
}

/** Parses JSON. An integer that a number would round becomes a bigint. @throws SyntaxError */
export function parseJson(text: string): unknown {
  return SIXTEEN_DIGITS.test(text) && LONG_INTEGER.test(text)
    ? JSON.parse(text, exactInteger)
    : JSON.parse(text);
}

/** The part of a path that selects a property: `.name`, or `["first name"]`. */
export function pathStep(key: string): string {
  return IDENTIFIER.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`;
}

function exactInteger(_key: string, value: unknown, context?: { readonly source?: string }): unknown {
  if (typeof value !== 'number' || Number.isSafeInteger(value)) return value;
  const source = context?.source ?? '';
  // A large number that JavaScript has written reads back as the same digits.
  return /^-?\d+$/.test(source) && source !== String(value) ? BigInt(source) : value;
}

/** Builds a path only while returning from a loss, because every payload passes through here. */
function lossIn(given: unknown, key: string | number, ancestors: object[]): Loss | undefined {
  if (typeof given === 'string' || typeof given === 'boolean' || given === undefined || given === null)
    return undefined;
  if (typeof given === 'number') return lossInNumber(given);
  const { toJSON } = given as { readonly toJSON?: unknown };
  if (typeof toJSON !== 'function' || hasDisplayJson(given)) return lossInSerialized(given, ancestors);
  if (types.isDate(given) && Number.isNaN(given.getTime()))
    return loss('an invalid Date', 'give a valid one, or null');
  return lossInSerialized(toJSON.call(given, String(key)), ancestors);
}

function lossInSerialized(value: unknown, ancestors: object[]): Loss | undefined {
  if (typeof value === 'number') return lossInNumber(value);
  if (typeof value === 'function' || typeof value === 'symbol') return loss(`a ${typeof value}`, PLAIN_DATA);
  if (typeof value !== 'object' || value === null) return undefined;
  if (ancestors.includes(value)) return loss('a circular reference', 'remove it');
  ancestors.push(value);
  const found = Array.isArray(value) ? lossInArray(value, ancestors) : lossInObject(value, ancestors);
  ancestors.pop();
  return found;
}

function lossInNumber(value: number): Loss | undefined {
  return Number.isFinite(value) ? undefined : loss(String(value), 'give a finite number, a string, or null');
}

function lossInArray(items: readonly unknown[], ancestors: object[]): Loss | undefined {
  for (let index = 0; index < items.length; index++) {
    const found = lossIn(items[index], index, ancestors);
    if (found) return { ...found, path: `[${index}]${found.path}` };
  }
  return undefined;
}

function lossInObject(object: object, ancestors: object[]): Loss | undefined {
  const keys = Object.keys(object);
  if (keys.length === 0 && Symbol.asyncIterator in object) return STREAM;
  if (Object.getPrototypeOf(object) !== Object.prototype) {
    if (types.isBoxedPrimitive(object)) return lossInSerialized(object.valueOf(), ancestors);
    const found = lossInInstance(object, keys.length > 0);
    if (found) return found;
  }
  for (const key of keys) {
    const part: unknown = object[key as keyof typeof object];
    const found = lossIn(part, key, ancestors);
    // Beside data, a function is a method and has no content. Without data, it is probably a forgotten call.
    if (found === undefined || (typeof part === 'function' && hasData(object))) continue;
    return { ...found, path: pathStep(key) + found.path };
  }
  return undefined;
}

function hasData(object: object): boolean {
  return Object.values(object).some((part) => typeof part !== 'function');
}

/** Finds objects whose content is not in their own enumerable properties. */
function lossInInstance(object: object, hasProperties: boolean): Loss | undefined {
  if (types.isPromise(object)) return loss('a Promise', 'await it');
  if (types.isMap(object)) return loss('a Map', 'convert it with Object.fromEntries()');
  if (types.isSet(object)) return loss('a Set', 'convert it to an array');
  if (isError(object)) return loss('an Error', 'give its message');
  if (ArrayBuffer.isView(object) || types.isAnyArrayBuffer(object))
    return loss('binary data', 'convert it to base64 or an array, or send it as the whole payload');
  if (object instanceof Stream) return STREAM;
  if ('payload' in object && 'uploaded' in object && 'open' in object)
    return loss('a received task or result', 'give its text(), its json(), or upload() of its open()');
  if (hasProperties) return undefined;
  const tag = Object.prototype.toString.call(object).slice('[object '.length, -1);
  if (tag !== 'Object') return loss(`an instance of ${tag}`, PLAIN_DATA);
  return Symbol.iterator in object || inheritsGetter(object)
    ? loss('an object with private content', 'give it a toJSON() method')
    : undefined;
}

function inheritsGetter(object: object): boolean {
  const descriptors = Object.getOwnPropertyDescriptors(Object.getPrototypeOf(object) ?? {});
  return Object.entries(descriptors).some(([name, one]) => name !== '__proto__' && one.get !== undefined);
}

function loss(what: string, remedy: string): Loss {
  return { path: '', what, remedy };
}
