/** Validates a result with the output schema of the caller's contract. */
import { isUtf8 } from 'node:buffer';
import { buffer } from 'node:stream/consumers';
import { schemaMismatch } from '../../core/answers/check.ts';
import { AnswerSchema } from '../../core/answers/schema.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import { andThen } from '../async/guarded.ts';
import type { TaskOutcome, TaskResult } from '../tasks/messages.ts';
import { Body } from '../tasks/messages.ts';
import { CONVERTED_HEADER } from '../values/payload.ts';
import { describeIssues } from '../values/schema-issues.ts';
import type { StandardSchema, Validation } from '../values/schema.ts';
import { isStandardSchema, jsonSchemaText } from '../values/schema.ts';
import type { Contract, UnlessAny } from './contract.ts';
import { changes } from './patches.ts';

/** A result that has passed the output schema of a contract. */
export interface TypedResult<Value> extends TaskResult {
  /** The payload, as the schema has parsed it. */
  readonly value: Value;
}

/** The result of a request with a contract. It has a `value` if the output schema validates. */
export type ContractResult<Out> = UnlessAny<
  Out,
  [Out] extends [StandardSchema<unknown, infer Value>] ? TypedResult<Value> : TaskResult
>;

/** The result of a task that may have failed. Check its `outcome` to get the type of its `value`. */
export type ContractOutcome<Out> =
  | (TaskResult & ContractResult<Out> & { readonly outcome: 'succeeded' })
  | (TaskResult & { readonly outcome: Exclude<TaskOutcome, 'succeeded'>; readonly value?: undefined });

/**
 * Gives a result its `value`. Stays synchronous unless the schema is asynchronous.
 *
 * @throws HubError `invalid` with the field `output`.
 */
export function withValue(
  result: TaskResult,
  contract: Contract | undefined,
): TaskResult | Promise<TaskResult> {
  const schema = contract?.output;
  if (!isStandardSchema(schema)) return result;
  const read = CONVERTED_HEADER in result.headers ? validateConverted : validate;
  return andThen(result.uploaded ? buffer(result.open()) : result.payload, (payload: Uint8Array) =>
    andThen(read(new Body(payload, result.contentType), schema), (validation: Validation) => {
      if (!validation.issues) return Object.assign(result, { value: validation.value });
      const problems = describeIssues(validation.issues);
      const message = `the result of task ${result.taskId} does not match the contract of ${result.mailbox}: ${problems}`;
      throw new HubError('invalid', message, { field: 'output' });
    }),
  );
}

/** Like {@link withValue}, but leaves the result of a task that has not succeeded as it is. */
export function withValueIfSucceeded(
  result: TaskResult,
  contract: Contract | undefined,
): TaskResult | Promise<TaskResult> {
  return result.outcome === 'succeeded' ? withValue(result, contract) : result;
}

/** Whether {@link withValue} has thrown the error. */
export function isInvalidResult(error: unknown): boolean {
  return error instanceof HubError && error.code === 'invalid' && error.field === 'output';
}

/** Validates a payload's JSON. Python and Go send null as an empty payload. */
export function validateJson(
  { '~standard': standard }: StandardSchema,
  json: unknown,
): Validation | Promise<Validation> {
  if (json !== undefined) return standard.validate(json);
  return andThen(standard.validate(json), (empty: Validation) =>
    empty.issues
      ? andThen(standard.validate(null), (asNull: Validation) =>
          !asNull.issues && asNull.value === null ? asNull : empty,
        )
      : empty,
  );
}

/** If the schema would change the result or refuses it, the result only has to match the schema's parsed form. */
async function validateConverted(body: Body, schema: StandardSchema): Promise<Validation> {
  const parsedForm = parsedFormOf(schema);
  if (parsedForm === undefined) return validate(body, schema);
  const value = body.json();
  try {
    const validation = await validate(body, schema);
    if (!validation.issues && !changes(value, validation.value)) return validation;
  } catch {
    // A transform may throw for a value that it has converted already.
  }
  const message = schemaMismatch(parsedForm, value, 'result');
  return message === undefined ? { value } : { issues: [{ message }] };
}

const PARSED_FORMS = new WeakMap<StandardSchema, AnswerSchema | undefined>();

/** Undefined for a schema that no worker accepts, so that its conversion is another one than the worker's. */
function parsedFormOf(schema: StandardSchema): AnswerSchema | undefined {
  if (!PARSED_FORMS.has(schema))
    try {
      PARSED_FORMS.set(schema, new AnswerSchema(jsonSchemaText(schema, 'output')));
    } catch {
      PARSED_FORMS.set(schema, undefined);
    }
  return PARSED_FORMS.get(schema);
}

/** A worker without schemas sends a string as text, and may send JSON as text too. The media type decides which is tried first. */
function validate(body: Body, schema: StandardSchema): Validation | Promise<Validation> {
  const standard = schema['~standard'];
  const { contentType, payload } = body;
  const mayBeText = !/[/+]json\b/i.test(contentType) && isUtf8(payload);
  const asText = (): Validation | Promise<Validation> => standard.validate(body.text());
  let json: unknown;
  try {
    json = body.json();
  } catch (error) {
    return mayBeText ? asText() : { issues: [{ message: `it is not JSON: ${messageOf(error)}` }] };
  }
  const asJson = (): Validation | Promise<Validation> => validateJson(schema, json);
  if (!mayBeText) return asJson();
  if (/^text\//i.test(contentType))
    return andThen(asText(), (text: Validation) => (text.issues ? asJson() : text));
  return andThen(asJson(), (parsed: Validation) =>
    parsed.issues && payload.length > 0
      ? andThen(asText(), (text: Validation) => (text.issues ? parsed : text))
      : parsed,
  );
}
