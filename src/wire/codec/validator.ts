import { ScalarType } from '@bufbuild/protobuf';
import type { DescField, DescMessage } from '@bufbuild/protobuf';
import { checkUtf8, malformed, Scanner } from './scanner.ts';

/**
 * The maximum nesting depth of messages, which is the limit of the Python, Java and C++ decoders. Each level of JSON in
 * a Struct takes three.
 */
const MAX_DEPTH = 100;

interface Rule {
  readonly name: string;
  readonly wireType: number;
  readonly isText: boolean;
  /** The rules for the message that the field contains. */
  readonly inner: Rules | undefined;
}

/** By field number. */
type Rules = (Rule | undefined)[];

/**
 * Checks whether bytes are a well-formed message of a given type, without decoding it: known fields have the right wire
 * types, text is UTF-8, and lengths are correct. This must be done before bytes are forwarded unchanged, because a
 * malformed message would end the stream of every receiver.
 */
export class MessageValidator {
  private readonly rules: Rules;
  private readonly scanners: Scanner[] = [];

  constructor(schema: DescMessage) {
    this.rules = rulesOf(schema, new Map());
  }

  /** @throws HubError `invalid`, naming the field, unless `bytes[start, end)` are well-formed. */
  check(bytes: Uint8Array, start: number, end: number): void {
    this.walk(bytes, start, end, this.rules, 0);
  }

  private walk(bytes: Uint8Array, start: number, end: number, rules: Rules, depth: number): void {
    if (depth > MAX_DEPTH) throw malformed(`it is nested more than ${MAX_DEPTH} levels deep`);
    const scanner = (this.scanners[depth] ??= new Scanner());
    scanner.open(bytes, start, end);
    while (scanner.next()) {
      const rule = rules[scanner.field];
      if (rule === undefined) continue;
      if (scanner.wireType !== rule.wireType)
        throw malformed(`${rule.name} has the wrong wire type`, rule.name);
      if (rule.inner) this.walk(bytes, scanner.start, scanner.stop, rule.inner, depth + 1);
      else if (rule.isText) checkUtf8(bytes, scanner.start, scanner.stop, rule.name);
    }
  }
}

function rulesOf(schema: DescMessage, cache: Map<DescMessage, Rules>): Rules {
  const cached = cache.get(schema);
  if (cached) return cached;
  const rules: Rules = [];
  cache.set(schema, rules);
  for (const field of schema.fields) rules[field.number] = ruleOf(field, cache);
  return rules;
}

function ruleOf(field: DescField, cache: Map<DescMessage, Rules>): Rule | undefined {
  const { name } = field;
  if (field.fieldKind === 'map') {
    const key = scalarRule(`${name} key`, field.mapKey);
    const value = field.message
      ? messageRule(name, field.message, cache)
      : scalarRule(name, field.scalar ?? ScalarType.INT32);
    return { name, wireType: 2, isText: false, inner: [undefined, key, value] };
  }
  if (field.message) return messageRule(name, field.message, cache);
  const rule = scalarRule(name, field.scalar ?? ScalarType.INT32);
  // Numbers in a list may be packed or not. Both are skipped without a check.
  return field.fieldKind === 'list' && rule.wireType !== 2 ? undefined : rule;
}

function messageRule(name: string, schema: DescMessage, cache: Map<DescMessage, Rules>): Rule {
  return { name, wireType: 2, isText: false, inner: rulesOf(schema, cache) };
}

function scalarRule(name: string, type: ScalarType): Rule {
  return { name, wireType: wireTypeOf(type), isText: type === ScalarType.STRING, inner: undefined };
}

/** https://protobuf.dev/programming-guides/encoding/#structure */
function wireTypeOf(type: ScalarType): number {
  switch (type) {
    case ScalarType.STRING:
    case ScalarType.BYTES:
      return 2;
    case ScalarType.DOUBLE:
    case ScalarType.FIXED64:
    case ScalarType.SFIXED64:
      return 1;
    case ScalarType.FLOAT:
    case ScalarType.FIXED32:
    case ScalarType.SFIXED32:
      return 5;
    default:
      return 0;
  }
}
