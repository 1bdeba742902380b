/** Decides whether a schema accepts an input, and how the handler reads it. Early and late inputs take this one path. */
import { ambiguityOf } from '../../../core/answers/json.ts';
import type { Reading } from '../../../core/answers/reading.ts';
import { readingOf } from '../../../core/answers/reading.ts';
import { AnswerSchema } from '../../../core/answers/schema.ts';
import { invalid } from '../../../std/errors.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { textAsJson } from '../../../wire/native/streams/taken-content.ts';
import { withinCpuLimit } from './cpu-limit.ts';

/** The CPU time of one check, and the length of an answer that adds a millisecond. */
const CHECK_MS = 100;
const CHARACTERS_PER_MS = 1000;

/** How the handler must read the content, or why the schema refuses it. */
export function readingFor(content: Content | undefined, schema: string): Reading {
  const { case: kind, value } = content?.value ?? {};
  if (typeof value !== 'string') return { refusal: 'the answer must be JSON or text' };
  const limitMs = CHECK_MS + value.length / CHARACTERS_PER_MS;
  const reading = withinCpuLimit(limitMs, () =>
    readingOf(new AnswerSchema(schema), kind === 'json' ? kind : 'text', value),
  );
  return reading ?? { refusal: 'the answer takes too long to check; simplify the answer or the schema' };
}

/** The answer as the handler gets it. @throws HubError `invalid` if the schema refuses it. */
export function conforming(content: Content, schema: string): Content {
  const reading = readingFor(content, schema);
  if (typeof reading === 'object')
    throw invalid('content', `does not match the question's schema: ${reading.refusal}`);
  return reading === 'json' ? textAsJson(content) : content;
}

/** Call with validated content. @throws HubError `invalid` if the SDKs would not all read what the sender has written. */
export function checkUnambiguous({ value }: Content): void {
  const ambiguity = value.case === 'json' && ambiguityOf(value.value);
  if (ambiguity) throw invalid('content', ambiguity);
}

/** The keywords of a new wait's schema that can't be enforced. @throws HubError `invalid` if the schema is wrong. */
export function uncheckedKeywords(text: string): readonly string[] {
  if (text === '') return [];
  const schema = withinCpuLimit(CHECK_MS, () => new AnswerSchema(text));
  if (!schema) throw invalid('schema', 'of the answer is too complex');
  if (schema.errors[0]) throw invalid('schema', `of the answer is wrong: ${schema.errors[0]}`);
  return schema.unchecked;
}
