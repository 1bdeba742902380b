/** Validates a result with the output schema of the caller's contract. */
import { isUtf8 } from 'node:buffer';
import { buffer } from 'node:stream/consumers';
import { HubError, messageOf } from '../../std/errors.ts';
import { andThen } from '../async/guarded.ts';
import type { TaskOutcome, TaskResult } from '../tasks/messages.ts';
import { Body } from '../tasks/messages.ts';
import { describeIssues } from '../values/schema-issues.ts';
import type { StandardSchema, Validation } from '../values/schema.ts';
import { isStandardSchema } from '../values/schema.ts';
import type { Contract, UnlessAny } from './contract.ts';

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
  return andThen(result.uploaded ? buffer(result.open()) : result.payload, (payload: Uint8Array) =>
    andThen(validate(new Body(payload, result.contentType), schema), (validation: Validation) => {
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

/** A worker without schemas sends a string as text, and may send JSON as text too. The media type decides which is tried first. */
function validate(body: Body, { '~standard': standard }: StandardSchema): Validation | Promise<Validation> {
  const { contentType, payload } = body;
  const mayBeText = !/[/+]json\b/i.test(contentType) && isUtf8(payload);
  const asText = (): Validation | Promise<Validation> => standard.validate(body.text());
  let json: unknown;
  try {
    json = body.json();
  } catch (error) {
    return mayBeText ? asText() : { issues: [{ message: `it is not JSON: ${messageOf(error)}` }] };
  }
  const asJson = (): Validation | Promise<Validation> => standard.validate(json);
  if (!mayBeText) return asJson();
  if (/^text\//i.test(contentType))
    return andThen(asText(), (text: Validation) => (text.issues ? asJson() : text));
  return andThen(asJson(), (parsed: Validation) =>
    parsed.issues && payload.length > 0
      ? andThen(asText(), (text: Validation) => (text.issues ? parsed : text))
      : parsed,
  );
}
