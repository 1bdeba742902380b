import { HubError, isError, retryable } from '../../std/errors.ts';
import type { ErrorCode } from '../../std/errors.ts';
import { brand, shared } from '../base/brand.ts';
import type { TaskOutcome, TaskResult } from './messages.ts';

/**
 * Thrown by a handler if a retry can't succeed. The task is dead-lettered at once. End users get the message, so pass other
 * errors as `cause`, which only agents get.
 */
export class PermanentError extends Error {
  override readonly name = 'PermanentError';
}

/** Options of {@link RetryLater}. */
export interface RetryLaterOptions extends ErrorOptions {
  /** No other task of the mailbox starts during the delay either. The worker requeues those that it has not started. */
  readonly holdMailbox?: boolean | undefined;
}

/**
 * Thrown by a handler to requeue its task for `ms` milliseconds, for example because a model is rate-limited. This uses
 * no attempt, so it is never immediate: 0 and NaN, which a missing `retry-after` header becomes, mean one second.
 */
export class RetryLater extends Error {
  override readonly name = 'RetryLater';
  readonly ms: number;
  readonly holdMailbox: boolean;

  constructor(ms: number, options?: RetryLaterOptions);
  constructor(ms: number, message?: string, options?: RetryLaterOptions);
  constructor(ms: number, second?: string | RetryLaterOptions, third?: RetryLaterOptions) {
    // JavaScript programs also pass a caught error as the message.
    const isOptions = typeof second === 'object' && !isError(second) && third === undefined;
    const [message, options] = isOptions ? [undefined, second] : [second as string | undefined, third];
    const pause = ms > 0 ? ms : 1_000;
    super(message ?? `try again in ${pause} ms`, options);
    this.ms = pause;
    this.holdMailbox = options?.holdMailbox === true;
  }
}

/** Unwinds a handler that has suspended its task. */
export class TaskSuspended extends Error {
  override readonly name = 'TaskSuspended';

  constructor(message = 'the task is suspended and continues later; let this exception end the handler') {
    super(message);
  }
}

/** What the journal keeps of the error of a step. */
export interface StepFailure {
  /** The name of the error's class. */
  readonly type: string;
  readonly message: string;
  /** Whether the error prevents retries. */
  readonly permanent: boolean;
}

/**
 * Thrown by `context.step` if the body has thrown, with the message and the fields of that error. `cause` is a plain
 * `Error` with these too. Only without `retry`, and only in the run in which the body has thrown, is it the original. So decide
 * by `type` and `fields`.
 */
export class StepError extends Error implements StepFailure {
  override readonly name = 'StepError';
  /** The name of the step. */
  readonly step: string;
  readonly type: string;
  readonly permanent: boolean;
  /** The properties of the original that are JSON data, such as `code`. This error has them too, if their names are free. */
  readonly fields: Readonly<Record<string, unknown>>;
  /** Whether the step has used up its `retry`. Unless the error is caught, the task fails permanently. */
  readonly final: boolean;
  /** Set if a model was unavailable to an adapter: the delay that its provider has asked for, or 0. */
  readonly outageMs?: number | undefined;
  /** The message of the body's `PermanentError`, which end users get if this error is not caught; otherwise empty. */
  readonly publicError: string;

  constructor(
    step: string,
    failure: StepFailure & Partial<Pick<StepError, 'fields' | 'final' | 'outageMs' | 'publicError'>>,
    options?: ErrorOptions,
  ) {
    super(failure.message, options);
    this.step = step;
    this.type = failure.type;
    this.permanent = failure.permanent;
    this.fields = failure.fields ?? {};
    this.final = failure.final ?? false;
    this.outageMs = failure.outageMs;
    this.publicError = failure.publicError ?? '';
    addFields(this, this.fields);
  }
}

/** The originals that the handler does not get as `cause`. They still describe the failure of the task. */
export const hiddenCauses = shared('hiddenCauses', () => new WeakMap<Error, unknown>());

/** The errors of an adapter that are classified and described as another one, such as the `StepError` behind them. */
export const standsFor = shared('standsFor', () => new WeakMap<Error, unknown>());

/** Gives an error the fields whose names it does not have. */
export function addFields(error: Error, fields: Readonly<Record<string, unknown>>): Error {
  for (const [name, value] of Object.entries(fields)) if (!(name in error)) Reflect.set(error, name, value);
  return error;
}

/** Thrown by `context.ask` and `context.receive` after their timeout. Unless it is caught, the task fails permanently. */
export class AnswerTimeout extends Error {
  override readonly name = 'AnswerTimeout';
}

/** The refusals of steps and waits. They are no outcome of a step around them, so the journal does not record them. */
export const unrecordedErrors = shared('unrecordedErrors', () => new WeakSet<Error>());

const CODES: Record<TaskOutcome, ErrorCode> = {
  unknown: 'internal',
  succeeded: 'internal',
  delivered: 'internal',
  failed: 'aborted',
  cancelled: 'cancelled',
  expired: 'deadline',
};

/**
 * Thrown by `request` if the task did not succeed. `code` is `aborted` if it failed, `cancelled`, or `deadline` if it
 * expired.
 */
export class TaskFailedError extends HubError {
  /** The result. `result.error` has the class, the message and the causes of the handler's error. */
  readonly result: TaskResult;

  constructor(result: TaskResult) {
    const why = result.error === '' ? '' : `: ${result.error}`;
    super(
      CODES[result.outcome],
      `task ${result.taskId} for ${result.mailbox} has ${verb(result.outcome)}${why}`,
    );
    this.result = result;
  }
}

const BRANDED = {
  HubError,
  PermanentError,
  RetryLater,
  TaskSuspended,
  StepError,
  AnswerTimeout,
  TaskFailedError,
};
for (const [name, type] of Object.entries(BRANDED)) brand(type, name);

/** Whether a tree has refused a sub-task for a limit or its budget, and would refuse it in every later attempt. */
export function isFinalTreeRefusal(error: unknown): error is HubError {
  return error instanceof HubError && error.code === 'exhausted' && error.field === 'task.parent';
}

/** Whether a budget has refused the call, or a call inside the failed step or sub-task. */
export function lacksBudget(error: unknown): boolean {
  if (error instanceof HubError && error.limit) return error.limit === 'task.budget';
  return (error instanceof HubError || error instanceof StepError) && namesBudget(error.message);
}

/** The fallback for stored errors: a result or a dead letter has the limit of a refusal only in its text. */
export function namesBudget(text: string): boolean {
  return text.includes('(task.budget)');
}

/** The failures of sub-tasks that an earlier attempt has created. Every later attempt would get them again. */
export const storedFailures = shared('storedFailures', () => new WeakSet<TaskFailedError>());

/** Whether the caller has ended the request, with its signal or by closing the connection. */
export function isCancelledByCaller(error: unknown): boolean {
  return error instanceof HubError && error.code === 'cancelled' && !(error instanceof TaskFailedError);
}

/** Whether a refusal is temporary. `exhausted` is temporary only if the broker names a delay. */
export function isTemporary(refusal: HubError): boolean {
  return retryable(refusal) && (refusal.code !== 'exhausted' || refusal.retryAfterMs !== undefined);
}

function verb(outcome: TaskOutcome): string {
  return outcome === 'cancelled' ? 'been cancelled' : outcome;
}

/** Whether another call may succeed. gRPC reports a stream that a proxy has reset as `cancelled` or `internal`. */
export function isTransient(error: HubError): boolean {
  return isTemporary(error) || error.code === 'cancelled' || error.code === 'internal';
}
