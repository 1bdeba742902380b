import { schemaMismatch } from './check.ts';
import { ambiguityOf, hasType, parseExactly } from './json.ts';
import type { AnswerSchema } from './schema.ts';

/** How the handler must read an answer, or why it must not get the answer. */
export type Reading = 'text' | 'json' | { readonly refusal: string };

const NAME = 'the answer';
const KEYWORDS_BY_TYPE = Object.entries({
  number: /m(in|ax)imum|multipleOf/i,
  object: /propert|required|dependen/i,
  array: /items|contains/i,
});

/** People and models type JSON as text, so a text counts as JSON unless the schema accepts it as a string. */
export function readingOf(schema: AnswerSchema, kind: 'text' | 'json', text: string): Reading {
  const json = parseExactly(text);
  const asText = kind === 'text' ? schemaMismatch(schema, text, NAME) : `${NAME} is not valid JSON`;
  if (asText === undefined && !impliesTypeOf(schema, json)) return 'text';
  if (json === undefined) return { refusal: asText! };
  const ambiguity = ambiguityOf(text);
  const refusal = ambiguity ? `${NAME} ${ambiguity}` : schemaMismatch(schema, json, NAME);
  return refusal ? { refusal } : 'json';
}

/** `{ "maximum": 100 }` accepts every string, but the text `9000` is meant as a number. */
function impliesTypeOf({ nodes, root }: AnswerSchema, json: unknown): boolean {
  const keywords = Object.keys(nodes.get(root)?.rules ?? {});
  if (['type', 'enum', 'const', 'anyOf', 'oneOf', '$ref'].some((one) => keywords.includes(one))) return false;
  return KEYWORDS_BY_TYPE.some(([type, pattern]) => hasType(json, type) && pattern.test(keywords.join()));
}
