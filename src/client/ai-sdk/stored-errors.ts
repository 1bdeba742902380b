/** Describes what a model or a tool has thrown, so that a later run can throw an equal value. Pure. */
import { types } from 'node:util';
import * as ai from 'ai';
import { isError } from '../../std/errors.ts';
import { isPlainObject } from '../values/schema.ts';
import { fromStored, isObject, toStored } from './stored-values.ts';

/** A class of errors. */
export type ErrorClass = abstract new (...args: never[]) => Error;

/** A thrown value, or a part of one. */
export type StoredError = string | number | boolean | null | undefined | StoredError[] | StoredObject;

interface StoredObject {
  /** Of an error: the names of its class and of the classes above, or their positions in the option `errors`. */
  readonly classes?: string[];
  /** The symbols by which `isInstance` of the AI SDK recognizes it. */
  readonly markers?: string[];
  /** Of a date, a map, a set or a big integer. */
  readonly value?: unknown;
  readonly isShortened?: boolean;
  readonly fields: Record<string, StoredError>;
}

/** A step's error has room for 8 KiB of fields, which also hold the changes of state. */
const MAX_BYTES = 6_000;
/** Tried in this order, until the description fits. */
const LIMITS = [
  { chars: MAX_BYTES, items: MAX_BYTES, depth: 6 },
  { chars: 300, items: 3, depth: 4 },
  { chars: 100, items: 0, depth: 2 },
  { chars: 100, items: 0, depth: 1 },
];
const HIDDEN_FIELDS = ['name', 'message', 'cause', 'errors'];
/** These may hold the prompt or credentials. */
const OMITTED_FIELDS = new Set(['requestBodyValues', 'stack', 'config', 'request']);
const KEPT_HEADER = /^retry-after|request-id$/i;
const MARKER = 'vercel.ai.';
/** A minifier gives such a name to several classes, and to other ones in the next build. */
const MINIFIED_NAME = /^.{0,3}$/;
const BUILT_IN = [
  Error,
  TypeError,
  RangeError,
  SyntaxError,
  ReferenceError,
  URIError,
  EvalError,
  AggregateError,
];
const EXPORTED = Object.entries(ai).flatMap(([key, type]) =>
  key.endsWith('Error') ? (type as unknown as typeof ai.AISDKError) : [],
);

/** Undefined if the value is too large, or if one of its getters throws. */
export function toStoredError(thrown: unknown, own: readonly ErrorClass[], room: number): StoredError {
  try {
    return LIMITS.values()
      .map((limits) => describe(thrown, limits, own))
      .find(
        (stored) => Buffer.byteLength(JSON.stringify(JSON.stringify([stored]))) <= Math.min(room, MAX_BYTES),
      );
  } catch {
    return undefined;
  }
}

/** Calls no constructor of the program. An error of an unknown class gets the nearest known class. */
export function fromStoredError(stored: StoredError, own: readonly ErrorClass[]): unknown {
  if (typeof stored !== 'object' || stored === null) return stored;
  if (Array.isArray(stored)) return stored.map((item) => fromStoredError(item, own));
  if ('value' in stored) return fromStored(stored.value);
  const { classes, markers = [], fields } = stored;
  if (classes?.[0] === 'DOMException')
    return new DOMException(fields['message'] as string, fields['name'] as string);
  const restored = classes ? new Error() : {};
  for (const marker of markers) Reflect.set(restored, Symbol.for(marker), true);
  const type =
    classes &&
    mostSpecific([...classes.flatMap((name) => classNamed(name, own) ?? []), ...markedClasses(restored)]);
  if (type) Object.setPrototypeOf(restored, type.prototype as object);
  for (const [name, field] of Object.entries(fields)) {
    const enumerable = !classes || !HIDDEN_FIELDS.includes(name);
    Object.defineProperty(restored, name, {
      value: fromStoredError(field, own),
      enumerable,
      writable: true,
      configurable: true,
    });
  }
  return restored;
}

