/**
 * Checks a value against a JSON Schema. A worker supplies the schema, so it is interpreted and not compiled to code. Patterns
 * and nested options can take exponential time: the caller must limit that.
 */
import type { JsonObject } from './json.ts';
import { entriesOf, isObject, listOf, MAX_QUOTED, memberOf } from './json.ts';
import type { AnswerSchema, SchemaNode } from './schema.ts';
import { rangeMismatch, valueMismatch } from './value-rules.ts';

type Mismatch = string | undefined;

/** A value under one schema. */
interface Visit {
  readonly value: unknown;
  readonly path: string;
  /** The keys or the indexes that the schema has covered, for `unevaluatedProperties` and `unevaluatedItems`. */
  readonly covered: Set<string | number> | undefined;
}

/** Why a value does not match, or `undefined` if it does. `name` names the value. @throws RangeError if it is too deep. */
export function schemaMismatch(schema: AnswerSchema, value: unknown, name: string): Mismatch {
  return new Check(schema).member(schema.root, value, name)?.toWellFormed();
}

class Check {
  private readonly schema: AnswerSchema;
  /** Listing the keys of a large object takes milliseconds, and one visit may use only the first key. */
  private readonly keys = new Map<JsonObject, string[]>();

  constructor(schema: AnswerSchema) {
    this.schema = schema;
  }

  member(part: unknown, value: unknown, path: string): Mismatch {
    return this.apply(part, { value, path, covered: undefined });
  }

  private apply(part: unknown, outer: Visit): Mismatch {
    const { value, path } = outer;
    if (part === false) return `${path} is not allowed`;
    const node = this.schema.nodes.get(part);
    if (!node) return undefined;
    const { rules } = node;
    const own = valueMismatch(rules, value, this.schema.patterns.get(rules['pattern']));
    if (own) return `${path} ${own}`;
    const isTracked =
      outer.covered !== undefined || 'unevaluatedProperties' in rules || 'unevaluatedItems' in rules;
    const visit: Visit = isTracked ? { value, path, covered: new Set() } : outer;
    const mismatch =
      this.conditions(node, visit) ??
      this.options(rules['anyOf'], Infinity, visit) ??
      this.options(rules['oneOf'], 1, visit) ??
      this.items(rules, visit) ??
      this.properties(rules, visit);
    if (!mismatch) visit.covered?.forEach((key) => outer.covered?.add(key));
    return mismatch;
  }

  private conditions({ rules, targets }: SchemaNode, visit: Visit): Mismatch {
    const { value, path } = visit;
    if ('not' in rules && !this.member(rules['not'], value, path)) return `${path} is excluded by "not"`;
    const parts = [...targets, ...listOf(rules['allOf'])];
    if ('if' in rules) parts.push(rules[this.apply(rules['if'], visit) ? 'else' : 'then']);
    if (isObject(value))
      for (const [key, part] of [rules['dependentSchemas'], rules['dependencies']].flatMap(entriesOf))
        if (Object.hasOwn(value, key)) parts.push(part);
    return firstOf(parts, (part) => this.apply(part, visit));
  }

  private options(options: unknown, maxMatches: number, visit: Visit): Mismatch {
    if (!Array.isArray(options)) return undefined;
    const mismatches = new Set<string>();
    let matches = 0;
    for (const option of options) {
      const mismatch = this.apply(option, visit);
      if (mismatch) mismatches.add(mismatch);
      else if (++matches > maxMatches) return `${visit.path} must match only one option of "oneOf"`;
      else if (maxMatches === Infinity && !visit.covered) break;
    }
    if (matches > 0) return undefined;
    return [...mismatches].join(', or ').slice(0, 4 * MAX_QUOTED) || `${visit.path} is not allowed`;
  }

  private items(rules: JsonObject, { value, path, covered }: Visit): Mismatch {
    if (!Array.isArray(value)) return undefined;
    const { prefixItems, items, additionalItems, contains, unevaluatedItems } = rules;
    if (contains !== undefined) {
      const found = [...value.keys()].filter((index) => !this.member(contains, value[index], path));
      const count = rangeMismatch(found.length, rules['minContains'] ?? 1, rules['maxContains'], 'have');
      if (count) return `${path} ${count} of the items that "contains" describes`;
      for (const index of found) covered?.add(index);
    }
    return firstOf(value.keys(), (index) => {
      const listed =
        listOf(prefixItems)[index] ??
        (Array.isArray(items) ? (listOf(items)[index] ?? additionalItems) : items);
      const part = listed ?? (covered?.has(index) ? undefined : unevaluatedItems);
      if (part === undefined) return undefined;
      covered?.add(index);
      return this.member(part, value[index], `${path}[${index}]`);
    });
  }

  private properties(rules: JsonObject, { value, path, covered }: Visit): Mismatch {
    if (!isObject(value)) return undefined;
    const { properties, patternProperties, additionalProperties, unevaluatedProperties, propertyNames } =
      rules;
    const patterns = entriesOf(patternProperties);
    if (!this.keys.has(value)) this.keys.set(value, Object.keys(value));
    return firstOf(this.keys.get(value)!, (key) => {
      const at = `${path}.${key}`.slice(0, 2 * MAX_QUOTED);
      const matched = patterns.map(([source, part]) => this.partForKey(source, part, key));
      const parts = [memberOf(properties, key), ...matched].filter((part) => part !== undefined);
      const other = additionalProperties ?? (covered?.has(key) ? undefined : unevaluatedProperties);
      if (parts.length === 0 && other !== undefined) parts.push(other);
      if (parts.length > 0) covered?.add(key);
      return (
        this.member(propertyNames, key, `the name of ${at}`) ??
        firstOf(parts, (part) => this.member(part, value[key], at))
      );
    });
  }

  /** An unchecked pattern may match any key. */
  private partForKey(source: string, part: unknown, key: string): unknown {
    const pattern = this.schema.patterns.get(source);
    if (!pattern) return true;
    return pattern.test(key) ? part : undefined;
  }
}

function firstOf<T>(values: Iterable<T>, mismatchOf: (value: T) => Mismatch): Mismatch {
  for (const value of values) {
    const mismatch = mismatchOf(value);
    if (mismatch) return mismatch;
  }
  return undefined;
}
