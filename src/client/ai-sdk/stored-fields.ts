/**
 * Stores a large field of the state as a patch. Its base is the record of an earlier step, and not the value in memory,
 * which may be another one in a later run.
 */
import { shared } from '../base/brand.ts';
import type { Job } from '../job/job.ts';
import type { Run } from '../steps/run.ts';
import type { Scope } from '../steps/scope.ts';
import type { Patch } from './json-patches.ts';
import { patched, patchOf } from './json-patches.ts';
import type { Origins } from './state-values.ts';
import { fingerprintOf } from './state-values.ts';
import { notesOf, refuse } from './steps.ts';

/** A changed field. `value` is its stored form, or undefined after its deletion. */
export interface Field {
  readonly owner: string;
  readonly name: string;
  readonly value?: unknown;
  readonly origins: Origins;
}

/** A field in a step's record, with either a value or a delta. */
export interface StoredField extends Field {
  readonly delta?: { readonly base: Place; readonly patch: Patch | undefined; readonly hash: string };
}

/** The id of a step, and a position among its fields. */
interface Place {
  readonly step: string;
  readonly index: number;
}

interface Version extends Place {
  readonly json: string;
}

/** Marks the owner of a field with a delta. Journals contain this text, so it must not change. */
const OWNER_SUFFIX = ' in the format of release 0.5.0';
/** Up to this size, a field is stored whole. */
const MAX_WHOLE_CHARS = 1_024;
const HASH_DIGITS = 16;

const versionsByScope = shared('fieldVersionsByScope', () => new WeakMap<Scope, Map<string, Version>>());
/** The JSON of each step's stored fields. The journal lacks the handler's steps that this run has finished. */
const recordsByRun = shared('fieldRecordsByRun', () => new WeakMap<Run, Map<string, string>>());

/** Call after a step has succeeded. A failed step is no base, because a retry may discard it. */
export function noteFields(
  { scope, currentRun }: Job,
  step: string,
  fields: readonly Field[],
  stored: readonly StoredField[],
): void {
  const records = recordsByRun.get(currentRun) ?? new Map<string, string>();
  recordsByRun.set(currentRun, records.set(step, JSON.stringify(stored)));
  const versions = versionsByScope.get(scope) ?? new Map<string, Version>();
  versionsByScope.set(scope, versions);
  for (const [index, field] of fields.entries())
    if (field.value !== undefined)
      versions.set(keyOf(field), { step, index, json: JSON.stringify(field.value) });
}

/** The shorter form of a field. */
export function toStoredField(job: Job, field: Field): StoredField {
  const { owner, name, value, origins } = field;
  const latest = latestVersion(job.scope, field);
  const json = JSON.stringify(value ?? null);
  if (json.length <= MAX_WHOLE_CHARS || !latest) return field;
  const old: unknown = JSON.parse(latest.json);
  const { step, index } = latest;
  const delta = { base: { step, index }, patch: patchOf(old, value), hash: hashOf(json) };
  const isExact = JSON.stringify(patched(old, delta.patch)) === json;
  return isExact && JSON.stringify(delta).length < json.length
    ? { owner: owner + OWNER_SUFFIX, name, origins, delta }
    : field;
}

/** The inverse of {@link toStoredField}. Fails the task if the journal lacks the base. */
export function fromStoredField(job: Job, { delta, ...stored }: StoredField): Field {
  if (delta === undefined) return stored;
  const field = { ...stored, owner: stored.owner.slice(0, -OWNER_SUFFIX.length) };
  const value = patched(valueAt(job, delta.base, latestVersion(job.scope, field)), delta.patch);
  if (hashOf(JSON.stringify(value)) !== delta.hash)
    refuse(
      job,
      `the state ${field.name} can't be restored, because an earlier step was discarded; publish the task again`,
    );
  return { ...field, value };
}

/** The base is usually the latest version. After concurrent steps, it is an older one. */
function valueAt(job: Job, place: Place, latest: Version | undefined): unknown {
  if (place.step === latest?.step && place.index === latest.index) return JSON.parse(latest.json);
  const patches: (Patch | undefined)[] = [];
  for (let next = place, visited = new Set<string>(); !visited.has(next.step);) {
    visited.add(next.step);
    const { value, delta } = fieldsOf(job.currentRun, next.step)[next.index] ?? {};
    if (delta === undefined) return patches.reduceRight<unknown>(patched, value);
    patches.push(delta.patch);
    next = delta.base;
  }
  return undefined;
}

function fieldsOf(run: Run, step: string): StoredField[] {
  const json = recordsByRun.get(run)?.get(step);
  if (json !== undefined) return JSON.parse(json) as StoredField[];
  const record = run.journal.steps.get(step);
  const { state }: { state?: { fields: StoredField[] } } = record ? notesOf(record) : {};
  return state?.fields ?? [];
}

function latestVersion(scope: Scope | undefined, field: Field): Version | undefined {
  return scope && (versionsByScope.get(scope)?.get(keyOf(field)) ?? latestVersion(scope.outer, field));
}

/** An agent in a tool continues the versions of the state that it inherits. */
function keyOf({ owner, name }: Field): string {
  return `${owner.replace(/^(outer\.)+/, '')}/${name}`;
}

function hashOf(json: string): string {
  return fingerprintOf(json).slice(0, HASH_DIGITS);
}
