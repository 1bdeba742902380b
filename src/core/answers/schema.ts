import type { JsonObject } from './json.ts';
import { entriesOf, isObject, MAX_QUOTED, memberOf, parseExactly, quoted } from './json.ts';
import { intendedKeyword, isAnnotation, isSchema, KEYWORDS } from './keywords.ts';
import { compilePattern, FORMATS } from './strings.ts';

const ROOT_URI = 'schema://answer/';
const MAX_URI_LENGTH = 2048;
/** Formats that allow every value of their type. */
const DESCRIPTIVE_FORMATS: readonly unknown[] = ['password', 'binary', 'path', 'textarea', 'float', 'double'];
/** Keywords whose schemas apply to the same value, and not to its members. */
const IN_PLACE = ['allOf', 'anyOf', 'oneOf', 'not', 'if', 'then', 'else'];
/** Keywords that have no effect without another one. */
const COMPANIONS = { then: 'if', else: 'if', minContains: 'contains', maxContains: 'contains' };

/** A type may accept more than these keywords say: it may trim a string, ignore its case, or make a set of a list. */
const INEXACT = ['pattern', 'format', 'minLength', 'maxLength', 'uniqueItems', 'oneOf'];

/** Marks a schema that only approximates a type, with which the worker checks each answer. */
export const CHECKED_BY_WORKER = 'x-checked-by-worker';

/** One object of a schema. */
export interface SchemaNode {
  /** Its keywords that are well-formed and enforced. */
  readonly rules: Record<string, unknown>;
  /** The schemas that it refers to. */
  targets: unknown[];
  readonly base: string;
  readonly path: string;
}

/** The JSON Schema of an answer. Each keyword is enforced, is an annotation, or is named in one of the three lists. */
export class AnswerSchema {
  readonly root: unknown;
  /** Why the schema is wrong. A stored question is checked without the wrong keywords. */
  readonly errors: string[] = [];
  /** The keywords that restrict an answer, but can't be enforced. */
  readonly unchecked: string[] = [];
  /** The keywords to which JSON Schema gives no effect, such as unknown ones. */
  readonly ignored: string[] = [];
  readonly nodes = new Map<unknown, SchemaNode>();
  readonly patterns = new Map<unknown, RegExp>();
  private readonly byUri = new Map<string, unknown>();
  private readonly draft: number;
  private hasInnerIds = false;

  constructor(text: string) {
    this.root = parseExactly(text);
    this.draft = Number(/draft-0(\d)/.exec(quoted(memberOf(this.root, '$schema') ?? ''))?.[1] ?? Infinity);
    this.byUri.set(ROOT_URI, this.root);
    this.add(this.root, ROOT_URI, '#');
    for (const node of this.nodes.values()) this.link(node);
    const finished = new Map<unknown, boolean>();
    for (const schema of this.nodes.keys()) this.findLoop(schema, finished);
  }

  /** See {@link CHECKED_BY_WORKER}. */
  get isCheckedByWorker(): boolean {
    return memberOf(this.root, CHECKED_BY_WORKER) === true;
  }

  /** Whether {@link relax} has an effect. */
  get hasInexactRules(): boolean {
    return this.nodes.values().some(({ rules }) => INEXACT.some((keyword) => keyword in rules));
  }

  /** Removes the rules that may be stricter than the type from which the schema was generated. */
  relax(): this {
    for (const { rules } of this.nodes.values()) {
      rules['anyOf'] ??= rules['oneOf'];
      if (!rules['anyOf']) delete rules['anyOf'];
      for (const keyword of INEXACT) delete rules[keyword];
    }
    this.patterns.clear();
    return this;
  }

  private add(schema: unknown, outerBase: string, path: string): void {
    if (!isObject(schema) || this.nodes.has(schema)) return;
    const node: SchemaNode = { rules: {}, targets: [], base: this.register(schema, outerBase), path };
    this.nodes.set(schema, node);
    for (const [keyword, value] of Object.entries(schema)) {
      const at = `${path}/${keyword}`.slice(-MAX_QUOTED).toWellFormed();
      const shape = KEYWORDS.get(keyword);
      if (isIneffective(schema, keyword)) this.ignored.push(at);
      else if (!shape) this.addUnknown(keyword, at);
      else if (!shape.fits(value)) this.errors.push(`${at} must be ${shape.expected}`);
      else {
        node.rules[keyword] = value;
        for (const [step, part] of shape.parts?.(value) ?? []) this.add(part, node.base, at + step);
        if (keyword === 'pattern') this.addPattern(value as string, at);
        if (keyword === 'patternProperties') for (const [key] of entriesOf(value)) this.addPattern(key, at);
      }
    }
  }

