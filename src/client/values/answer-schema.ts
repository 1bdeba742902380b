import { AnswerSchema, CHECKED_BY_WORKER } from '../../core/answers/schema.ts';
import { MAX_SCHEMA_BYTES } from '../../wire/native/streams/step-events.ts';
import { invalidField } from '../base/checks.ts';
import type { Schema } from './schema.ts';
import { isStandardSchema, jsonSchemaText } from './schema.ts';

const INEXACT_PARTS = ['pipe', 'catch', 'overwrite', 'url', 'duration'];

interface ZodPart {
  readonly _zod?: {
    readonly def: {
      readonly type?: string;
      readonly format?: string;
      readonly check?: string;
      readonly pattern?: RegExp;
      readonly checks?: readonly ZodPart[];
    };
  };
}

/** The JSON Schema text that the broker enforces; empty without a restriction. @throws HubError `invalid` if it is wrong. */
export function answerSchemaText(answer: Schema | undefined): string {
  const isType = isStandardSchema(answer);
  let isExact = isType && '_zod' in answer;
  const override = ({ zodSchema }: { zodSchema?: ZodPart }): void => {
    isExact &&= hasExactSchema(zodSchema);
  };
  const text = withinLimit(jsonSchemaText(answer, 'input', 'answer', { override }));
  if (text === '' || text === '{}') return '';
  const { errors, hasInexactRules } = new AnswerSchema(text);
  if (isType && (errors.length > 0 || (hasInexactRules && !isExact)))
    return withinLimit(JSON.stringify({ ...(JSON.parse(text) as object), [CHECKED_BY_WORKER]: true }));
  if (errors[0]) throw invalidField('answer', `is a wrong JSON Schema: ${errors[0]}`);
  return text;
}

function withinLimit(text: string): string {
  if (Buffer.byteLength(text) <= MAX_SCHEMA_BYTES) return text;
  throw invalidField('answer', `must have at most ${MAX_SCHEMA_BYTES} bytes as a JSON Schema`);
}

/** JSON Schema has neither the flags of a pattern nor changes such as `trim()`, and its formats may be stricter. */
function hasExactSchema(part: ZodPart | undefined): boolean {
  return ![part, ...(part?._zod?.def.checks ?? [])].some((one) => {
    const { type, check, format, pattern } = one?._zod?.def ?? {};
    const names = [type, check, format];
    return INEXACT_PARTS.some((name) => names.includes(name)) || /[imsv]/.test(pattern?.flags ?? '');
  });
}
