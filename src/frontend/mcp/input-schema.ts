import { HubError } from '../../std/errors.ts';

/**
 * Converts the input schema of a card to that of a tool, which must describe an object. Clients refuse a whole list of
 * tools for one malformed schema, so such a schema is replaced with one that accepts any value.
 */
export function toolSchemaOf(given: JsonSchema): {
  readonly schema: JsonSchema;
  readonly isWrapped: boolean;
} {
  try {
    if (describesArguments(given)) return { schema: copySchema(given, unchanged), isWrapped: false };
    return { schema: wrap(given), isWrapped: true };
  } catch (error) {
    if (!(error instanceof HubError)) throw error;
    const description = `Any JSON value. The agent's own schema is malformed: ${error.message}`;
    return { schema: wrap({ description }), isWrapped: true };
  }
}

/** A JSON Schema that is an object. */
export type JsonSchema = Readonly<Record<string, unknown>>;

/** The only argument of a tool whose card has a schema for something other than arguments. */
export const WRAPPER_ARGUMENT = 'input';

/** The keywords whose value is a schema or a list of schemas. */
const SUBSCHEMAS = new Set([
  ...['allOf', 'anyOf', 'oneOf', 'not', 'if', 'then', 'else', 'contentSchema'],
  ...['items', 'prefixItems', 'additionalItems', 'unevaluatedItems', 'contains'],
  ...['additionalProperties', 'unevaluatedProperties', 'propertyNames'],
]);
/** The keywords whose value has schemas by name. */
const SCHEMA_MAPS = new Set(['properties', 'patternProperties', 'dependentSchemas', '$defs', 'definitions']);
const TEXTS = new Set(['$schema', '$id', '$ref', 'title', 'description']);
const TYPES = new Set<unknown>(['object', 'array', 'string', 'number', 'integer', 'boolean', 'null']);
/** This keyword makes clients copy an argument to an HTTP header, or drop the tool. */
const HEADER_KEYWORD = 'x-mcp-header';

/** Some clients accept neither alternatives at the root, nor `true` as the schema of an argument. */
function describesArguments(schema: JsonSchema): boolean {
  const { type, properties = {} } = schema;
  return (
    type === 'object' &&
    !['allOf', 'anyOf', 'oneOf'].some((keyword) => keyword in schema) &&
    isObject(properties) &&
    Object.values(properties).every(isObject)
  );
}

/** Definitions stay at the root, where clients look for them. Other references follow the schema to its new place. */
function wrap(given: JsonSchema): JsonSchema {
  const wrapper = (inner: JsonSchema): JsonSchema => ({
    type: 'object',
    properties: { [WRAPPER_ARGUMENT]: inner },
    required: [WRAPPER_ARGUMENT],
  });
  const copy = copySchema(given, (reference) =>
    reference.replace(/^#(?=$|\/(?!(\$defs|%24defs|definitions)\/))/, `#/properties/${WRAPPER_ARGUMENT}`),
  );
  if (isResource(copy)) return wrapper(copy);
  const { $schema, $defs, definitions, ...inner } = copy;
  const root = Object.entries({ $schema, $defs, definitions }).filter(([, value]) => value !== undefined);
  return { ...Object.fromEntries(root), ...wrapper(inner) };
}

/** Copies a schema without {@link HEADER_KEYWORD}. @throws HubError `invalid` if its structure is malformed. */
function copySchema(schema: JsonSchema, moveReference: (reference: string) => string): JsonSchema {
  const move = isResource(schema) ? unchanged : moveReference;
  const copyValue = (keyword: string, value: unknown): unknown => {
    const copyChild = (child: unknown): unknown => {
      if (typeof child === 'boolean') return child;
      if (!isObject(child)) throw malformed(keyword);
      return copySchema(child, move);
    };
    if (!hasValidType(keyword, value)) throw malformed(keyword);
    if (keyword === '$ref') return move(value as string);
    if (SUBSCHEMAS.has(keyword)) return Array.isArray(value) ? value.map(copyChild) : copyChild(value);
    if (!SCHEMA_MAPS.has(keyword)) return value;
    return Object.fromEntries(
      Object.entries(value as JsonSchema).map(([name, child]) => [name, copyChild(child)]),
    );
  };
  return Object.fromEntries(
    Object.entries(schema)
      .filter(([keyword]) => keyword !== HEADER_KEYWORD)
      .map(([keyword, value]) => [keyword, copyValue(keyword, value)]),
  );
}

function hasValidType(keyword: string, value: unknown): boolean {
  if (TEXTS.has(keyword)) return typeof value === 'string';
  if (SCHEMA_MAPS.has(keyword)) return isObject(value);
  if (keyword === 'type') return [value].flat().every((type) => TYPES.has(type));
  if (keyword === 'required') return Array.isArray(value) && value.every((name) => typeof name === 'string');
  return true;
}

/** The references in a schema with its own URI are relative to that schema, wherever it is. */
function isResource({ $id }: JsonSchema): boolean {
  return typeof $id === 'string' && /^[^#]/.test($id);
}

function isObject(value: unknown): value is JsonSchema {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function unchanged(reference: string): string {
  return reference;
}

function malformed(keyword: string): HubError {
  return new HubError('invalid', `"${keyword}" has an invalid value`);
}