/**
 * Whether the program could tell the restored error from the original, by its class or by a missing field. The AI SDK's
 * errors keep their class and their status, and lose only bodies and history.
 */
export function isInexact(stored: StoredError, own: readonly ErrorClass[]): boolean {
  if (typeof stored !== 'object' || stored === null || Array.isArray(stored) || stored.markers) return false;
  const name = stored.classes?.[0] ?? 'Error';
  return stored.isShortened === true || (name !== 'DOMException' && !classNamed(name, own));
}

/** The headers that a journal may have. */
export function keptHeaders(headers: object): Record<string, string> {
  return Object.fromEntries(Object.entries(headers).filter(([header]) => KEPT_HEADER.test(header)));
}

function describe(value: unknown, limits: (typeof LIMITS)[number], own: readonly ErrorClass[]): StoredError {
  if (typeof value === 'string') return value.slice(0, limits.chars);
  if (typeof value === 'boolean' || value === null || Number.isFinite(value)) return value as StoredError;
  const isWhole = limits.chars === MAX_BYTES;
  if (typeof value === 'bigint' || types.isDate(value) || types.isMap(value) || types.isSet(value))
    return isWhole ? { value: toStored(value), fields: {} } : undefined;
  if (!isObject(value) || limits.depth === 0) return undefined;
  const inner = (part: unknown): StoredError => describe(part, { ...limits, depth: limits.depth - 1 }, own);
  if (Array.isArray(value)) return value.slice(0, limits.items).map((item) => inner(item) ?? null);
  if (!isError(value) && !isPlainObject(value)) return undefined;
  const names = new Set([...Object.keys(value), ...HIDDEN_FIELDS]).difference(OMITTED_FIELDS);
  const fields = [...names].map((name) => [name, inner(fieldOf(value, name))] as const);
  const markers = Object.getOwnPropertySymbols(value)
    .map((symbol) => Symbol.keyFor(symbol) ?? '')
    .filter((key) => key.startsWith(MARKER));
  return {
    ...(isError(value) && { classes: classesOf(value, own) }),
    ...(markers.length > 0 ? { markers } : !isWhole && { isShortened: true }),
    fields: Object.fromEntries(fields.filter(([, field]) => field !== undefined)),
  };
}

function fieldOf(owner: object, name: string): unknown {
  const value: unknown = Reflect.get(owner, name);
  // The user and the query may be credentials.
  if (name === 'url' && typeof value === 'string') return value.replace(/(?<=\/\/)[^/]*@|\?.*/g, '');
  return /headers$/i.test(name) && isObject(value) ? keptHeaders(value) : value;
}

function classesOf(error: object, own: readonly ErrorClass[]): string[] {
  const prototype = Reflect.getPrototypeOf(error);
  const name = prototype?.constructor.name;
  if (name === undefined || name === 'Error') return [];
  const position = MINIFIED_NAME.test(name) ? own.findIndex((type) => type.prototype === prototype) : -1;
  return [position < 0 ? name : `errors[${position}]`, ...classesOf(prototype!, own)];
}

function classNamed(name: string, own: readonly ErrorClass[]): ErrorClass | undefined {
  if (MINIFIED_NAME.test(name)) return undefined;
  return (
    own.find((_type, position) => name === `errors[${position}]`) ??
    [...own, ...BUILT_IN, ...EXPORTED].find((type) => type.name === name)
  );
}

/** The classes of the AI SDK that recognize the error by its markers, which every build and copy has in common. */
function markedClasses(error: object): ErrorClass[] {
  return EXPORTED.filter((type) => Object.hasOwn(type, 'isInstance') && type.isInstance(error));
}

/** The first class that is no superclass of another one. */
function mostSpecific(classes: readonly ErrorClass[]): ErrorClass | undefined {
  return classes.find((type) => !classes.some((other) => Object.prototype.isPrototypeOf.call(type, other)));
}
