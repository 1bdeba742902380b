import { HubError, messageOf } from '../../std/errors.ts';
import { invalidField } from '../base/checks.ts';
import { stringifyJson } from './json.ts';

/** The schema of a payload or a result. A {@link StandardSchema} also validates; a {@link JsonSchema} only describes. */
export type Schema = StandardSchema | JsonSchema;

/** A JSON Schema, as a plain object. */
export type JsonSchema = Readonly<Record<string, unknown>>;

/**
 * A schema that implements Standard Schema and Standard JSON Schema, as those of zod do. It accepts values of the type
 * `Accepted`, and parses them into `Parsed`.
 */
export interface StandardSchema<Accepted = unknown, Parsed = Accepted> {
  readonly '~standard': {
    readonly validate: (value: unknown) => Validation<Parsed> | Promise<Validation<Parsed>>;
    readonly jsonSchema: Readonly<Record<Side, (options: { readonly target: string }) => JsonSchema>>;
    readonly types?: { readonly input: Accepted; readonly output: Parsed } | undefined;
  };
}

/** The outcome of a validation. */
export type Validation<Parsed = unknown> =
  | { readonly value: Parsed; readonly issues?: undefined }
  | { readonly issues: readonly Issue[] };

/** A reason why a value is invalid. */
export interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The payload or the result. Also the name of the option that has the schema. */
export type Side = 'input' | 'output';

/** Whether a schema can validate. Some libraries' schemas are functions. */
export function isStandardSchema(schema: unknown): schema is StandardSchema {
  return typeof (schema as Partial<StandardSchema> | undefined)?.['~standard']?.validate === 'function';
}

/**
 * The JSON Schema text for a card or a question; empty without a schema. The text describes what travels: a payload before the
 * schema has parsed it, and a result afterwards.
 *
 * @throws HubError `invalid`, naming the option.
 */
export function jsonSchemaText(
  schema: Schema | undefined,
  side: Side,
  field: string = side,
  libraryOptions?: Record<string, unknown>,
): string {
  if (schema === undefined) return '';
  checkSchema(schema, field);
  return stringifyJson(
    isStandardSchema(schema) ? convert(schema, side, field, libraryOptions) : schema,
    field,
  );
}

/** Checks an optional schema. @throws HubError `invalid`, naming the field. */
export function checkSchema(schema: Schema | undefined, field: string): void {
  if (schema === undefined || isStandardSchema(schema)) return;
  if (!isPlainObject(schema))
    throw invalidField(field, 'must be a Standard Schema, such as a zod schema, or a JSON Schema object');
  // A zod shape would otherwise be stored as a JSON Schema that has no meaning, and nothing would be validated.
  if (Object.values(schema).some(isStandardSchema))
    throw invalidField(field, 'must be one schema, not an object of schemas; wrap it, as in z.object({ … })');
}

function convert(
  { '~standard': standard }: StandardSchema,
  side: Side,
  field: string,
  libraryOptions?: Record<string, unknown>,
): JsonSchema {
  const problem = "can't be converted to JSON Schema";
  if (typeof standard.jsonSchema?.[side] !== 'function')
    throw invalidField(field, `${problem}: its library does not implement Standard JSON Schema`);
  try {
    return standard.jsonSchema[side]({ target: 'draft-2020-12', ...(libraryOptions && { libraryOptions }) });
  } catch (cause) {
    throw new HubError('invalid', `${field} ${problem}: ${messageOf(cause)}`, { field, cause });
  }
}

/** Whether a value is an object literal. Does not compare with `Object.prototype`, which differs between realms. */
export function isPlainObject(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}
