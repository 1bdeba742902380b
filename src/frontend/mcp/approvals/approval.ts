/** Which questions are approvals, which only a person may answer. The wording of a question never counts. Pure. */
import { z } from 'zod';
import type { OpenQuestion } from '../../../client/index.ts';
import { stringifyJson } from '../../../client/values/json.ts';
import { entriesOf, memberOf, parseExactly } from '../../../core/answers/json.ts';
import { AnswerSchema } from '../../../core/answers/schema.ts';

type Rules = Readonly<Record<string, unknown>>;

/** The questions of the adapters, and LangChain's own request to review tool calls. They may lack a schema. */
const TOOL_APPROVAL = z.union([
  z.object({ type: z.literal('tool-approval') }),
  z.object({ action_requests: z.array(z.unknown()), review_configs: z.array(z.unknown()) }),
]);

/** Whether the question asks for the approval of a tool call, or its schema asks for a yes or a no. */
export function isApproval({ content, schema }: OpenQuestion): boolean {
  if (content?.kind === 'json' && TOOL_APPROVAL.safeParse(parseExactly(content.text())).success) return true;
  if (schema === undefined) return false;
  const parsed = new AnswerSchema(stringifyJson(schema, 'schema'));
  const known = new Map<unknown, boolean>();
  const isDecision = (part: unknown): boolean => {
    if (known.has(part)) return known.get(part)!;
    // A schema may refer to itself.
    known.set(part, false);
    const found = alternativesOf(parsed, part).some((rules) => {
      if (declaresBoolean(rules) || isDecision(memberOf(rules['properties'], 'approved'))) return true;
      const members = essentialMembersOf(rules);
      return members.length > 0 && members.every(isDecision);
    });
    known.set(part, found);
    return found;
  };
  return isDecision(parsed.root);
}

/** How a yes or a no alone answers a question with this schema: as it is, or as `{ approved }`. Undefined if it can't. */
export function shapeOfDecision(schema: OpenQuestion['schema']): 'boolean' | 'object' | undefined {
  if (schema === undefined) return undefined;
  const parsed = new AnswerSchema(stringifyJson(schema, 'schema'));
  const alternatives = alternativesOf(parsed, parsed.root);
  if (alternatives.some(declaresBoolean)) return 'boolean';
  const needsOnlyApproved = (rules: Rules): boolean =>
    memberOf(rules['properties'], 'approved') !== undefined &&
    listOf(rules['required']).every((name) => name === 'approved');
  return alternatives.some(needsOnlyApproved) ? 'object' : undefined;
}

/** The rules of a part of the schema, and of all schemas that it applies to the same value. */
function alternativesOf({ nodes }: AnswerSchema, part: unknown): Rules[] {
  const found = new Set([part]);
  for (const each of found) {
    const { rules = {}, targets = [] } = nodes.get(each) ?? {};
    const branches = ['anyOf', 'oneOf', 'allOf', 'then', 'else'].flatMap((keyword) => listOf(rules[keyword]));
    for (const next of [...targets, ...branches]) found.add(next);
  }
  return [...found].map((each) => nodes.get(each)?.rules ?? {});
}

function declaresBoolean({ type, enum: values, const: only }: Rules): boolean {
  return (
    listOf(type).includes('boolean') || [...listOf(values), only].some((one) => typeof one === 'boolean')
  );
}

/** The schemas of an object's required properties. If it requires none: those of all properties, or of an array's items. */
function essentialMembersOf(rules: Rules): unknown[] {
  const { properties, required, additionalProperties, items, prefixItems } = rules;
  if (listOf(required).length > 0) return listOf(required).map((name) => memberOf(properties, String(name)));
  const named = entriesOf(properties).map(([, property]) => property);
  return [...named, additionalProperties, items, prefixItems].flat().filter((one) => typeof one === 'object');
}

function listOf(value: unknown): unknown[] {
  return value === undefined ? [] : [value].flat();
}
