import { HubError } from '../../../std/errors.ts';
import { portableSchema } from './portable-schema.ts';
import type { JsonSchema } from './schema-keywords.ts';
import { isObject } from './schema-keywords.ts';

/** The only argument of a tool whose card has a schema for something other than arguments. */
export const WRAPPER_ARGUMENT = 'input';

/** The keywords that clients refuse at the root of a tool's schema. */
const NOT_AT_ROOT = ['allOf', 'anyOf', 'oneOf', 'not', 'if', 'then', 'else', 'enum', 'const', '$ref'];
/** The names of arguments that Anthropic's API accepts. It does not restrict the names of nested properties. */
const ARGUMENT_NAME = /^[\w.-]{1,64}$/;

/**
 * Converts the input schema of a card to that of a tool, which must describe an object. Clients refuse a whole list of
 * tools for one malformed schema, so such a schema is replaced with one that accepts any value.
 */
export function toolSchemaOf(given: JsonSchema): {
  readonly schema: JsonSchema;
  readonly isWrapped: boolean;
} {
  try {
    if (!describesArguments(given)) return { schema: wrap(given), isWrapped: true };
    // OpenAI's API refuses a tool without `properties`.
    return { schema: { properties: {}, ...portableSchema(given) }, isWrapped: false };
  } catch (error) {
    if (!(error instanceof HubError)) throw error;
    const description = `Any JSON value. The agent's own schema is malformed: ${error.message}`;
    return { schema: wrap({ description }), isWrapped: true };
  }
}

function describesArguments(schema: JsonSchema): boolean {
  const { type, properties = {} } = schema;
  return (
    type === 'object' &&
    !NOT_AT_ROOT.some((keyword) => keyword in schema) &&
    isObject(properties) &&
    Object.entries(properties).every(([name, property]) => ARGUMENT_NAME.test(name) && isObject(property))
  );
}

/** Definitions stay at the root, where clients look for them. Other references follow the schema to its new place. */
function wrap(given: JsonSchema): JsonSchema {
  const { $defs, definitions, ...inner } = portableSchema(given, (pointer) =>
    /^\/(\$defs|definitions)\//.test(pointer) ? pointer : `/properties/${WRAPPER_ARGUMENT}${pointer}`,
  );
  return {
    ...Object.fromEntries(Object.entries({ $defs, definitions }).filter(([, value]) => value !== undefined)),
    type: 'object',
    properties: { [WRAPPER_ARGUMENT]: inner },
    required: [WRAPPER_ARGUMENT],
  };
}
