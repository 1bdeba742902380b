/** What the keywords of JSON Schema may hold. Clients check tools against the meta-schema of draft 7 or of 2020-12. */
import { ExactNumber } from '../../../std/exact-json.ts';

/** A JSON Schema that is an object. */
export type JsonSchema = Readonly<Record<string, unknown>>;

/** The keywords whose value is a list of schemas. */
export const SCHEMA_LISTS: ReadonlySet<string> = new Set(['allOf', 'anyOf', 'oneOf', 'prefixItems']);
/** The keywords whose value is a schema, and which every client accepts with a boolean. */
export const BOOLEAN_SCHEMAS: ReadonlySet<string> = new Set([
  'additionalProperties',
  'unevaluatedProperties',
  'unevaluatedItems',
]);
/** The keywords whose value is a schema. */
export const SUBSCHEMAS: ReadonlySet<string> = new Set([
  ...['not', 'if', 'then', 'else', 'contentSchema', 'items', 'additionalItems', 'contains', 'propertyNames'],
  ...BOOLEAN_SCHEMAS,
]);
/** The keywords whose value has schemas by name. */
export const SCHEMA_MAPS: ReadonlySet<string> = new Set([
  ...['properties', 'patternProperties', 'dependentSchemas'],
  ...['$defs', 'definitions'],
]);

/** Maximum nesting of a value such as `default`. */
const MAX_VALUE_DEPTH = 16;
const TEXTS = new Set(['$schema', '$id', '$ref', 'title', 'description']);
const TYPES = new Set<unknown>(['object', 'array', 'string', 'number', 'integer', 'boolean', 'null']);

type Check = (value: unknown) => boolean;

const CHECKS = new Map<string, Check>([
  // A tool has one dialect and no URI. The last keyword makes clients copy an argument to a header, or drop the tool.
  ...each(['$schema', '$id', 'id', '$vocabulary', 'dependencies', 'x-mcp-header'], () => false),
  ...each(['$anchor', '$dynamicAnchor', '$dynamicRef', '$recursiveAnchor', '$recursiveRef'], () => false),
  ...each(
    ['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum'],
    (value) => !Number.isNaN(numberIn(value)),
  ),
  ...each(['minLength', 'maxLength', 'minItems', 'maxItems'], isCount),
  ...each(['minProperties', 'maxProperties', 'minContains', 'maxContains'], isCount),
  ...each(['uniqueItems', 'readOnly', 'writeOnly', 'deprecated'], (value) => typeof value === 'boolean'),
  ...each(
    ['format', '$comment', 'contentEncoding', 'contentMediaType'],
    (value) => typeof value === 'string',
  ),
  ...each(['enum', 'type'], (value) => Array.isArray(value) && value.length > 0),
  ['multipleOf', (value) => numberIn(value) > 0],
  ['pattern', isPattern],
  ['examples', Array.isArray],
  ['dependentRequired', (value) => isObject(value) && Object.values(value).every(isNameList)],
]);

/** Whether a keyword leaves the structure of its schema intelligible. */
export function isWellFormed(keyword: string, value: unknown): boolean {
  if (TEXTS.has(keyword)) return typeof value === 'string';
  if (SCHEMA_MAPS.has(keyword)) return isObject(value);
  if (keyword === 'type') return [value].flat().every((type) => TYPES.has(type));
  return keyword !== 'required' || isNameList(value);
}

/** The value of a well-formed keyword that holds no schemas, as clients accept it; undefined if they accept none. */
export function portableValue(keyword: string, value: unknown): unknown {
  if (keyword === 'type' && typeof value === 'string') return value;
  if (CHECKS.get(keyword)?.(value) === false || !isParsable(value, MAX_VALUE_DEPTH)) return undefined;
  if (!['enum', 'type', 'required'].includes(keyword)) return value;
  return [...new Map((value as unknown[]).map((item) => [JSON.stringify(item), item])).values()];
}

/** Whether a parsed value is a JSON object. */
export function isObject(value: unknown): value is JsonSchema {
  return (
    typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof ExactNumber)
  );
}

function each(keywords: readonly string[], check: Check): [string, Check][] {
  return keywords.map((keyword) => [keyword, check]);
}

/** Some parsers refuse deep nesting, and numbers beyond the range of doubles. */
function isParsable(value: unknown, levels: number): boolean {
  if (value instanceof ExactNumber) return Number.isFinite(numberIn(value));
  if (typeof value !== 'object' || value === null) return true;
  return levels > 0 && Object.values(value).every((member) => isParsable(member, levels - 1));
}

function numberIn(value: unknown): number {
  if (value instanceof ExactNumber) return Number(value.source);
  return typeof value === 'number' ? value : NaN;
}

function isCount(value: unknown): boolean {
  return Number.isInteger(numberIn(value)) && numberIn(value) >= 0;
}

function isNameList(value: unknown): boolean {
  return Array.isArray(value) && value.every((name) => typeof name === 'string');
}

function isPattern(value: unknown): boolean {
  try {
    return typeof value === 'string' && new RegExp(value, 'u').unicode;
  } catch {
    return false;
  }
}
