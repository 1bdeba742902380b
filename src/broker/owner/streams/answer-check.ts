/** Decides whether a schema accepts an input, and how the handler reads it. Early and late inputs take this one path. */
import { ambiguityOf, memberOf, parseExactly } from '../../../core/answers/json.ts';
import type { Reading } from '../../../core/answers/reading.ts';
import { readingOf } from '../../../core/answers/reading.ts';
import { AnswerSchema, CHECKED_BY_WORKER } from '../../../core/answers/schema.ts';
import { invalid } from '../../../std/errors.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { textAsJson } from '../../../wire/native/streams/taken-content.ts';
import { withinCpuLimit } from './cpu-limit.ts';

/** The CPU time of one check, and the length of an answer that adds a millisecond. */
const CHECK_MS = 100;
const CHARACTERS_PER_MS = 1000;

const TOO_SLOW = {
  refusal: 'the answer takes too long to check; simplify the answer or the schema',
  isUndecided: true,
};

/** What a wait does with an input. `isJson` says that its text is read as JSON. */
export type Validation =
  | { readonly isJson: boolean; readonly warning?: string }
  | { readonly refusal: string; readonly isUndecided?: boolean };

/** How the handler must read the content, or why the schema refuses it. */
export function readingFor(content: Content | undefined, schema: string, isRelaxed = false): Reading {
  const { case: kind, value } = content?.value ?? {};
  if (typeof value !== 'string') return { refusal: 'the answer must be JSON or text' };
  const reading = withinCpuLimit(CHECK_MS + value.length / CHARACTERS_PER_MS, () => {
    const parsed = new AnswerSchema(schema);
    return readingOf(isRelaxed ? parsed.relax() : parsed, kind === 'json' ? kind : 'text', value);
  });
  return reading ?? TOO_SLOW;
}

/**
 * Leaves the inexact rules of a type's schema to the worker. A journal of replay version 1 may not mark such a schema. So
 * each schema counts as a type's there, and a mismatch is a warning.
 */
export function validationOf(content: Content | undefined, schema: string, isVersion1: boolean): Validation {
  const strict = readingFor(content, schema);
  if (typeof strict === 'string') return { isJson: strict !== content?.value.case };
  const isMarked = memberOf(parseExactly(schema), CHECKED_BY_WORKER) === true;
  if (!isMarked && !isVersion1) return strict;
  const relaxed = readingFor(content, schema, true);
  if (typeof relaxed === 'object') return relaxed;
  const warning = `an answer that does not match its schema was left to the handler to check: ${strict.refusal}`;
  return { isJson: relaxed !== content?.value.case, ...(!isMarked && { warning }) };
}

/** The answer as the handler gets it. @throws HubError `invalid` if the schema refuses it. */
export function conforming(
  content: Content,
  schema: string,
  isVersion1: boolean,
): { content: Content; warning: string | undefined } {
  const validation = validationOf(content, schema, isVersion1);
  if ('refusal' in validation)
    throw invalid('content', `does not match the question's schema: ${validation.refusal}`);
  return { content: validation.isJson ? textAsJson(content) : content, warning: validation.warning };
}

/** Call with validated content. @throws HubError `invalid` if the SDKs would not all read what the sender has written. */
export function checkUnambiguous({ value }: Content): void {
  const ambiguity = value.case === 'json' && ambiguityOf(value.value);
  if (ambiguity) throw invalid('content', ambiguity);
}

/**
 * The keywords of a wait's schema that nothing checks. A wait that `isReopened` may have been accepted by an earlier release.
 *
 * @throws HubError `invalid` if the schema is wrong, or has a restriction that would let any answer pass.
 */
export function ignoredKeywords(text: string, isVersion1: boolean, isReopened = false): readonly string[] {
  if (text === '') return [];
  const schema = withinCpuLimit(CHECK_MS, () => new AnswerSchema(text));
  if (!schema) throw invalid('schema', 'of the answer is too complex');
  if (schema.isCheckedByWorker) return [];
  // Replay version 1 allows wrong schemas.
  if (isVersion1) return [...schema.errors, ...schema.unchecked, ...schema.ignored];
  if (schema.errors[0]) throw invalid('schema', `of the answer is wrong: ${schema.errors[0]}`);
  if (schema.unchecked[0] && !isReopened)
    throw invalid(
      'schema',
      `of the answer has ${schema.unchecked[0]}, which the broker can't enforce; remove it, and check the answer in the handler`,
    );
  return [...schema.unchecked, ...schema.ignored];
}
