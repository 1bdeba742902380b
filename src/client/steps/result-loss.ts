/** Finds content that a step's result has lost by being stored, although its type still shows that content. Pure. */
import { Content } from '../values/content.ts';
import { pathStep } from '../values/json.ts';

type Properties = Readonly<Record<string, unknown>>;

const gettersByPrototype = new WeakMap<object, readonly string[]>();

/** The path of the first loss, with its cure, such as `.total is a getter, …`. `returned` has no cycle. */
export function lossOf(returned: unknown, stored: unknown): string | undefined {
  if (typeof returned === 'bigint' && typeof stored === 'number')
    return ' is a bigint, which would become a number; put z.bigint() into the option result, or return a string';
  if (!isObject(stored) || !isObject(returned) || ArrayBuffer.isView(stored)) return undefined;
  if ('toJSON' in returned || returned instanceof Content) return undefined;
  const isArray = Array.isArray(returned);
  for (const key of Object.keys(returned)) {
    const loss =
      isArray && !(key in stored) && returned[key] !== undefined
        ? ' is a property of an array, which is not stored; return plain data'
        : lossOf(returned[key], stored[key]);
    if (loss !== undefined) return (isArray && /^\d+$/.test(key) ? `[${key}]` : pathStep(key)) + loss;
  }
  const getter = gettersOf(Reflect.getPrototypeOf(returned)).find((key) => !(key in stored));
  return getter && `${pathStep(getter)} is a getter, which is not stored; return plain data`;
}

function isObject(value: unknown): value is Properties {
  return typeof value === 'object' && value !== null;
}

function gettersOf(prototype: object | null): readonly string[] {
  if (prototype === null) return [];
  if (!gettersByPrototype.has(prototype)) {
    const own = Object.entries(Object.getOwnPropertyDescriptors(prototype)).flatMap(([key, one]) =>
      one.get && key !== '__proto__' ? key : [],
    );
    gettersByPrototype.set(prototype, [...own, ...gettersOf(Reflect.getPrototypeOf(prototype))]);
  }
  return gettersByPrototype.get(prototype)!;
}
