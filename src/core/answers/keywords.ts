/** The keywords of JSON Schema, from draft 4 to 2020-12. */
import { entriesOf, hasType, isNumber, isObject } from './json.ts';

/** What the value of a keyword must be. */
export interface Shape {
  readonly expected: string;
  readonly fits: (value: unknown) => boolean;
  /** The schemas in the value, each with its part of a JSON pointer. */
  readonly parts?: (value: unknown) => [string, unknown][];
}

const TYPES: readonly unknown[] = ['null', 'boolean', 'integer', 'number', 'string', 'array', 'object'];

/** Whether a value can be a schema. */
export const isSchema = (value: unknown): boolean => isObject(value) || typeof value === 'boolean';
const isText = (value: unknown): boolean => typeof value === 'string';
const isNames = (value: unknown): boolean => Array.isArray(value) && value.every(isText);
const isSchemas = (value: unknown): boolean => Array.isArray(value) && value.every(isSchema);
const isMapOf =
  (fits: Shape['fits']) =>
  (value: unknown): boolean =>
    isObject(value) && Object.values(value).every(fits);
const members = (value: unknown): [string, unknown][] =>
  entriesOf(value).map(([key, one]) => [`/${key}`, one]);
const items = (value: unknown): [string, unknown][] =>
  Array.isArray(value) ? value.map((one, index) => [`/${index}`, one]) : [['', value]];

const SHAPES: Readonly<Record<string, Shape>> = {
  type: {
    expected: `one or more of ${TYPES.join(', ')}`,
    fits: (value) => [value].flat().length > 0 && [value].flat().every((one) => TYPES.includes(one)),
  },
  const: { expected: 'a value', fits: () => true },
  enum: { expected: 'a list', fits: Array.isArray },
  'minimum maximum': { expected: 'a number', fits: isNumber },
  'exclusiveMinimum exclusiveMaximum': {
    expected: 'a number',
    fits: (value) => isNumber(value) || typeof value === 'boolean',
  },
  multipleOf: { expected: 'a positive number', fits: (value) => isNumber(value) && value > 0 },
  'minLength maxLength minItems maxItems minContains maxContains minProperties maxProperties': {
    expected: 'an integer from 0',
    fits: (value) => hasType(value, 'integer') && Number(value) >= 0,
  },
  'pattern format $ref $dynamicRef $recursiveRef': { expected: 'a string', fits: isText },
  uniqueItems: { expected: 'a boolean', fits: (value) => typeof value === 'boolean' },
  required: { expected: 'a list of names', fits: isNames },
  dependentRequired: { expected: 'an object of lists of names', fits: isMapOf(isNames) },
  dependencies: {
    expected: 'an object of schemas or lists of names',
    fits: isMapOf((one) => isNames(one) || isSchema(one)),
    parts: members,
  },
  'not if then else contains propertyNames additionalProperties additionalItems unevaluatedProperties unevaluatedItems':
    { expected: 'a schema', fits: isSchema, parts: items },
  items: { expected: 'a schema', fits: (value) => isSchema(value) || isSchemas(value), parts: items },
  'allOf anyOf oneOf prefixItems': { expected: 'a list of schemas', fits: isSchemas, parts: items },
  'properties patternProperties dependentSchemas $defs definitions': {
    expected: 'an object of schemas',
    fits: isMapOf(isSchema),
    parts: members,
  },
};

/** The keywords that are enforced. */
export const KEYWORDS: ReadonlyMap<string, Shape> = new Map(
  Object.entries(SHAPES).flatMap(([names, shape]) => names.split(' ').map((name) => [name, shape] as const)),
);

const ANNOTATIONS = new Set(
  `$schema $id id $anchor $dynamicAnchor $recursiveAnchor $comment title description default example examples deprecated
  readOnly writeOnly discriminator enumNames contentEncoding contentMediaType`.split(/\s+/),
);

/** Whether a keyword only names or describes. */
export function isAnnotation(keyword: string): boolean {
  return ANNOTATIONS.has(keyword) || keyword.startsWith('x-');
}

/** From this length on, a keyword with one wrong letter is unlikely to be another word, as `cost` is for `const`. */
const DISTINCT_LENGTH = 7;

/** The keyword that an unknown one misspells. */
export function intendedKeyword(unknown: string): string | undefined {
  // Pydantic copies constraints such as `multiple_of` into a schema, and checks them itself.
  if (unknown.includes('_') || unknown === 'definition') return undefined;
  const given = unknown.toLowerCase();
  return KEYWORDS.keys().find((keyword) => isMisspelling(given, keyword.toLowerCase()));
}

function isMisspelling(given: string, keyword: string): boolean {
  if (Math.abs(given.length - keyword.length) > 1) return false;
  let same = 0;
  while (same < keyword.length && given[same] === keyword[same]) same++;
  const [a, b] = [given.slice(same), keyword.slice(same)];
  if (a === b.charAt(1) + b.charAt(0) + b.slice(2)) return true;
  return (
    keyword.length >= DISTINCT_LENGTH && (a.slice(1) === b.slice(1) || a.slice(1) === b || a === b.slice(1))
  );
}
