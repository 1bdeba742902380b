import type { KubeObject } from '../api/object.ts';
import { FIELD_MANAGER } from './kube.ts';

/** A tree of fields in the format FieldsV1: `f:<name>`, `k:<keys of a list item>`, `v:<item of a set>`, `i:<index>`. */
interface Fields {
  readonly [step: string]: Fields;
}

/** Metadata fields that no manager owns. */
const UNOWNED_METADATA = new Set([
  'name',
  'namespace',
  'uid',
  'resourceVersion',
  'generation',
  'creationTimestamp',
  'deletionTimestamp',
  'managedFields',
]);

/**
 * The fields that the operator owns by server-side apply, excluding subresources. The API server removes a field from
 * this set when another manager changes its value, so an unchanged set means unchanged values.
 */
export function ownedFields(live: KubeObject): object | undefined {
  return live.metadata.managedFields?.find(
    ({ manager, operation, apiVersion, subresource }) =>
      manager === FIELD_MANAGER &&
      operation === 'Apply' &&
      apiVersion === live.apiVersion &&
      (subresource ?? '') === '',
  )?.fieldsV1;
}

/**
 * The first field of `desired` that the operator does not own in `live`, because it is missing or another manager has
 * changed it; undefined if there is none.
 *
 * Values are not compared, because the server normalizes them: `1000m` becomes `1`, defaults are filled in, and empty
 * values are dropped.
 */
export function firstFieldLost(desired: KubeObject, live: KubeObject): string | undefined {
  const fields = ownedFields(live) as Fields | undefined;
  if (fields === undefined) return 'metadata.managedFields';
  const { metadata, ...rest } = desired;
  const ownable = Object.fromEntries(
    Object.entries(metadata).filter(([name]) => !UNOWNED_METADATA.has(name)),
  );
  const { apiVersion: _, kind: __, status: ___, ...content } = rest;
  return lost({ metadata: ownable, ...content }, fields, '');
}

function lost(value: unknown, fields: Fields | undefined, path: string): string | undefined {
  if (value === undefined || value === null) return undefined;
  // An empty non-atomic list has no owned fields.
  if (fields === undefined && Array.isArray(value) && value.length === 0) return undefined;
  if (fields === undefined) return path;
  // A leaf, or an atomic map or list.
  if (Object.keys(fields).every((step) => step === '.')) return undefined;
  if (typeof value !== 'object') return path;
  for (const [name, item, field] of Array.isArray(value)
    ? itemsOf(value, fields)
    : membersOf(value, fields)) {
    const found = lost(
      item,
      field,
      Array.isArray(value) ? `${path}${name}` : path === '' ? name : `${path}.${name}`,
    );
    if (found !== undefined) return found;
  }
  return undefined;
}

type Step = readonly [name: string, value: unknown, fields: Fields | undefined];

function membersOf(value: object, fields: Fields): Step[] {
  return Object.entries(value).map(([name, member]) => [name, member, fields[`f:${name}`]]);
}

function itemsOf(items: readonly unknown[], fields: Fields): Step[] {
  const keyed = Object.keys(fields)
    .filter((step) => step.startsWith('k:'))
    .map((step) => ({ step, keys: JSON.parse(step.slice(2)) as Record<string, unknown> }));
  return items.map((item, index) => {
    if (typeof item !== 'object' || item === null) {
      const text = JSON.stringify(item);
      return [`[${text}]`, item, fields[`v:${text}`] ?? fields[`i:${index}`]];
    }
    const step = stepOf(item as Record<string, unknown>, keyed) ?? `i:${index}`;
    return [`[${step.slice(2)}]`, item, fields[step]];
  });
}

/** The FieldsV1 key of a list item. The server fills in omitted keys that have a default, such as `protocol: TCP`. */
function stepOf(
  item: Record<string, unknown>,
  keyed: readonly { readonly step: string; readonly keys: Record<string, unknown> }[],
): string | undefined {
  let best: { readonly step: string; readonly matched: number } | undefined;
  for (const { step, keys } of keyed) {
    const entries = Object.entries(keys);
    if (entries.some(([name, value]) => item[name] !== undefined && item[name] !== value)) continue;
    const matched = entries.filter(([name]) => item[name] !== undefined).length;
    if (matched > (best?.matched ?? 0)) best = { step, matched };
  }
  return best?.step;
}
