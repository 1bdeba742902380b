/** The keywords that have no schemas in them. */
import type { JsonObject } from './json.ts';
import {
  canonical,
  entriesOf,
  hasType,
  isMultiple,
  isNumber,
  isObject,
  listOf,
  MAX_QUOTED,
  quoted,
} from './json.ts';
import { FORMATS } from './strings.ts';

/** What the value must be instead, or `undefined` if it follows the rules. */
export function valueMismatch(
  rules: JsonObject,
  value: unknown,
  pattern: RegExp | undefined,
): string | undefined {
  const types = typeof rules['type'] === 'string' ? [rules['type']] : listOf(rules['type']);
  if (types.length > 0 && !types.some((type) => hasType(value, type)))
    return `must have the type ${listed(types)}`;
  if ('const' in rules && !isAmong([rules['const']], value)) return `must be ${quoted(rules['const'])}`;
  if ('enum' in rules && !isAmong(listOf(rules['enum']), value))
    return `must be ${listed(listOf(rules['enum'])) || 'absent'}`;
  if (isNumber(value)) return numberMismatch(rules, value);
  if (typeof value === 'string') return stringMismatch(rules, value, pattern);
  if (isObject(value)) return objectMismatch(rules, value);
  if (!Array.isArray(value)) return undefined;
  if (rules['uniqueItems'] && new Set(value.map(canonical)).size < value.length)
    return 'must not have equal items';
  return rangeMismatch(value.length, rules['minItems'], rules['maxItems'], 'have a length of');
}

/** Compares a number with optional inclusive bounds. */
export function rangeMismatch(
  value: number | bigint,
  min: unknown,
  max: unknown,
  verb: string,
): string | undefined {
  if (isNumber(min) && value < min) return `must ${verb} at least ${min}`;
  return isNumber(max) && value > max ? `must ${verb} at most ${max}` : undefined;
}

function numberMismatch(rules: JsonObject, value: number | bigint): string | undefined {
  const { minimum, maximum, exclusiveMinimum, exclusiveMaximum, multipleOf } = rules;
  // In draft 4, `true` makes the other bound exclusive.
  const above = exclusiveMinimum === true ? minimum : exclusiveMinimum;
  const below = exclusiveMaximum === true ? maximum : exclusiveMaximum;
  if (isNumber(above) && value <= above) return `must be greater than ${above}`;
  if (isNumber(below) && value >= below) return `must be less than ${below}`;
  if (isNumber(multipleOf) && !isMultiple(value, multipleOf)) return `must be a multiple of ${multipleOf}`;
  return rangeMismatch(value, minimum, maximum, 'be');
}

function stringMismatch(rules: JsonObject, value: string, pattern: RegExp | undefined): string | undefined {
  const { minLength, maxLength, format } = rules;
  const codePoints = value.replace(/[\ud800-\udbff][\udc00-\udfff]/g, '.').length;
  const length = rangeMismatch(codePoints, minLength, maxLength, 'have a length of');
  if (length) return length;
  if (FORMATS.get(format)?.(value) === false) return `must have the format ${quoted(format)}`;
  return pattern?.test(value) === false ? `must match the pattern ${quoted(rules['pattern'])}` : undefined;
}

function objectMismatch(rules: JsonObject, value: JsonObject): string | undefined {
  const { required, dependentRequired, dependencies, minProperties, maxProperties } = rules;
  const dependent = [dependentRequired, dependencies]
    .flatMap(entriesOf)
    .flatMap(([key, names]) => (Object.hasOwn(value, key) ? listOf(names) : []));
  const missing = [...listOf(required), ...dependent].find((key) => !Object.hasOwn(value, key as string));
  if (missing !== undefined) return `must have the property ${quoted(missing)}`;
  if ((minProperties ?? maxProperties) === undefined) return undefined;
  return rangeMismatch(
    Object.keys(value).length,
    minProperties,
    maxProperties,
    'have a number of properties of',
  );
}

function isAmong(choices: readonly unknown[], value: unknown): boolean {
  return choices.includes(value) || choices.map(canonical).includes(canonical(value));
}

function listed(values: readonly unknown[]): string {
  return values.slice(0, MAX_QUOTED).map(quoted).join(' or ').slice(0, MAX_QUOTED);
}
