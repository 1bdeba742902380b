/** Gives a tool call the same input in every run, although its schema adds a random id or the time. */
import { types } from 'node:util';
import type { Schema, Tool } from 'ai';
import * as ai from 'ai';
import { shared } from '../brand.ts';
import { decide } from './hook-steps.ts';
import { fingerprintOf, hasClass, pathsIn } from './state-values.ts';
import { recordOf } from './steps.ts';
import { isObject } from './stored-values.ts';
import type { Turns } from './turns.ts';

/** An id or a time. Ordinary defaults, such as 10 or "celsius", get no step. */
const GENERATED = /^(?=.*\d).{7}|[\w-]{16}/;

/** The hashes of the inputs with added values. The tool's step stores that hash, so that a later run notices a difference. */
export const inputHashes = shared('inputHashes', () => new WeakMap<object, string>());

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
      const result = (await schema().validate?.(raw)) ?? { success: true, value: raw };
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
      return { success: true, value };
    },
  });
  // The program may call the methods of its schema, for example in `repairToolCall`.
  return Object.create(given ?? null, Object.getOwnPropertyDescriptors(recording)) as Schema;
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
