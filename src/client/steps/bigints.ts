import type { StandardSchema, Validation } from '../values/schema.ts';

/**
 * Validates parsed JSON again, with a bigint for each integer that the schema has refused. JSON stores both alike, so only
 * the schema knows which of them a step has returned. Returns the first validation unless that helps. Changes the value.
 */
export async function withBigints(
  value: unknown,
  schema: StandardSchema,
  first: Validation,
): Promise<Validation> {
  const root = { value };
  let hasChanged = false;
  for (const { path = [] } of first.issues ?? []) {
    const keys = ['value', ...path.map((part) => (typeof part === 'object' ? part.key : part))];
    const key = keys.pop()!;
    const owner = keys.reduce<unknown>(propertyOf, root);
    const refused = propertyOf(owner, key);
    if (typeof refused !== 'number' || !/^-?\d+$/.test(String(refused))) continue;
    // Beyond 2^53, the number has the stored digits, but not exactly their value.
    Reflect.set(owner as object, key, BigInt(String(refused)));
    hasChanged = true;
  }
  const second = hasChanged ? await schema['~standard'].validate(root.value) : first;
  return second.issues ? first : second;
}

function propertyOf(owner: unknown, key: PropertyKey): unknown {
  return typeof owner === 'object' && owner !== null ? Reflect.get(owner, key) : undefined;
}
