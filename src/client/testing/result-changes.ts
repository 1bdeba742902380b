/** Compares what the body of a step has returned with what the step returns. Pure. */
import { inspect, isDeepStrictEqual } from 'node:util';
import { Content } from '../values/content.ts';
import { pathStep } from '../values/json.ts';
import { bytesOf } from '../values/payload.ts';

type Properties = Readonly<Record<string, unknown>>;

/** `returned` has no cycle, because it was stored. */
export function* resultChanges(returned: unknown, stored: unknown, path = 'result'): Generator<string> {
  if (!hasProperties(returned) || !hasProperties(stored)) {
    if (!isDeepStrictEqual(returned, stored))
      yield `${path} changes from ${describe(returned)} to ${describe(stored)}`;
    return;
  }
  if (describe(returned) !== describe(stored))
    yield `${path} changes from ${describe(returned)} to ${describe(stored)}`;
  for (const [key, value] of Object.entries(returned)) {
    const inner = path + (Array.isArray(returned) && /^\d+$/.test(key) ? `[${key}]` : pathStep(key));
    if (Object.hasOwn(stored, key)) yield* resultChanges(value, stored[key], inner);
    else if (value !== undefined) yield `${inner} is lost`;
  }
  for (const key of hiddenProperties(returned)) if (!(key in stored)) yield `${path}${pathStep(key)} is lost`;
}

/** Whether a value is stored property by property. */
function hasProperties(value: unknown): value is Properties {
  if (typeof value !== 'object' || value === null) return false;
  return !('toJSON' in value || value instanceof Content || bytesOf(value));
}

/** The properties that are not enumerable, such as the getters of a class, without methods. */
function hiddenProperties(object: object | null): string[] {
  if (object === null) return [];
  const own = Object.entries(Object.getOwnPropertyDescriptors(object)).filter(
    ([, { enumerable, value }]) => !enumerable && typeof value !== 'function',
  );
  return [...own.map(([key]) => key), ...hiddenProperties(Reflect.getPrototypeOf(object))];
}

function describe(value: unknown): string {
  if (typeof value !== 'object' || value === null) return inspect(value, { maxStringLength: 80 });
  return Reflect.getPrototypeOf(value)?.constructor?.name ?? 'Object';
}
