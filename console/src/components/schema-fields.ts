import { isJson, parseJson } from '../api/json.ts';

/** A property of a JSON Schema as a form field. Its value in the form is a text, and '' omits the property. */
export interface Field {
  readonly name: string;
  readonly label: string;
  readonly description: string | undefined;
  readonly required: boolean;
  /** The value of a `choice` or a `json` field is JSON. `json` is for whatever no other kind can express. */
  readonly kind: 'text' | 'number' | 'integer' | 'choice' | 'json';
  /** The values of a `choice`. */
  readonly choices: readonly string[];
  readonly initial: string;
  readonly minimum: number | undefined;
  readonly maximum: number | undefined;
}

/** The values of a form, in the order of its fields. */
export type Values = readonly string[];

type JsonObject = Readonly<Record<string, unknown>>;

/** A reference that leads through more schemas than this is taken as circular. */
const MAX_DEPTH = 8;

/** The fields for a schema, which may be any JSON. There are none unless it describes an object with properties. */
export function fieldsOf(root: unknown): Field[] {
  const { properties, required } = resolve(root, root);
  return Object.entries(objectOf(properties)).map(([name, property]) =>
    fieldFor(resolve(property, root), name, Array.isArray(required) && required.includes(name)),
  );
}

/** One field for a whole value. The title of such a schema names a type, so it is not the label. */
export function fieldOf(root: unknown, label: string): Field {
  return { ...fieldFor(resolve(root, root), label, true), label };
}

/** The field `reason`, if the schema is that of an approval: a boolean, or an object with `approved` and a reason. */
export function reasonFieldOf(root: unknown): Field | undefined {
  const types = [resolve(root, root)['type']].flat();
  const fields = fieldsOf(root);
  const reason = fields.find(({ name, kind, required }) => name === 'reason' && kind === 'text' && !required);
  const isApproval =
    types.includes('boolean') &&
    types.includes('object') &&
    fields.length === 2 &&
    fields.some(({ name, choices }) => name === 'approved' && choices.join() === 'true,false');
  return isApproval ? reason : undefined;
}

/** The payload for the values of a form. Throws like {@link jsonOf}. */
export function payloadOf(fields: readonly Field[], values: Values): string {
  const members = fields.flatMap((field, index) => {
    const value = values[index] ?? '';
    return value === '' ? [] : [`${JSON.stringify(field.name)}:${jsonOf(field, value)}`];
  });
  return `{${members.join(',')}}`;
}

/** The JSON for the value of a field. A number keeps all its digits. @throws Error that names an invalid field. */
export function jsonOf({ label, kind }: Field, value: string): string {
  const isNumber = kind === 'number' || kind === 'integer';
  // A number field also accepts forms such as `.5`, which JSON does not.
  const json =
    kind === 'text' ? JSON.stringify(value) : isNumber && !isJson(value) ? String(Number(value)) : value;
  if (!isJson(json)) throw new Error(`${label} is not ${isNumber ? 'a number' : 'valid JSON'}`);
  return json;
}

/** One of the {@link Field.choices} for people: a string has no quotes. */
export function choiceText(choice: string): string {
  return choice.startsWith('"') ? (JSON.parse(choice) as string) : choice;
}

/** The values for an example of a card; `undefined` unless it is a JSON object with only properties that have a field. */
export function valuesOf(fields: readonly Field[], example: string): Values | undefined {
  const members = new Map(Object.entries(objectOf(isJson(example) ? parseJson(example) : undefined)));
  const fits =
    members.size > 0 && [...members.keys()].every((name) => fields.some((field) => field.name === name));
  return fits
    ? fields.map(({ name, kind, initial }) => (members.has(name) ? textOf(kind, members.get(name)) : initial))
    : undefined;
}

function fieldFor(schema: JsonObject, name: string, required: boolean): Field {
  const { title, description, minimum, maximum } = schema;
  const choices = choicesOf(schema);
  const kind = choices.length > 0 ? 'choice' : kindOf(schema);
  return {
    name,
    label: typeof title === 'string' && title !== '' ? title : name,
    description: typeof description === 'string' ? description : undefined,
    required,
    kind,
    choices,
    initial: textOf(kind, schema['default']),
    minimum: typeof minimum === 'number' ? minimum : undefined,
    maximum: typeof maximum === 'number' ? maximum : undefined,
  };
}

/** Follows local references, and unwraps the "this or null" with which Pydantic describes an optional value. */
function resolve(value: unknown, root: unknown, depth = 0): JsonObject {
  const { $ref, anyOf, ...own } = objectOf(value);
  if (depth > MAX_DEPTH) return own;
  if (typeof $ref === 'string' && $ref.startsWith('#/')) {
    const target = $ref
      .slice(2)
      .split('/')
      .reduce((parent, name) => objectOf(parent)[name], root);
    return { ...resolve(target, root, depth + 1), ...own };
  }
  const options = Array.isArray(anyOf) ? anyOf.filter((option) => objectOf(option)['type'] !== 'null') : [];
  if (options.length === 1) return { ...resolve(options[0], root, depth + 1), ...own };
  // Zod describes a union of literals like this.
  const constants = options.map((option) => objectOf(option)['const']);
  return options.length > 0 && !constants.includes(undefined) ? { enum: constants, ...own } : own;
}

function typeOf({ type }: JsonObject): unknown {
  const types: unknown[] = [type].flat().filter((each) => each !== 'null');
  return types.length === 1 ? types[0] : undefined;
}

function kindOf(schema: JsonObject): Field['kind'] {
  const type = typeOf(schema);
  return type === 'string' ? 'text' : type === 'number' || type === 'integer' ? type : 'json';
}

function choicesOf(schema: JsonObject): string[] {
  const booleans = typeOf(schema) === 'boolean' ? [true, false] : [];
  const values: unknown = 'const' in schema ? [schema['const']] : (schema['enum'] ?? booleans);
  return Array.isArray(values) ? [...new Set(values.map((value) => JSON.stringify(value)))] : [];
}

function textOf(kind: Field['kind'], value: unknown): string {
  if (value === undefined || value === null) return '';
  return kind === 'text' && typeof value === 'string' ? value : JSON.stringify(value);
}

function objectOf(value: unknown): JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as JsonObject) : {};
}
