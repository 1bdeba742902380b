import { isUtf8 } from 'node:buffer';
import { messageOf } from '../../std/errors.ts';
import { PermanentError } from '../tasks/failures.ts';
import { runHandler } from '../async/generator-handler.ts';
import { andThen } from '../async/guarded.ts';
import { recording } from '../contracts/generated.ts';
import { changes, patchOf } from '../contracts/patches.ts';
import { validateJson } from '../contracts/results.ts';
import type { Job } from '../job/job.ts';
import type { TaskContext } from '../job/task-context.ts';
import type { ReceivedTask } from '../tasks/messages.ts';
import { ACCEPT_STORED } from '../steps/warnings.ts';
import { parseJson } from '../values/json.ts';
import { JsonResult } from '../values/payload.ts';
import type { JsonSchema, Schema, StandardSchema, Validation } from '../values/schema.ts';
import { isStandardSchema, jsonSchemaText } from '../values/schema.ts';
import { describeIssues } from '../values/schema-issues.ts';
import { Upload } from '../values/upload.ts';
import type { Handler, WorkOptions } from './worker.ts';

/** A property of a handler: a function that tells whether a task is one of the SDK's own, to which no schema applies. */
export const SKIPS_SCHEMAS = Symbol.for('agenthub.skipsSchemas');

/** A hidden option of a worker with a contract, whose callers mean a string as it is, and never as JSON. */
export const TEXT_FIRST = Symbol('textFirst');

/** Wraps a handler in the validation of its input and output. Returns the handler itself if no schema validates. */
export function withValidation(handler: Handler, options: WorkOptions): Handler {
  const { input, output } = options;
  const parsing = isStandardSchema(input) ? withInput(handler, input, TEXT_FIRST in options) : handler;
  const checked = isStandardSchema(output) ? withOutput(parsing, output) : parsing;
  const isOwn = Reflect.get(handler, SKIPS_SCHEMAS) as ((task: ReceivedTask) => boolean) | undefined;
  return isOwn ? (task, context) => (isOwn(task) ? handler : checked)(task, context) : checked;
}

/** A {@link Handler} whose types follow from the types of the options `input` and `output`. */
export type TypedHandler<In extends Schema = JsonSchema, Out extends Schema = JsonSchema> = (
  task: [In] extends [StandardSchema<unknown, infer Value>] ? TypedTask<Value> : ReceivedTask,
  context: TaskContext,
) => [Out] extends [StandardSchema<infer Result, unknown>] ? Returned<Result> : unknown;

/** A task whose payload has passed the worker's input schema. */
export interface TypedTask<Value> extends ReceivedTask {
  /** The payload, as the schema has parsed it. */
  readonly value: Value;
}

type Returned<Result> =
  | Result
  | PromiseLike<Result>
  | Generator<unknown, Result>
  | AsyncGenerator<unknown, Result>;

function withInput(handler: Handler, input: StandardSchema, isTextFirst: boolean): Handler {
  const { type } = JSON.parse(jsonSchemaText(input, 'input')) as JsonSchema;
  const validate = (task: ReceivedTask, job: Job): Validation | Promise<Validation> => {
    const schema = recording(input, 'input', () => job.runForSubtasks());
    const text = isTextFirst && /^text\//i.test(task.contentType) ? textOf(task) : undefined;
    if (text === undefined) return validatePayload(task, schema, type);
    return andThen(schema['~standard'].validate(text), (asText: Validation) =>
      asText.issues ? validatePayload(task, schema, type) : asText,
    );
  };
  return (task, context) =>
    andThen(validate(task, context as Job), (validation: Validation) => {
      if (validation.issues) {
        const advice = (context as Job).hasEarlierRun
          ? `; the task has had an earlier run, so ${ACCEPT_STORED}`
          : '';
        throw new PermanentError(`invalid input: ${describeIssues(validation.issues)}${advice}`);
      }
      return runHandler(handler, Object.assign(task, { value: validation.value }), context);
    });
}

function withOutput(handler: Handler, schema: StandardSchema): Handler {
  return (task, context) =>
    andThen(runHandler(handler, task, context), (result) =>
      andThen(schema['~standard'].validate(inMemory(result)), (validation: Validation) => {
        // Not permanent, because a model may do better in the next attempt.
        if (validation.issues) throw new Error(`invalid output: ${describeIssues(validation.issues)}`);
        if (validation.value === undefined) return undefined;
        const sent = new JsonResult(validation.value);
        const isSame = !changes(result, validation.value) && !patchOf(validation.value, result, 'different');
        return isSame ? sent : withMark(sent, schema);
      }),
    );
}

/** A normalization, such as `trim()`, needs no mark, because the schema leaves its own result unchanged. */
function withMark(
  sent: JsonResult,
  { '~standard': standard }: StandardSchema,
): JsonResult | Promise<JsonResult> {
  const json = parseJson(sent.payload);
  const mark = (isConverted: boolean): JsonResult => Object.assign(sent, { isConverted });
  const compare = (again: Validation): JsonResult =>
    mark(again.issues !== undefined || changes(json, again.value));
  // A transform may throw for a value that it has converted already.
  try {
    const marked = andThen(standard.validate(json), compare);
    return marked instanceof Promise ? marked.catch(() => mark(true)) : marked;
  } catch {
    return mark(true);
  }
}

function inMemory(result: unknown): unknown {
  if (!(result instanceof Upload)) return result;
  result.source.close?.();
  throw new PermanentError(
    "invalid output: a schema can't validate upload(); describe it with a JSON Schema",
  );
}

/**
 * Validates the payload as JSON, and else as text, which is how a string is sent.
 *
 * @param type that of the JSON Schema. Unless it is `string`, the issues are those of the JSON.
 */
function validatePayload(
  task: ReceivedTask,
  schema: StandardSchema,
  type: unknown,
): Validation | Promise<Validation> {
  const standard = schema['~standard'];
  const orAsText = (asJson: Validation): Validation | Promise<Validation> => {
    const mayBeText = asJson.issues && (type === undefined || [type].flat().includes('string'));
    const text = mayBeText ? textOf(task) : undefined;
    if (text === undefined) return asJson;
    return andThen(standard.validate(text), (asText) =>
      asText.issues && type !== 'string' ? asJson : asText,
    );
  };
  let json: unknown;
  try {
    json = task.json();
  } catch (error) {
    return orAsText({ issues: [{ message: messageOf(error) }] });
  }
  // The quotes of a JSON string are no part of its text.
  return typeof json === 'string' ? standard.validate(json) : andThen(validateJson(schema, json), orAsText);
}

/** Undefined if the payload is missing, is declared as JSON, or is no text. */
function textOf(task: ReceivedTask): string | undefined {
  const { contentType, uploaded, size } = task;
  if (uploaded || /[/+]json\b/i.test(contentType) || (size === 0 && contentType === '')) return undefined;
  return isUtf8(task.payload) ? task.text() : undefined;
}
