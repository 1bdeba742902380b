import { HubError } from '../../../std/errors.ts';
import type { JsonSchema } from './schema-keywords.ts';
import {
  BOOLEAN_SCHEMAS,
  isObject,
  isWellFormed,
  portableValue,
  SCHEMA_LISTS,
  SCHEMA_MAPS,
  SUBSCHEMAS,
} from './schema-keywords.ts';

/** The nesting below which a schema accepts any value. Some JSON parsers refuse a message with more than 64 levels. */
const MAX_DEPTH = 32;
/** The number of schemas after which the others accept any value. `/mcp` converts up to 100 cards for one request. */
const MAX_SCHEMAS = 2000;
/** The longest pointer that a reference may have. Indexing thousands of schemas under one long name would be slow. */
const MAX_POINTER_LENGTH = 512;

/** Where a part of a schema is. */
interface Position {
  /** A JSON pointer without percent-encoding, such as `/properties/a`. */
  readonly pointer: string;
  readonly depth: number;
  /** The pointer of the closest schema with its own URI, to which references are relative. */
  readonly base: string;
}

type Copy = Record<string, unknown>;

/**
 * Copies a schema into the part of JSON Schema 2020-12 that clients accept. What they would refuse is rewritten or left
 * out, so the copy may accept more values than the original.
 *
 * @param place maps the JSON pointer of a part to its pointer in the tool's schema, for references
 * @throws HubError `invalid` if the structure of the schema is malformed.
 */
export function portableSchema(given: JsonSchema, place = (pointer: string): string => pointer): JsonSchema {
  const copier = new SchemaCopier();
  const copy = copier.copy(given, { pointer: '', depth: 0, base: '' });
  copier.link(place);
  return copy;
}

class SchemaCopier {
  /** All copied schemas, by their pointers. */
  readonly #copies = new Map<string, Copy>();
  /** The copies that had a local reference, and the pointers that they refer to. */
  readonly #targets = new Map<Copy, string>();
  #count = 0;

  copy(given: JsonSchema, position: Position): Copy {
    if (position.depth > MAX_DEPTH || ++this.#count > MAX_SCHEMAS) return {};
    const { $id, $ref } = given;
    const own =
      typeof $id === 'string' && /^[^#]/.test($id) ? { ...position, base: position.pointer } : position;
    const copy: Copy = Object.fromEntries(
      Object.entries(withItems(given))
        .map(([keyword, value]) => [keyword, this.#copyValue(keyword, value, below(own, keyword))] as const)
        .filter(([keyword, value]) => value !== undefined && keyword !== '$ref'),
    );
    const target = typeof $ref === 'string' ? pointerIn($ref) : undefined;
    if (target !== undefined) this.#targets.set(copy, own.base + target);
    if (own.pointer.length <= MAX_POINTER_LENGTH) this.#copies.set(own.pointer, copy);
    return copy;
  }

  /** Adds the references that lead to a schema. A client fails on one that leads nowhere, or only to itself. */
  link(place: (pointer: string) => string): void {
    const resolves = new Map<Copy, boolean>();
    const leadsToSchema = (copy: Copy | undefined): boolean => {
      const target = copy && this.#targets.get(copy);
      if (!copy || target === undefined) return copy !== undefined;
      if (!resolves.has(copy)) {
        resolves.set(copy, false);
        resolves.set(copy, leadsToSchema(this.#copies.get(target)));
      }
      return resolves.get(copy)!;
    };
    for (const [copy, target] of this.#targets)
      if (leadsToSchema(copy)) copy['$ref'] = `#${encodeURI(place(target)).replaceAll('#', '%23')}`;
  }

  #copyValue(keyword: string, value: unknown, position: Position): unknown {
    const copyChild = (child: unknown, at: Position): Copy => {
      const schema = typeof child === 'boolean' ? (child ? {} : { not: {} }) : child;
      if (!isObject(schema)) throw malformed(keyword);
      return this.copy(schema, at);
    };
    if (!isWellFormed(keyword, value)) throw malformed(keyword);
    if (BOOLEAN_SCHEMAS.has(keyword) && typeof value === 'boolean') return value;
    if (SUBSCHEMAS.has(keyword)) return copyChild(value, position);
    if (SCHEMA_MAPS.has(keyword))
      return Object.fromEntries(
        Object.entries(value as JsonSchema).map(([name, child]) => [
          name,
          copyChild(child, below(position, name)),
        ]),
      );
    if (!SCHEMA_LISTS.has(keyword)) return portableValue(keyword, value);
    if (!Array.isArray(value)) throw malformed(keyword);
    if (value.length === 0) return undefined;
    return value.map((child, index) => copyChild(child, below(position, String(index))));
  }
}

/** VS Code refuses an array without an object as `items`, and 2020-12 has no list there. The result means the same. */
function withItems(schema: JsonSchema): JsonSchema {
  const { items, additionalItems, ...rest } = schema;
  if (Array.isArray(items)) return withItems({ ...rest, prefixItems: items, items: additionalItems });
  const { type, prefixItems, maxItems } = rest;
  if (items === false) {
    const length = Array.isArray(prefixItems) ? prefixItems.length : 0;
    return {
      ...rest,
      items: {},
      maxItems: typeof maxItems === 'number' ? Math.min(maxItems, length) : length,
    };
  }
  if (items !== undefined) return { ...rest, items };
  return [type].flat().includes('array') ? { ...rest, items: {} } : rest;
}

/** The JSON pointer in a reference; undefined for an anchor or another document. */
function pointerIn(reference: string): string | undefined {
  try {
    return /^#($|\/)/.test(reference) ? decodeURIComponent(reference.slice(1)) : undefined;
  } catch {
    return undefined;
  }
}

function below({ pointer, depth, base }: Position, key: string): Position {
  return { pointer: `${pointer}/${key.replaceAll('~', '~0').replaceAll('/', '~1')}`, depth: depth + 1, base };
}

function malformed(keyword: string): HubError {
  return new HubError('invalid', `"${keyword}" has an invalid value`);
}
