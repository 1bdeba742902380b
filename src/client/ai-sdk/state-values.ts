/** Compares and restores the values that tools change. Pure. */
import { createHash } from 'node:crypto';
import { types } from 'node:util';
import { isPlainObject } from '../values/schema.ts';
import { formerInstances, isObject } from './stored-values.ts';

/** Deeper values are not compared. */
export const MAX_DEPTH = 12;

/** A hash of any value. It ignores the insides of connections and clients, which change by themselves. */
export function fingerprintOf(root: unknown, normalize = (text: string) => text): string {
  const hash = createHash('sha256');
  const seen = new Set<object>();
  const visit = (value: unknown, depth: number): void => {
    if (typeof value === 'function' || depth > MAX_DEPTH) return;
    if (!isObject(value)) return void hash.update(`${typeof value} ${normalize(String(value))}\0`);
    if (types.isUint8Array(value)) hash.update(value);
    else if (types.isAnyArrayBuffer(value)) hash.update(new Uint8Array(value));
    else if (types.isDate(value) || value instanceof URL) hash.update(normalize(JSON.stringify(value)));
    else if (!seen.has(value)) {
      seen.add(value);
      for (const part of partsOf(value)) visit(part, depth + 1);
    }
    hash.update('\0');
  };
  visit(root, 0);
  return hash.digest('hex');
}

/** The objects inside a value, each with the first path that leads to it. */
export function pathsIn(value: unknown, path = '', paths = new Map<object, string>()): Map<object, string> {
  if (!isContainer(value) || paths.has(value)) return paths;
  paths.set(value, path);
  for (const [name, part] of entriesOf(value)) pathsIn(part, pathTo(path, name), paths);
  return paths;
}

/** Says for the objects that are not at their old paths where they come from; null for a new object. */
export type Origins = Readonly<Record<string, string | null>>;

/** @param before the result of {@link pathsIn} before the change */
export function originsOf(value: unknown, path: string, before: ReadonlyMap<object, string>): Origins {
  const usedPaths = new Set(before.values());
  const origins: Record<string, string | null> = {};
  const visit = (part: unknown, at: string): void => {
    if (!isContainer(part)) return;
    const origin = before.get(part) ?? null;
    if (origin !== at && (origin !== null || usedPaths.has(at))) origins[at] = origin;
    for (const [name, inner] of entriesOf(part)) visit(inner, pathTo(at, name));
  };
  visit(value, path);
  return origins;
}

/** What {@link restored} needs. */
export interface Restoration {
  /** The objects of the state before the change, by their paths. */
  readonly objects: ReadonlyMap<string, object>;
  readonly origins: Origins;
  /** Called for each new instance of a class, which can be restored only as data. */
  readonly onLoss: () => void;
}

/** Changes in place exactly the objects that the tool has changed in place, because the program may refer to them. */
export function restored(stored: unknown, path: string, from: Restoration): unknown {
  if (!isContainer(stored)) return stored;
  const { [path]: origin = path } = from.origins;
  const old = origin === null ? undefined : from.objects.get(origin);
  const target = old && kindOf(old) === kindOf(stored) ? old : stored;
  if (target === stored && formerInstances.has(stored)) from.onLoss();
  const entries = entriesOf(stored).map(
    ([name, part]) => [name, restored(part, pathTo(path, name), from)] as const,
  );
  if (target instanceof Map || target instanceof Set) target.clear();
  else if (Array.isArray(target)) Reflect.set(target, 'length', entries.length);
  else {
    for (const [name, value] of Object.entries(target))
      if (!Object.hasOwn(stored, name) && typeof value !== 'function') Reflect.deleteProperty(target, name);
  }
  for (const [name, part] of entries) {
    if (target instanceof Map) target.set(name, part);
    else if (target instanceof Set) target.add(part);
    else setField(target, String(name), part);
  }
  return target;
}

/** A model may have chosen the name, so `__proto__` must be an ordinary field. */
export function setField(owner: object, name: string, value: unknown): void {
  if (Object.hasOwn(owner, name)) Reflect.set(owner, name, value);
  else Reflect.defineProperty(owner, name, { value, enumerable: true, writable: true, configurable: true });
}

/** Whether the object is an instance of a class of the program. */
export function hasClass(value: object): boolean {
  return kindOf(value) === 'Object' && !isPlainObject(value);
}

/** Whether the stored form of an object may lack a part of its state. */
export function hasHiddenState(value: object): boolean {
  if (!hasClass(value)) return false;
  return 'toJSON' in value || value.constructor.toString().includes('this.#');
}

export function pathTo(path: string, name: unknown): string {
  return `${path}/${isObject(name) ? fingerprintOf(name) : String(name).replaceAll('/', '//')}`;
}

function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}

function isContainer(value: unknown): value is object {
  return ['Object', 'Array', 'Map', 'Set'].includes(kindOf(value));
}

function entriesOf(container: object): [unknown, unknown][] {
  if (types.isMap(container)) return [...container];
  return Object.entries(types.isSet(container) ? [...container] : container);
}

/** The items, or the names and values, that count in a fingerprint. */
export function partsOf(value: Record<string, unknown>): unknown[] {
  if (Array.isArray(value) || types.isSet(value)) return [...value] as unknown[];
  if (types.isMap(value)) return [...value].flat();
  if (ArrayBuffer.isView(value) || typeof value['on'] === 'function') return [];
  const isPublic = (name: string): boolean => isPlainObject(value) || !name.startsWith('_');
  return Object.entries(Object.getOwnPropertyDescriptors(value)).flatMap(([name, field]): unknown[] =>
    field.enumerable && field.value !== undefined && isPublic(name) ? [name, field.value] : [],
  );
}
