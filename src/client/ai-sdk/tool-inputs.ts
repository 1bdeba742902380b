/** Gives a tool call the same input in every run, although its schema reads outside data, or adds a random id or the time. */
import { types } from 'node:util';
import type { Schema, Tool } from 'ai';
import * as ai from 'ai';
import { shared } from '../base/brand.ts';
import { decide } from './hook-steps.ts';
import type { Patch } from './json-patches.ts';
import { patched, patchOf } from './json-patches.ts';
import { fingerprintOf, hasClass, pathsIn } from './state-values.ts';
import { notesOf, recordOf } from './steps.ts';
import { fromStored, isObject, toStored } from './stored-values.ts';
import type { Turns } from './turns.ts';
import type { PendingCall } from './verdicts.ts';

type Validation = Awaited<ReturnType<NonNullable<Schema['validate']>>>;

/** A patch loses the order of the keys, so a smaller input is stored whole. */
const MAX_WHOLE_CHARS = 4_096;

/** An id or a time. Ordinary defaults, such as 10 or "celsius", get no step. */
const GENERATED = /^(?=.*\d).{7}|[\w-]{16}/;

/** The hashes of the inputs with added values. The tool's step stores that hash, so that a later run with other values takes the stored input. */
export const inputHashes = shared('inputHashes', () => new WeakMap<object, string>());

/** How the schema has changed each input. The tool's step stores that change, for a later run whose schema rejects the call. */
export const inputPatches = shared('inputPatches', () => new WeakMap<object, Patch | undefined>());

/** The replacement for a tool's `inputSchema`. */
export function recordingSchema(turns: Turns, tool: string, given: Tool['inputSchema']): Schema {
  let resolved: Schema | undefined;
  const schema = (): Schema => (resolved ??= ai.asSchema<unknown>(given));
  const name = `input:${tool}`;
  const recording = ai.jsonSchema((): object => schema().jsonSchema as object, {
    async validate(raw) {
      const run = turns.runWithMessages([]);
      const key = run.uniqueKey(name, fingerprintOf(raw));
      const sent = new Set(leavesOf(raw).flatMap(conversionsOf));
      const json = JSON.stringify(raw);
      const result = await withVerdict(turns, tool, json, async () => {
        try {
          return (await schema().validate?.(raw)) ?? { success: true, value: raw };
        } catch (error) {
          return { success: false, error: error as Error };
        }
      });
      if (!result.success) return result;
      let { value } = result;
      const added = leavesOf(value)
        .map(textOf)
        .filter((text) => !sent.has(text));
      const needsStep = added.some((text) => GENERATED.test(text)) || recordOf(run.agent.job, name, key);
      if (needsStep && isData(value)) {
        const recorded = await decide(run, name, key, () => result.value);
        if (fingerprintOf(recorded) !== fingerprintOf(value)) value = recorded;
      }
      if (added.length > 0 && isObject(value)) inputHashes.set(value, fingerprintOf(value));
      if (isObject(value) && isData(value)) inputPatches.set(value, changeOf(json, toStored(value)));
      return { success: true, value };
    },
  });
  // The program may call the methods of its schema, for example in `repairToolCall`.
  return Object.create(given ?? null, Object.getOwnPropertyDescriptors(recording)) as Schema;
}

/** The verdict of an earlier run stands. The schema still runs, because it may have steps. */
async function withVerdict(
  turns: Turns,
  tool: string,
  json: string,
  validate: () => Promise<Validation>,
): Promise<Validation> {
  let pending: PendingCall | undefined;
  const verdicts = turns.verdicts.findLast((one) => (pending = one.take(tool, json)));
  const result = await validate();
  if (verdicts === undefined || pending === undefined) return result;
  const error = verdicts.rejectionOf(pending.part);
  if (error) return result.success ? { success: false, error } : result;
  const outcome = verdicts.outcomeOf(pending);
  const notes: { inputPatch?: Patch; inputHash?: string } = outcome?.record ? notesOf(outcome.record) : {};
  const { inputPatch, inputHash } = notes;
  if (result.success && (!inputPatch || !inputHash || inputHash === fingerprintOf(result.value)))
    return result;
  if (!result.success && outcome === undefined) {
    verdicts.reject(pending.part, result.error);
    return result;
  }
  return { success: true, value: fromStored(patched(toStored(JSON.parse(json)), inputPatch)) };
}

function changeOf(json: string, stored: unknown): Patch | undefined {
  const text = JSON.stringify(stored);
  if (text === json) return undefined;
  return text.length <= MAX_WHOLE_CHARS ? { value: stored } : patchOf(toStored(JSON.parse(json)), stored);
}

function leavesOf(value: unknown): unknown[] {
  const containers = pathsIn([value]);
  return [...containers.keys()]
    .flatMap((one): unknown[] =>
      types.isMap(one) || types.isSet(one) ? [...one.values()] : Object.values(one),
    )
    .filter((part) => part !== undefined && !containers.has(part as object));
}

/** Whether a step can store the value without a loss. */
function isData(value: unknown): boolean {
  const isStorable = (leaf: unknown): boolean =>
    isObject(leaf) ? types.isDate(leaf) || leaf instanceof URL : typeof leaf !== 'function';
  return !pathsIn(value).keys().some(hasClass) && leavesOf(value).every(isStorable);
}

/** A schema that only coerces or normalizes a value adds nothing. */
function conversionsOf(leaf: unknown): string[] {
  return [leaf, String(leaf), Number(leaf), new Date(String(leaf))].map(textOf);
}

function textOf(leaf: unknown): string {
  if (typeof leaf === 'string') return JSON.stringify(leaf.trim().toLowerCase());
  return String(types.isDate(leaf) ? leaf.getTime() : leaf);
}
