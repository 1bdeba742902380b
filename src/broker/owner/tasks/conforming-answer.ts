import { create } from '@bufbuild/protobuf';
import { schemaMismatch } from '../../../core/answer-schema.ts';
import { invalid } from '../../../std/errors.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';

/** The answer, if it matches the schema. People and models type JSON as text, so such a text is converted. */
export function conforming(content: Content, schemaText: string): Content {
  const { value } = content;
  if (value.case !== 'text' && value.case !== 'json') throw invalid('content', 'must be JSON or text');
  const schema: unknown = JSON.parse(schemaText);
  const mismatchOf = (answer: unknown): string | undefined => schemaMismatch(schema, answer, 'the answer');
  const asText = mismatchOf(value.value);
  if (value.case === 'text' && asText === undefined) return content;
  const json = parsed(value.value);
  const mismatch = json ? mismatchOf(json.value) : value.case === 'text' ? asText : undefined;
  if (mismatch !== undefined) throw invalid('content', `does not match the question's schema: ${mismatch}`);
  return create(ContentSchema, { value: { case: 'json', value: value.value } });
}

function parsed(text: string): { value: unknown } | undefined {
  try {
    return { value: JSON.parse(text) };
  } catch {
    return undefined;
  }
}
