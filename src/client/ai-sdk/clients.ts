/** Tells the data in a context from its clients, pools and caches, which change by being used. Pure. */
import { types } from 'node:util';
import { hasClass, partsOf } from './state-values.ts';
import { isObject } from './stored-values.ts';

/** Each list has the methods of one interface: an emitter, a resource, a promise or a cache. */
const INTERFACES = [['on'], ['close'], [Symbol.dispose], [Symbol.asyncDispose], ['then'], ['get', 'set']];
const HOLDER_DEPTH = 2;

const byPrototype = new WeakMap<object, boolean>();

/** Whether the object has such an interface, or an asynchronous method. */
export function actsAsClient(object: object): boolean {
  if (Array.isArray(object) || types.isMap(object) || ArrayBuffer.isView(object)) return false;
  const fields: Record<PropertyKey, PropertyDescriptor> = Object.getOwnPropertyDescriptors(object);
  const isMethod = (name: PropertyKey): boolean => typeof fields[name]?.value === 'function';
  if (INTERFACES.some((names) => names.every(isMethod))) return true;
  if (Object.values(fields).some(({ value }) => types.isAsyncFunction(value))) return true;
  const prototype = Reflect.getPrototypeOf(object);
  if (prototype && !byPrototype.has(prototype)) byPrototype.set(prototype, actsAsClient(prototype));
  return byPrototype.get(prototype!) === true;
}

/** An instance of a class that holds a client, such as a repository with its pool, is a client too. */
export function isClient(value: unknown, depth = HOLDER_DEPTH): boolean {
  if (!isObject(value)) return false;
  if (actsAsClient(value)) return true;
  return depth > 0 && hasClass(value) && Object.values(value).some((part) => isClient(part, depth - 1));
}

/** A field that is null may get a connection later, so it counts as absent. */
export function isData(value: unknown): boolean {
  return value !== undefined && value !== null && typeof value !== 'function' && !isClient(value);
}

/** Like `partsOf`, with only the items and fields that are data. */
export function dataPartsOf(value: Record<string, unknown>): unknown[] {
  const parts = partsOf(value);
  if (Array.isArray(value) || types.isSet(value)) return parts.filter((part) => !isClient(part));
  return parts.flatMap((name, at) => (at % 2 === 0 && isData(parts[at + 1]) ? [name, parts[at + 1]] : []));
}
