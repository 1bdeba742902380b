/**
 * Checks answers against the JSON Schema of their question. A worker supplies the schema, so the check must take bounded
 * time, which no library guarantees. It therefore skips regular expressions and formats, and accepts an answer that takes
 * too long to check. The worker's SDK checks the answer again.
 */

/** How many pairs of a schema and a value one check visits, and how deep. */
const MAX_VISITS = 20_000;
const MAX_DEPTH = 64;
/** How much of a schema's values an error quotes. */
const MAX_QUOTED = 200;

type JsonObject = Readonly<Record<string, unknown>>;

/** Why a JSON value does not match a JSON Schema, or `undefined` if it does. `name` names the value in the text. */
export function schemaMismatch(root: unknown, answer: unknown, name: string): string | undefined {
  let visits = 0;
  // Listing the keys of a large object takes milliseconds, and one visit may use only the first key.
  const keys = new Map<JsonObject, string[]>();
  const keysOf = (object: JsonObject): string[] => {
    if (!keys.has(object)) keys.set(object, Object.keys(object));
    return keys.get(object)!;
  };
  const check = (schema: unknown, value: unknown, path: string, depth: number): string | undefined => {
    if (schema === false) return `${path} is not allowed`;
    if (!isObject(schema) || depth > MAX_DEPTH || visits > MAX_VISITS) return undefined;
    visits += 1 + listOf(schema['enum']).length + listOf(schema['required']).length;
    const own = ownMismatch(schema, value);
    if (own) return `${path} ${own}`;
    for (const [part, member, key] of partsOf(root, schema, value, keysOf)) {
      const mismatch = check(part, member, path + key, depth + 1);
      if (mismatch || ++visits > MAX_VISITS) return mismatch;
    }
    const options = listOf(schema['anyOf'] ?? schema['oneOf']);
    const mismatches = new Set<string>();
    for (const option of options) {
      const mismatch = check(option, value, path, depth + 1);
      if (!mismatch || ++visits > MAX_VISITS) return undefined;
      mismatches.add(mismatch);
    }
    return options.length > 0 ? [...mismatches].join(', or ').slice(0, 4 * MAX_QUOTED) : undefined;
  };
  return check(root, answer, name, 0);
}

/** The other schemas that the value or its members must match, each with the member and its part of the path. */
function* partsOf(
  root: unknown,
  schema: JsonObject,
  value: unknown,
  keysOf: (object: JsonObject) => string[],
): Generator<[unknown, unknown, string]> {
  const { $ref, allOf, items, prefixItems, properties, patternProperties, additionalProperties } = schema;
  if (typeof $ref === 'string') yield [resolved(root, $ref), value, ''];
  for (const part of listOf(allOf)) yield [part, value, ''];
  if (Array.isArray(value))
    for (const [index, item] of value.entries())
      yield [listOf(prefixItems)[index] ?? items, item, `[${index}]`];
  if (!isObject(value)) return;
  const others = patternProperties === undefined ? additionalProperties : true;
  for (const key of keysOf(value))
    yield [memberOf(properties, key) ?? others, value[key], `.${key.slice(0, MAX_QUOTED)}`];
}

function ownMismatch(schema: JsonObject, value: unknown): string | undefined {
  const types = typeof schema['type'] === 'string' ? [schema['type']] : listOf(schema['type']).slice(0, 7);
  if (types.length > 0 && !types.some((type) => hasType(value, type)))
    return `must have the type ${quoted(types)}`;
  const choices = 'const' in schema ? [schema['const']] : schema['enum'];
  if (Array.isArray(choices) && !choices.some((choice) => mayEqual(choice, value)))
    return `must be ${quoted(choices)}`;
  if (typeof value === 'number') return rangeMismatch(value, schema['minimum'], schema['maximum'], 'be');
  if (Array.isArray(value))
    return rangeMismatch(value.length, schema['minItems'], schema['maxItems'], 'have a length of');
  if (!isObject(value)) return undefined;
  const missing = listOf(schema['required']).find(
    (key) => typeof key === 'string' && !Object.hasOwn(value, key),
  );
  return missing === undefined ? undefined : `must have the property ${quoted([missing])}`;
}

function rangeMismatch(value: number, min: unknown, max: unknown, verb: string): string | undefined {
  if (typeof min === 'number' && value < min) return `must ${verb} at least ${min}`;
  return typeof max === 'number' && value > max ? `must ${verb} at most ${max}` : undefined;
}

function hasType(value: unknown, type: unknown): boolean {
  if (type === 'integer') return Number.isInteger(value);
  return type === (value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value);
}

/** Arrays and objects are not compared. */
function mayEqual(choice: unknown, value: unknown): boolean {
  return choice === value || [choice, value].every((one) => typeof one === 'object' && one !== null);
}

/** The part of the schema that a local reference names; `undefined` for any other reference. */
function resolved(root: unknown, reference: string): unknown {
  const [start, ...keys] = reference.slice(0, MAX_QUOTED).split('/');
  return start === '#' ? keys.reduce(memberOf, root) : undefined;
}

function memberOf(parent: unknown, key: string): unknown {
  return isObject(parent) && Object.hasOwn(parent, key) ? parent[key] : undefined;
}

function quoted(values: readonly unknown[]): string {
  const texts = values
    .slice(0, MAX_QUOTED)
    .map((one) => (typeof one === 'string' ? JSON.stringify(one.slice(0, MAX_QUOTED)) : nameOf(one)));
  return texts.join(' or ').slice(0, MAX_QUOTED);
}

function nameOf(value: unknown): string {
  if (Array.isArray(value)) return 'a certain array';
  return isObject(value) ? 'a certain object' : JSON.stringify(value);
}

function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