  private addUnknown(keyword: string, at: string): void {
    if (isAnnotation(keyword)) return;
    const intended = intendedKeyword(keyword);
    if (intended) this.errors.push(`${at} is no keyword; did you mean ${intended}?`);
    else this.ignored.push(at);
  }

  private addPattern(source: string, at: string): void {
    const pattern = compilePattern(source);
    if (pattern === undefined) this.errors.push(`${at} must be a regular expression`);
    else if (pattern === 'foreign') this.unchecked.push(at);
    else this.patterns.set(source, pattern);
  }

  /** Notes the id and the anchors of a schema, and returns the base of its references. */
  private register(schema: JsonObject, outerBase: string): string {
    // Up to draft 7, an id beside a reference has no effect.
    if (this.draft <= 7 && '$ref' in schema && schema !== this.root) return outerBase;
    const uri = resolveUri(schema[this.draft === 4 ? 'id' : '$id'], outerBase);
    if (uri) this.byUri.set(uri, schema);
    this.hasInnerIds ||= uri !== undefined && schema !== this.root;
    const base = uri?.split('#')[0] ?? outerBase;
    for (const anchor of [schema['$anchor'], schema['$dynamicAnchor']])
      if (typeof anchor === 'string') this.byUri.set(`${base}#${anchor}`, schema);
    return base;
  }

  private link({ rules, targets, base, path }: SchemaNode): void {
    for (const keyword of ['$ref', '$dynamicRef', '$recursiveRef'].filter((one) => one in rules)) {
      const target =
        this.find(resolveUri(rules[keyword], base)) ?? this.find(resolveUri(rules[keyword], ROOT_URI));
      const isExternal = !isSchema(target) && !(rules[keyword] as string).startsWith('#');
      if (isExternal || (keyword !== '$ref' && this.hasInnerIds)) this.unchecked.push(`${path}/${keyword}`);
      else if (!isSchema(target)) this.errors.push(`${path}/${keyword} must refer to a part of this schema`);
      else {
        targets.push(target);
        this.add(target, base, rules[keyword] as string);
      }
    }
  }

  private find(uri = ''): unknown {
    const [resource = '', fragment = ''] = uri.split('#');
    if (!fragment.startsWith('/')) return this.byUri.get(uri);
    const keys = percentDecoded(fragment).split('/').slice(1);
    return keys
      .map((key) => key.replaceAll('~1', '/').replaceAll('~0', '~'))
      .reduce(memberOf, this.byUri.get(resource));
  }

  private findLoop(schema: unknown, finished: Map<unknown, boolean>): void {
    const node = this.nodes.get(schema);
    if (!node || finished.get(schema)) return;
    if (finished.has(schema)) return void this.errors.push(`${node.path} refers to itself without end`);
    finished.set(schema, false);
    for (const part of [...node.targets, ...IN_PLACE.flatMap((keyword) => node.rules[keyword])])
      this.findLoop(part, finished);
    // A stored question must stay answerable.
    node.targets = node.targets.filter((target) => finished.get(target) !== false);
    finished.set(schema, true);
  }
}

function isIneffective(schema: JsonObject, keyword: string): boolean {
  const value = schema[keyword];
  // Programs write a missing bound as null.
  if (value === null) return keyword !== 'const' && !isAnnotation(keyword);
  // Zod defines each of its own formats with a pattern.
  if (keyword === 'format')
    return !FORMATS.has(value) && !DESCRIPTIVE_FORMATS.includes(value) && !('pattern' in schema);
  // Pydantic copies `Field(required=True)` into the schema.
  if (keyword === 'required') return typeof value === 'boolean';
  if (keyword === 'additionalItems') return !Array.isArray(schema['items']);
  if (keyword === 'exclusiveMinimum') return value === true && !('minimum' in schema);
  if (keyword === 'exclusiveMaximum') return value === true && !('maximum' in schema);
  const companion = memberOf(COMPANIONS, keyword);
  return typeof companion === 'string' && !(companion in schema);
}

function resolveUri(reference: unknown, base: string): string | undefined {
  const uri = typeof reference === 'string' ? URL.parse(reference, base)?.href : undefined;
  return uri !== undefined && uri.length <= MAX_URI_LENGTH ? uri.replace(/#$/, '') : undefined;
}

function percentDecoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
