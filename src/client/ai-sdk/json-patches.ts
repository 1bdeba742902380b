/** The difference between two JSON values. Journals contain this form. Pure. */
import { setField } from './state-values.ts';
import { isObject } from './stored-values.ts';

/** A replacement, the new end of a text, or the changed members of an object or a list. `null` removes a member. */
export type Patch =
  | { readonly value: unknown }
  | { readonly suffix: string }
  | { readonly members: readonly (readonly [name: string, patch: Patch | null])[] };

/** Undefined if the values are equal. A patch does not change the order of an object's keys. */
export function patchOf(old: unknown, value: unknown): Patch | undefined {
  if (old === value) return undefined;
  if (typeof old === 'string' && typeof value === 'string' && value.startsWith(old))
    return { suffix: value.slice(old.length) };
  if (!isObject(old) || !isObject(value) || Array.isArray(old) !== Array.isArray(value)) return { value };
  const members: [string, Patch | null][] = [];
  for (const name of Object.keys(old)) if (!Object.hasOwn(value, name)) members.push([name, null]);
  for (const [name, member] of Object.entries(value)) {
    const patch = Object.hasOwn(old, name) ? patchOf(old[name], member) : { value: member };
    if (patch) members.push([name, patch]);
  }
  return members.length > 0 ? { members } : undefined;
}

/** Returns the new value, for which it changes `old` in place. */
export function patched(old: unknown, patch: Patch | undefined): unknown {
  if (patch === undefined) return old;
  if ('value' in patch) return patch.value;
  if ('suffix' in patch) return String(old) + patch.suffix;
  if (!isObject(old)) return undefined;
  for (const [name, inner] of patch.members) {
    if (inner) setField(old, name, patched(Object.hasOwn(old, name) ? old[name] : undefined, inner));
    else if (Array.isArray(old)) old.splice(Number(name));
    else Reflect.deleteProperty(old, name);
  }
  return old;
}
