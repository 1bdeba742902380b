/** `context.step`. */
import { HubError } from '../../std/errors.ts';
import { checkHandler, checkOptionNames, clampMs, count, optionNames } from '../checks.ts';
import type { StepFailure } from '../failures.ts';
import { StepError, TaskSuspended, unrecordedErrors } from '../failures.ts';
import type { Schema } from '../values/schema.ts';
import { checkSchema } from '../values/schema.ts';
import type { Emitter } from '../workers/generator-handler.ts';
import { runHandler } from '../workers/generator-handler.ts';
import { errorsIn, failureOf, isCancellation } from '../workers/handler-error.ts';
import type { StepBody, StepOptions } from './context.ts';
import type { RecordedStep } from './journal.ts';
import { reserveCost } from './lease-calls.ts';
import type { Run, Thrown } from './run.ts';
import type { StepName } from './scope.ts';
import { Scope } from './scope.ts';
import { idempotencyKeyOf } from './step-ids.ts';
import type { Execution } from './step-records.ts';
import { failedStep, stepFailureOf, succeededStep } from './step-records.ts';
import { decodeResult, encodeResult, requiredName, shortName } from './values.ts';

/** Deeper ids would exceed the broker's limit. */
const MAX_DEPTH = 16;
const OPTION_NAMES = optionNames<StepOptions>({ key: true, cost: true, result: true });

/** A validated call. */
interface StepCall {
  readonly step: StepName;
  /** The scope of the caller. */
  readonly outer: Scope;
  readonly body: (idempotencyKey: string) => unknown;
  /** 0 if there is none. */
  readonly estimate: number;
  readonly schema: Schema | undefined;
}

/** See `TaskContext.step`. `emitter` gets the items of a body that returns a stream. */
export function step(
  run: Run,
  emitter: Emitter,
  name: string,
  body: StepBody,
  options: StepOptions,
): Promise<unknown> {
  return run.call('step', async (outer) => {
    requiredName(name, 'name');
    checkHandler(body, 'body');
    checkOptionNames(options, OPTION_NAMES);
    checkSchema(options.result, 'result');
    const key = shortName(options.key ?? '', 'key');
    if (outer.depth === MAX_DEPTH)
      throw new HubError('invalid', `steps can be nested at most ${MAX_DEPTH} levels deep`);
    const call: StepCall = {
      estimate: count(options.cost, 'cost'),
      step: { id: outer.ids.step(name, key), name, key },
      outer,
      body: (idempotencyKey) => runHandler(() => body({ idempotencyKey }), undefined, emitter),
      schema: options.result,
    };
    const recorded = run.journal.steps.get(call.step.id);
    if (run.endsMuting(call.step.id, recorded !== undefined)) await run.unmute();
    if (recorded !== undefined) return replay(run, call, recorded);
    run.checkCanBegin(outer);
    if (call.estimate > 0 && run.host.mayLimitCost()) {
      await reserveCost(call.step.id, call.estimate, run.host, run.deps);
      run.checkCanWrite();
    }
    return execute(run, call);
  });
}

async function replay(run: Run, call: StepCall, recorded: RecordedStep): Promise<unknown> {
  // All at once, because the next run could not complete a part of them.
  for (const { value, contentType, step } of recorded.missingChunks) {
    if (value.case === undefined) continue;
    call.outer.addChunk();
    void run.host.writer.emitInStep({ ...value, contentType, step, repeated: true });
  }
  if (recorded.error === undefined)
    return decodeResult(call.step.name, recorded, call.schema).catch((error: unknown) => run.fail(error));
  // As in the first run, the calls that were made together with this one precede its error.
  await Promise.resolve();
  throw errorFor(call, recorded.error, call.step.id !== run.journal.lastId);
}

/** Runs the body and records its outcome, within the span of the step. */
async function execute(run: Run, call: StepCall): Promise<unknown> {
  const span = call.outer.span?.step(call.step);
  const scope = new Scope(call.step.id, call.outer, span);
  try {
    const { execution, value, thrown } = await runBody(run, call, scope);
    if (thrown === undefined) return await recordResult(run, call, execution, value);
    if (!isRecorded(thrown.error)) throw thrown.error;
    const failure = stepFailureOf(thrown.error);
    await run.host.writer.record(failedStep(execution, failure));
    throw errorFor(call, failure, false, { cause: thrown.error });
  } catch (error) {
    span?.failed(error instanceof StepError ? error.cause : error);
    throw error;
  } finally {
    span?.end(scope.cost);
  }
}

async function runBody(
  run: Run,
  { step, body, estimate }: StepCall,
  scope: Scope,
): Promise<{ readonly execution: Execution; readonly value: unknown; readonly thrown: Thrown | undefined }> {
  const { clock } = run.deps;
  const start = clock.elapsed();
  let value: unknown;
  let thrown: Thrown | undefined;
  try {
    value = await run.within(scope, () => body(idempotencyKeyOf(run.host.origin, step.id)));
  } catch (error) {
    thrown = { error };
  }
  await run.close(scope, thrown);
  if (estimate > 0 && scope.cost === undefined) {
    scope.addCost(estimate);
    run.host.reportCost(estimate);
  }
  // The outcome of an aborted body may be partial.
  run.host.writer.checkNotStopped();
  const { chunkCount, cost } = scope;
  const execution = { ...step, chunkCount, cost, durationMs: clampMs(clock.elapsed() - start) };
  return { execution, value, thrown };
}

async function recordResult(
  run: Run,
  { step, schema }: StepCall,
  execution: Execution,
  value: unknown,
): Promise<unknown> {
  const { publisher, writes } = run.deps.session;
  let bytes: Uint8Array;
  let decoded: unknown;
  try {
    bytes = encodeResult(step.name, value, publisher.taskBytes);
    decoded = await decodeResult(step.name, { parts: [bytes], resultBytes: bytes.length }, schema);
  } catch (error) {
    // Otherwise each later run would repeat the body.
    return run.fail(error);
  }
  await run.host.writer.record(succeededStep(execution, bytes, writes.partBytes));
  return decoded;
}

/** Whether the error is an outcome of the step, as opposed to a signal or a refusal by the SDK. */
function isRecorded(error: unknown): boolean {
  if (isCancellation(error) || failureOf(error).kind === 'later') return false;
  return !errorsIn(error).some((one) => one instanceof TaskSuspended || unrecordedErrors.has(one as Error));
}

function errorFor(
  { step, outer }: StepCall,
  failure: StepFailure,
  wasHandled: boolean,
  options?: ErrorOptions,
): StepError {
  const error = new StepError(step.name, failure, options);
  outer.stepFailed(step, error, wasHandled);
  return error;
}
