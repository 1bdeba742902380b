/** Converts the error of a body to its record, and the record to the error that the handler gets. Pure. */
import { isError, messageOf } from '../../std/errors.ts';
import { MAX_ERROR_BYTES, MAX_NAME_BYTES } from '../../wire/native/streams/step-events.ts';
import type { StepFailure } from '../tasks/failures.ts';
import {
  addFields,
  hiddenCauses,
  standsFor,
  StepError,
  TaskSuspended,
  unrecordedErrors,
} from '../tasks/failures.ts';
import { parseJson, stringifyJson } from '../values/json.ts';
import { isPlainObject } from '../values/schema.ts';
import { errorsIn, failureOf, typeOf } from '../tasks/handler-error.ts';
import { truncated } from '../base/text.ts';

/** See `agenthub.v1.StepError`. */
export interface RecordedError extends StepFailure {
  readonly fields: string;
  readonly final: boolean;
  readonly publicError: string;
  readonly outageMs?: number | undefined;
}

const NO_FIELDS = new Set(['name', 'message', 'stack', 'cause']);
/** Some classes have getters for these. */
const USUAL_FIELDS = ['code', 'status'];
const MAX_FIELD_DEPTH = 8;

/** Whether the error is an outcome of its step, as opposed to a signal or a refusal by the SDK. */
export function isRecorded(error: unknown): boolean {
  if (failureOf(error).kind === 'later') return false;
  return !errorsIn(error).some((one) => one instanceof TaskSuspended || unrecordedErrors.has(one as Error));
}

/** What the journal keeps of an error. The error of an inner step keeps its type and its fields, and stays final. */
export function recordedErrorOf(error: unknown): RecordedError {
  const behind = standsFor.get(error as Error) ?? error;
  const inner = behind instanceof StepError ? behind : undefined;
  const type = inner?.type ?? truncated(typeOf(error), MAX_NAME_BYTES);
  const failure = failureOf(error);
  return {
    type,
    message: truncated(messageOf(error), MAX_ERROR_BYTES - Buffer.byteLength(type)),
    permanent: inner?.permanent ?? failure.kind === 'permanent',
    publicError: failure.kind === 'permanent' ? truncated(failure.publicError ?? '', MAX_ERROR_BYTES) : '',
    fields: fieldsOf(error instanceof StepError ? error.fields : error),
    final: errorsIn(error).some((one) => one instanceof StepError && one.final),
  };
}

/** @param original the error of the body, if the body has thrown in this run */
export function stepErrorOf(step: string, recorded: RecordedError, original?: ErrorOptions): StepError {
  const fields = decodeFields(recorded);
  if (original && !recorded.final) return new StepError(step, { ...recorded, fields }, original);
  // With the original, `cause instanceof …` would be true in the first run only.
  const cause = addFields(Object.assign(new Error(recorded.message), { name: recorded.type }), fields);
  if (isError(original?.cause)) cause.stack = original.cause.stack ?? '';
  const error = new StepError(step, { ...recorded, fields }, { cause });
  hiddenCauses.set(error, original?.cause);
  return error;
}

/** The fields of a recorded error. */
export function decodeFields({ fields }: RecordedError): Record<string, unknown> {
  return fields === '' ? {} : (parseJson(fields) as Record<string, unknown>);
}

/** If the fields exceed the limit, the largest ones are omitted. */
function fieldsOf(error: unknown): string {
  if (typeof error !== 'object' || error === null) return '';
  const names = new Set([...Object.keys(error), ...USUAL_FIELDS]).difference(NO_FIELDS);
  const members = [...names].flatMap((name) => memberOf(error, name) ?? []);
  let room = MAX_ERROR_BYTES - 1;
  const bySize = members.toSorted((a, b) => a.length - b.length);
  const fitting = new Set(bySize.filter((member) => (room -= Buffer.byteLength(member) + 1) >= 0));
  return fitting.size === 0 ? '' : `{${members.filter((member) => fitting.has(member)).join(',')}}`;
}

function memberOf(error: object, name: string): string | undefined {
  try {
    const value: unknown = Reflect.get(error, name);
    if (value === undefined || !isData(value, [])) return undefined;
    return `${JSON.stringify(name)}:${stringifyJson(value, name)}`;
  } catch {
    return undefined;
  }
}

/** Instances of classes are no data: the errors of HTTP clients refer to their requests, which have credentials. */
function isData(value: unknown, ancestors: readonly unknown[]): boolean {
  if (typeof value !== 'object' || value === null) return typeof value !== 'function';
  if (ancestors.length === MAX_FIELD_DEPTH || ancestors.includes(value)) return false;
  const path = [...ancestors, value];
  return (
    (Array.isArray(value) || isPlainObject(value)) && Object.values(value).every((part) => isData(part, path))
  );
}
