/** Runs the calls of an agent as steps, with their values and errors as the AI SDK would get them. */
import { HubError, isError, messageOf } from '../../std/errors.ts';
import { MAX_ERROR_BYTES } from '../../wire/native/streams/step-events.ts';
import { shared } from '../base/brand.ts';
import { hiddenCauses, standsFor, StepError, unrecordedErrors } from '../tasks/failures.ts';
import type { Job } from '../job/job.ts';
import type { RunningStep } from '../steps/context.ts';
import { OWN_OUTPUT } from '../steps/context.ts';
import { decodeFields, isRecorded } from '../steps/errors.ts';
import type { Thrown } from '../steps/host.ts';
import type { RecordedStep } from '../steps/journal.ts';
import { ROLE } from '../steps/outages.ts';
import type { Scope } from '../steps/scope.ts';
import { typeOf } from '../tasks/handler-error.ts';
import { mayBeRefusal } from './hook-errors.ts';
import type { DurableOptions } from './options.ts';
import type { Rejection } from './rejections.ts';
import { markStored, unstoredRejections } from './rejections.ts';
import type { StoredError } from './stored-errors.ts';
import { fromStoredError, isInexact, toStoredError } from './stored-errors.ts';
import { resultNotesOf, splitNotes, withNotes } from './stored-values.ts';

/** What one call of `durable` was given. */
export interface Agent {
  readonly job: Job;
  /** The setting `id`, or ''. */
  readonly id: string;
  readonly options: DurableOptions;
}

/** A call of a model, a tool or a function that decides. */
export interface AgentCall<Notes> {
  readonly name: string;
  readonly key: string;
  readonly callsModel?: boolean;
  /** Whether an error of the body comes from a hook, so that it is final unless it is transient. */
  readonly isOfHook?: (error: unknown) => boolean;
  /** Whether the adapter emits the output of the step again in each run. */
  readonly hasOwnOutput?: boolean;
  readonly signal?: AbortSignal | undefined;
  /** Returns JSON. Its signal is aborted with the caller's, with the task, and at the timeout of the step. */
  readonly body: (step: RunningStep, signal: AbortSignal) => Promise<unknown>;
  /** What the record keeps beside the value or the error. */
  readonly notes?: (thrown?: Thrown) => Notes;
}

/** The recorded outcome of an {@link AgentCall}. */
export interface Outcome<Notes> {
  readonly value?: unknown;
  /** `error` is what the body has thrown, or an equal value. */
  readonly failure?: { readonly error: unknown; readonly recorded: StepError };
  readonly notes: Partial<Notes>;
  /** Whether the body has run in this run of the handler. */
  readonly isLive: boolean;
}

/** The tokens of a call are unknown before it. With any estimate, the call is subject to the budget and the throttles. */
const MODEL_OPTIONS = { cost: 1, [ROLE]: 'model' } as const;
const OTHER_OPTIONS = { [ROLE]: 'framework' } as const;
const DETAILS = '$agenthub';
/** The room in the fields of an error, without their names. */
const MAX_DETAILS_BYTES = MAX_ERROR_BYTES - 100;

const optionsByScope = shared('optionsByScope', () => new WeakMap<Scope, DurableOptions>());

/** The options that an agent takes from the agent around it, so that both count cost in the same unit. */
export function inheritedOptions(scope: Scope | undefined): DurableOptions {
  if (scope === undefined) return {};
  const { cost, stallTimeoutMs, requiresFinishReason, errors, stream } =
    optionsByScope.get(scope) ?? inheritedOptions(scope.outer);
  return { cost, stallTimeoutMs, requiresFinishReason, errors, stream };
}

/** Uses the worker's defaults for `retry` and `timeoutMs`. Rejects only with errors that are not recorded. */
export async function runStep<Notes extends object>(
  agent: Agent,
  call: AgentCall<Notes>,
): Promise<Outcome<Notes>> {
  const { job } = agent;
  const { name, key, signal } = call;
  const { scope } = job;
  let rejections: Rejection[] | undefined;
  let isLive = false;
  let isFinal = false;
  let original: Thrown | undefined;

  async function runTry(step: RunningStep): Promise<unknown> {
    isLive = true;
    optionsByScope.set(job.scope, agent.options);
    let value: unknown;
    try {
      value = await call.body(step, signal ? AbortSignal.any([signal, step.signal]) : step.signal);
    } catch (error) {
      const isRefusal = isError(error) && 'isRetryable' in error && error.isRetryable === false;
      job.scope.isLastTry = isRefusal || signal?.aborted === true;
      if (step.signal.aborted || !isRecorded(error)) throw error;
      // A model may throw the same object again.
      if (call.callsModel) standsFor.delete(error as Error);
      original = { error };
      const carrier = carrierOf(agent, error, call.notes?.(original) ?? {});
      isFinal = call.isOfHook?.(error) === true && mayBeRefusal(job, error);
      if (isFinal) makeFinal(name, carrier);
      throw carrier;
    }
    rejections = unstoredRejections(scope);
    return withNotes(value, { ...call.notes?.(), rejections });
  }

  const options = {
    key,
    [OWN_OUTPUT]: call.hasOwnOutput,
    ...(call.callsModel ? MODEL_OPTIONS : OTHER_OPTIONS),
  };
  try {
    const result = await job.step(name, runTry, options);
    markStored(scope, rejections);
    return { ...splitNotes(result), isLive };
  } catch (recorded) {
    if (!(recorded instanceof StepError)) throw recorded;
    if (isFinal) hiddenCauses.delete(recorded);
    const { thrown, notes = {}, lacksState } = detailsOf(recorded.fields);
    if (lacksState)
      refuse(
        job,
        `the error of ${name} and its changes of state are too large to be stored together; return the error as a value`,
      );
    // The first run must take the same path as a later one.
    const isExact = original?.error === signal?.reason || !isInexact(thrown, agent.options.errors ?? []);
    const kept = original && (isExact || recorded.permanent) ? original.error : undefined;
    const error =
      thrown === undefined ? recorded : (kept ?? restored(agent, recorded, thrown, original?.error));
    return { failure: { error, recorded }, notes, isLive };
  }
}

