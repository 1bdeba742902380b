import { AnswerSchema } from '../../core/answers/schema.ts';
import { MAX_SCHEMA_BYTES } from '../../wire/native/streams/step-events.ts';
import { invalidField } from '../checks.ts';
import type { Schema } from './schema.ts';
import { jsonSchemaText } from './schema.ts';

interface ZodPart {
  readonly _zod?: {
    readonly def: {
      readonly check?: string;
      readonly pattern?: RegExp;
      readonly checks?: readonly ZodPart[];
    };
  };
}

/** The JSON Schema text that the broker enforces; empty without a schema. @throws HubError `invalid` if it is wrong. */
export function answerSchemaText(answer: Schema | undefined): string {
  const text = jsonSchemaText(answer, 'input', 'answer', { override: omitInexactRules });
  if (text === '') return text;
  if (Buffer.byteLength(text) > MAX_SCHEMA_BYTES)
    throw invalidField('answer', `must have at most ${MAX_SCHEMA_BYTES} bytes as a JSON Schema`);
  const [error] = new AnswerSchema(text).errors;
  if (error) throw invalidField('answer', `is a wrong JSON Schema: ${error}`);
  return text;
}

/** JSON Schema has neither the flags of a pattern nor changes such as `trim()`, so only zod checks such a string. */
function omitInexactRules({
  zodSchema,
  jsonSchema,
}: {
  zodSchema?: ZodPart;
  jsonSchema?: Record<string, unknown>;
}): void {
  if (jsonSchema?.['type'] !== 'string') return;
  const checks = [zodSchema, ...(zodSchema?._zod?.def.checks ?? [])].map((part) => part?._zod?.def);
  const isChanged = checks.some((one) => one?.check === 'overwrite');
  if (isChanged) delete jsonSchema['maxLength'];
  if (isChanged || checks.some((one) => /[imsv]/.test(one?.pattern?.flags ?? '')))
    for (const keyword of ['pattern', 'format', 'allOf']) delete jsonSchema[keyword];
}
