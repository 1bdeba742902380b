/** Finds and restores the parts in which two parsed values differ. Pure. */
import { types } from 'node:util';
import { isPlainObject } from '../values/schema.ts';

/** The JSON value of a part in brackets, or the patches of its properties or items. */
export type Patch = readonly [unknown] | { readonly [key: string]: Patch };

type Parts = Record<string, unknown>;

/** The parts of `value` that `other` lacks, or that have another value there; undefined if there is none. */
export function patchOf(
  value: unknown,
  other: unknown,
  which: 'added' | 'different',
  ancestors: unknown[] = [],
): Patch | undefined {
  if (value === other) return undefined;
  const isAdded = other === undefined || other === null;
  if (!isAdded && which === 'added' && !hasParts(other)) return undefined;
  if (!hasParts(value)) {
    const json = jsonOf(value);
    return json === undefined || (!isAdded && (which === 'added' || json === jsonOf(other)))
      ? undefined
      : [json];
  }
  if (Array.isArray(value) && value.every(isScalar))
    if (isAdded || (which === 'different' && value.length !== (other as Parts)['length']))
      return [[...value]];
  if (ancestors.includes(value)) return undefined;
  ancestors.push(value);
  let patches: [string, Patch][] | undefined;
  for (const key of Object.keys(value)) {
    const patch = patchOf(value[key], hasParts(other) ? other[key] : undefined, which, ancestors);
    if (patch) (patches ??= []).push([key, patch]);
  }
  ancestors.pop();
  return patches && Object.fromEntries(patches);
}

/** Whether a validation has done more than to add properties, or to remove some. */
export function changes(given: unknown, parsed: unknown): boolean {
  if (given === parsed || given === undefined || parsed === undefined) return false;
  if (!hasParts(given) || !hasParts(parsed)) return jsonOf(given) !== jsonOf(parsed);
  if (Array.isArray(given) && given.length !== parsed['length']) return true;
  const [before, after] = [Object.keys(given), Object.keys(parsed)];
  const isRenamed = before.some((key) => !(key in parsed)) && after.some((key) => !(key in given));
  return isRenamed || after.some((key) => changes(given[key], parsed[key]));
}

/** The value with the parts of the patch. A part that a changed schema has removed or given another type stays as it is. */
export function patched(value: unknown, patch: Patch | undefined): unknown {
  if (patch === undefined || value === undefined) return value;
  if (isLeaf(patch)) return restored(value, patch[0]);
  if (!hasParts(value)) return value;
  let result = value;
  for (const key of Object.keys(patch).filter((one) => Object.hasOwn(value, one))) {
    const part = patched(value[key], patch[key]);
    if (part === value[key]) continue;
    // Data may be frozen or shared between tasks, and an instance of a class may have private fields.
    if (result === value && (Array.isArray(value) || isPlainObject(value)))
      result = Object.assign(Array.isArray(value) ? [] : {}, value);
    Reflect.set(result, key, part);
  }
  return result;
}

/** A patch with the parts of both. */
export function merged(first: Patch | undefined, second: Patch | undefined): Patch | undefined {
  if (!first || !second || isLeaf(first) || isLeaf(second)) return second ?? first;
  const both = Object.keys(second).map((key) => [key, merged(first[key], second[key])!] as const);
  return { ...first, ...Object.fromEntries(both) };
}

function restored(value: unknown, json: unknown): unknown {
  if (json === jsonOf(value)) return value;
  if (types.isDate(value) && typeof json === 'string') return new Date(json);
  if (typeof value === 'bigint' && /^-?\d+$/.test(String(json))) return BigInt(json as string);
  const isSameKind = Array.isArray(json) ? Array.isArray(value) : typeof json === typeof value;
  return isSameKind || json === null || value === null ? json : value;
}

function jsonOf(value: unknown): unknown {
  if (types.isDate(value)) return value.toJSON();
  if (typeof value === 'bigint') return String(value);
  return isScalar(value) ? value : undefined;
}

function isScalar(value: unknown): boolean {
  return value === null || typeof value === 'string' || typeof value === 'boolean' || Number.isFinite(value);
}

function hasParts(value: unknown): value is Parts {
  return typeof value === 'object' && value !== null && !types.isDate(value) && !ArrayBuffer.isView(value);
}

function isLeaf(patch: Patch): patch is readonly [unknown] {
  return Array.isArray(patch);
}