/** The error for the program. It has its own class, and is also the `StepError` that settles the task if it escapes. */
export function errorOf({ error, recorded }: NonNullable<Outcome<object>['failure']>): Error {
  if (!isError(error) || error === recorded || !Object.isExtensible(error)) return recorded;
  standsFor.set(error, recorded);
  const brands = Object.getOwnPropertySymbols(StepError.prototype);
  for (const name of [...brands, 'step', 'type', 'permanent', 'final', 'fields', 'outageMs']) {
    const value: unknown = Reflect.get(recorded, name);
    if (!(name in error)) Object.defineProperty(error, name, { value, writable: true, configurable: true });
  }
  return error;
}

/** The record that the caller's next step with this name and key will get, if there is one. */
export function recordOf(job: Job, name: string, key: string): RecordedStep | undefined {
  const { steps } = job.currentRun.journal;
  return steps.size === 0 ? undefined : steps.get(job.scope.ids.peekStep(name, key));
}

/** Reads the notes of a step before its call. */
export function notesOf(record: RecordedStep): object {
  return record.error ? (detailsOf(decodeFields(record.error)).notes ?? {}) : resultNotesOf(record.parts);
}

/** Fails the task, also if the program or the AI SDK catches the error. */
export function refuse(job: Job, reason: string | HubError): never {
  const error = typeof reason === 'string' ? new HubError('invalid', reason) : reason;
  unrecordedErrors.add(error);
  return job.currentRun.fail(error);
}

/** For a record that this run may not use. With `onChange: 'continue'`, the task gets a warning, and the run goes on. */
export function hold(job: Job, message: string): void {
  job.currentRun.changes.diverge(message);
}

/** The journal keeps the fields of this error. The SDK's own errors have a recorded form already. */
function carrierOf({ options: { errors = [] } }: Agent, error: unknown, notes: object): Error {
  const inner = standsFor.get(error as Error) ?? error;
  const isOwn = error instanceof HubError || (error instanceof StepError && error.name === 'StepError');
  const statusCode: unknown = isError(error) ? Reflect.get(error, 'statusCode') : undefined;
  const room = MAX_DETAILS_BYTES - Buffer.byteLength(JSON.stringify(JSON.stringify(notes)));
  const thrown = isOwn ? undefined : toStoredError(error, errors, room < 0 ? Infinity : room);
  const details = room < 0 ? { thrown, lacksState: Boolean(Reflect.get(notes, 'state')) } : { thrown, notes };
  // As text, because the journal omits deeply nested fields.
  const fields = { statusCode, [DETAILS]: JSON.stringify(details) };
  const name = inner instanceof StepError ? inner.type : typeOf(error);
  const carrier = Object.assign(new Error(messageOf(error), { cause: error }), { name }, fields);
  standsFor.set(carrier, inner);
  return carrier;
}

/** A step whose body throws a final error is neither tried again, nor discarded for the next attempt. */
function makeFinal(step: string, carrier: Error): void {
  const { name: type, message, cause } = carrier;
  if (isError(cause)) carrier.stack = cause.stack ?? '';
  standsFor.set(carrier, new StepError(step, { type, message, permanent: false, final: true }));
}

function detailsOf({ [DETAILS]: json }: StepError['fields']): {
  thrown?: StoredError;
  notes?: object;
  lacksState?: boolean;
} {
  return typeof json === 'string' ? (JSON.parse(json) as object) : {};
}

function restored(
  { options: { errors = [] } }: Agent,
  recorded: StepError,
  thrown: StoredError,
  original: unknown,
): unknown {
  const error = fromStoredError(thrown, errors);
  // The description may have only the beginning of the message.
  if (isError(error) && error.message !== '') Reflect.set(error, 'message', recorded.message);
  if (isError(error) && isError(original)) error.stack = original.stack ?? '';
  return error;
}
