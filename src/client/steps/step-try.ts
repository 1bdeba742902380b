/** Runs the body of a step once, and records its outcome. */
import type { Timer } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { withTimeout } from '../../std/timeout.ts';
import { StepState } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { clampMs } from '../base/checks.ts';
import type { StepError } from '../tasks/failures.ts';
import { TaskSuspended } from '../tasks/failures.ts';
import { Upload } from '../values/upload.ts';
import type { Schema } from '../values/schema.ts';
import { isStandardSchema } from '../values/schema.ts';
import type { CallName } from './call-name.ts';
import type { RunningStep } from './context.ts';
import type { RecordedError } from './errors.ts';
import { isRecorded, recordedErrorOf, stepErrorOf } from './errors.ts';
import type { Thrown } from './host.ts';
import { reserveCost } from './lease-calls.ts';
import type { Call } from './order/call.ts';
import { diagnoseTry, isWithinOutage } from './outages.ts';
import type { NewStep } from './recorder.ts';
import { lossOf } from './result-loss.ts';
import type { RetryPolicy } from './retry-policy.ts';
import { delayAfter } from './retry-policy.ts';
import type { Run } from './run.ts';
import { Scope } from './scope.ts';
import { isRefusal } from './service-errors.ts';
import { idempotencyKeyOf } from './step-ids.ts';
import { STOP_DELAY_MS } from './time-limits.ts';
import type { ResultLimit } from './values.ts';
import { decodeResult, encodeResult, readUpload } from './values.ts';
import { ignoreIfUnhandled } from './waits/unhandled.ts';
import { describeCall, WARNINGS } from './warnings.ts';

/** A validated call of `context.step`. */
export interface GivenStep extends CallName {
  /** The scope of the caller. */
  readonly outer: Scope;
  readonly body: (step: RunningStep) => unknown;
  /** 0 if there is none. */
  readonly estimate: number;
  readonly schema: Schema | undefined;
  readonly retry: RetryPolicy | undefined;
  /** Whether `retry` is an option of this call, and no default. */
  readonly hasOwnRetry: boolean;
  readonly timeoutMs: number;
  readonly hasOwnOutput: boolean;
}

/** How a try has ended. `hasOutput`: readers have chunks of it. */
export type TryOutcome =
  | { readonly kind: 'value'; readonly value: unknown }
  | { readonly kind: 'failure'; readonly error: StepError; readonly hasOutput: boolean }
  | {
      readonly kind: 'retry';
      /** Whether the step waits for the end of an outage. */
      readonly isPostponed: boolean;
      readonly hasOutput: boolean;
    };

/** The signal is created on demand, because it is expensive, and most bodies don't use it. */
class TryInfo implements RunningStep {
  readonly idempotencyKey: string;
  readonly #attempt: number;
  readonly #isLastAttempt: boolean;
  readonly #run: Run;
  readonly #scope: Scope;
  #signal: AbortSignal | undefined;

  constructor(run: Run, scope: Scope, attempt: number, isLastAttempt: boolean) {
    this.idempotencyKey = idempotencyKeyOf(run.host.origin, scope.id);
    this.#attempt = attempt;
    this.#isLastAttempt = isLastAttempt;
    this.#run = run;
    this.#scope = scope;
  }

  get attempt(): number {
    this.#scope.knowsTry = true;
    return this.#attempt;
  }

  get isLastAttempt(): boolean {
    this.#scope.knowsTry = true;
    return this.#isLastAttempt;
  }

  get signal(): AbortSignal {
    return (this.#signal ??= AbortSignal.any([this.#run.host.signal(), this.#scope.signal]));
  }
}

/** One try of a step. */
export class StepTry {
  private readonly run: Run;
  private readonly step: GivenStep;
  private readonly attempt: number;
  private readonly call: Call;
  private timer: Timer | undefined;
  /** The bodies that the timeout has aborted. */
  private aborted: readonly Scope[] = [];
  private durationMs = 0;

  constructor(run: Run, step: GivenStep, attempt: number, call: Call) {
    this.run = run;
    this.step = step;
    this.attempt = attempt;
    this.call = call;
  }

  /** Rejects with an error that is not recorded. */
  async execute(): Promise<TryOutcome> {
    const { run, step } = this;
    if (run.flushOutput) await run.flushOutput();
    if (step.estimate > 0 && run.host.mayLimitCost() && run.gate.admits(step.outer))
      await reserveCost(step.id, step.estimate, { ...run.host, signal: run.host.signal() }, run.deps);
    run.checkCanWrite();
    if (step.outer.dropReason !== undefined) throw step.outer.dropReason;
    if (!run.gate.admits(step.outer)) return run.gate.block(step.outer);
    const ended = Promise.withResolvers<unknown>();
    const scope = new Scope(step.id, step.outer, step.outer.span?.step(step), ended.reject);
    scope.name = step.name;
    scope.role = step.role;
    if (step.key !== '' && step.role === undefined && !this.call.isAside) scope.unmarked = step;
    run.changes.begin(scope);
    run.gate.started(scope);
    try {
      const result = await this.runBody(scope, ended);
      return await ('error' in result
        ? this.recordError(scope, result.error)
        : this.recordResult(scope, result.value));
    } catch (error) {
      scope.span?.failed(error);
      if (step.key !== '' && run.hasFatalError) run.recorder.warn(WARNINGS.unstored(describeCall(step)));
      throw error;
    } finally {
      run.gate.ended(scope);
      scope.span?.end(scope.cost);
    }
  }

  private get isLast(): boolean {
    return this.attempt >= (this.step.retry?.maxAttempts ?? Infinity);
  }

  private async runBody(
    scope: Scope,
    ended: PromiseWithResolvers<unknown>,
  ): Promise<Thrown | { readonly value: unknown }> {
    const { run, step } = this;
    const { clock } = run.deps;
    const start = clock.elapsed();
    scope.muting = run.journal.muting.get(step.id);
    this.call.body = scope;
    if (step.timeoutMs < Infinity) this.limitTime(scope, step.timeoutMs);
    scope.running = this.callBody(scope);
    scope.running.then(ended.resolve, ended.reject);
    let value: unknown;
    let thrown: Thrown | undefined;
    try {
      value = await ended.promise;
    } catch (error) {
      thrown = { error };
    }
    if (run.flushOutput && !(thrown?.error instanceof TaskSuspended)) await run.flushOutput();
    await run.close(scope, thrown);
    this.timer?.cancel();
    this.durationMs = clampMs(clock.elapsed() - start);
    if (step.estimate > 0 && scope.cost === undefined && !(thrown?.error instanceof TaskSuspended)) {
      // After output, the status may be that of an error inside a stream.
      const cost = thrown && scope.chunkCount === 0 && isRefusal(thrown.error) ? 0 : step.estimate;
      scope.addCost(cost);
      run.host.reportCost(cost);
    }
    if (this.aborted.length > 0 && !this.isLast && !(await this.haveStopped())) scope.isFinal = true;
    run.checkNotCutOff();
    if (scope.hasMistake) run.checkNotFailed();
    if (scope.dropReason !== undefined && step.outer.hasEnded) throw scope.dropReason;
    return scope.postponementAt(thrown) ?? thrown ?? { value };
  }

  /** A body that still runs, or that has returned after all, has its effect beside that of the next try. */
  private async haveStopped(): Promise<boolean> {
    let left = this.aborted.length;
    const ends = this.aborted.map(({ running }) => running!.catch(() => left--));
    await withTimeout(this.run.deps.clock, STOP_DELAY_MS, Promise.all(ends));
    return left === 0;
  }

  private async callBody(scope: Scope): Promise<unknown> {
    const { run, step, attempt } = this;
    const running = new TryInfo(run, scope, attempt, this.isLast);
    const value = await run.within(scope, () => step.body(running));
    const hidden = step.role === undefined ? scope.failureBehind(value) : undefined;
    if (hidden) throw hidden.error;
    return value instanceof Upload ? readUpload(value, this.limit.bytes) : value;
  }

  /** The time begins anew after a wait, as it does if the wait suspends the task. */
  private limitTime(scope: Scope, ms: number): void {
    const { clock } = this.run.deps;
    const { name, timeoutMs } = this.step;
    this.timer = clock.after(ms, () => {
      if (this.run.gate.blocksStepIn(scope)) return;
      const remainingMs =
        scope.isBlocked || scope.tree.some(({ gated }) => gated > 0)
          ? Math.max(1, timeoutMs)
          : scope.waitedAt + timeoutMs - clock.elapsed();
      if (remainingMs > 0) return this.limitTime(scope, remainingMs);
      const error = new Error(`the step ${JSON.stringify(name)} has not ended within ${timeoutMs} ms`);
      if (scope.scheduler?.isFrozen !== true) scope.withdrawWaits();
      // The call of a model has no effect.
      this.aborted = scope.tree.filter(({ role }) => role !== 'model');
      scope.drop(ignoreIfUnhandled(Object.assign(error, { name: 'StepTimeout' })));
      this.run.changes.moved();
    });
  }

  private get limit(): ResultLimit {
    const { publisher, transfers } = this.run.deps.session;
    return transfers.payloadBytes > publisher.taskBytes
      ? { bytes: transfers.payloadBytes, name: 'limits.payloadBytes' }
      : { bytes: publisher.taskBytes, name: 'limits.taskBytes' };
  }

  private async recordResult(scope: Scope, returned: unknown): Promise<TryOutcome> {
    const { name, schema } = this.step;
    let result: Uint8Array;
    let value: unknown;
    try {
      result = encodeResult(name, returned, this.limit);
      value = await decodeResult(name, { parts: [result], resultBytes: result.length }, schema);
      // A schema selects and converts properties on purpose.
      const loss = this.step.role === undefined && !isStandardSchema(schema) && lossOf(returned, value);
      if (loss)
        throw new HubError('invalid', `in ${describeCall(this.step)}, result${loss}`, { field: 'result' });
    } catch (error) {
      // Otherwise each later run would repeat the body.
      return this.run.fail(error);
    }
    if (this.step.role === undefined)
      this.run.deps.observer?.stepReturned(this.run.host.taskId, this.step, returned, value);
    await this.record(scope, { state: StepState.SUCCEEDED, result });
    return { kind: 'value', value };
  }

  private recordError(scope: Scope, cause: unknown): Promise<TryOutcome> {
    if (!isRecorded(cause)) throw cause;
    scope.span?.failed(cause);
    const { retry, role, hasOwnRetry } = this.step;
    const { kind, retryAfterMs } = diagnoseTry(cause, scope.outage, this.step, this.run.deps.clock.now());
    const found = { ...recordedErrorOf(cause) };
    found.permanent ||= kind === 'hopeless';
    found.final ||= scope.isFinal;
    if (scope.outage?.isFinal)
      return this.recordFailure(scope, cause, { ...found, final: true, outageMs: retryAfterMs });
    const canRecover = !found.final && !found.permanent;
    if (kind === 'outage' && canRecover) {
      const outage = { ...found, outageMs: retryAfterMs };
      if (role === undefined && retry?.outageMs) {
        if (this.canPostpone(retry)) return this.recordPostponement(scope, cause, outage, retry);
      } else if (role !== undefined || !hasOwnRetry || this.isLast)
        return this.recordFailure(scope, cause, outage);
    }
    return this.recordOrdinary(scope, cause, found);
  }

  private recordOrdinary(scope: Scope, cause: unknown, error: RecordedError): Promise<TryOutcome> {
    const { retry } = this.step;
    const { skipsRetryDelays, random } = this.run.deps;
    if (retry === undefined) return this.recordFailure(scope, cause, error);
    if (error.final || error.permanent || this.isLast || scope.isLastTry)
      return this.recordFailure(scope, cause, { ...error, final: true });
    return this.recordRetry(
      scope,
      cause,
      error,
      skipsRetryDelays ? 0 : delayAfter(this.attempt, retry, random.float()),
    );
  }

  private canPostpone(retry: RetryPolicy): boolean {
    const { deps, journal } = this.run;
    return !deps.skipsRetryDelays && isWithinOutage(retry, journal.triesOf(this.step.id));
  }

  private recordPostponement(
    scope: Scope,
    cause: unknown,
    error: RecordedError,
    retry: RetryPolicy,
  ): Promise<TryOutcome> {
    const { run, step } = this;
    const { deps, journal } = run;
    const backoffMs = delayAfter(journal.triesOf(step.id).postponed + 1, retry, deps.random.float());
    const afterMs = Math.max(backoffMs, error.outageMs!);
    if (afterMs >= (run.outageDelay?.afterMs ?? 0))
      run.outageDelay = {
        afterMs,
        error: `the step ${JSON.stringify(step.name)} has failed: ${error.type}: ${error.message}`,
      };
    return this.recordRetry(scope, cause, error, afterMs);
  }

  private async recordRetry(
    scope: Scope,
    cause: unknown,
    error: RecordedError,
    afterMs: number,
  ): Promise<TryOutcome> {
    const message =
      error.outageMs === undefined ? 'a step failed, and is tried again' : 'a step has met an outage';
    this.log('warn', { err: cause, afterMs }, message);
    if (!scope.knowsTry && this.run.journal.calls.of(scope.id)?.size)
      this.run.recorder.mark([scope.id, 'kept']);
    await this.record(scope, { state: StepState.FAILED, error, retryAfterMs: afterMs });
    return {
      kind: 'retry',
      hasOutput: scope.hasOutput,
      isPostponed: error.outageMs !== undefined,
    };
  }

  private async recordFailure(scope: Scope, cause: unknown, found: RecordedError): Promise<TryOutcome> {
    const { name } = this.step;
    this.log('info', { err: cause }, 'a step failed, and its caller gets the error');
    const error = { ...found, needsConfirmation: scope.needsConfirmation };
    await this.record(scope, { state: StepState.FAILED, error });
    return { kind: 'failure', error: stepErrorOf(name, error, { cause }), hasOutput: scope.hasOutput };
  }

  private log(level: 'info' | 'warn', details: object, message: string): void {
    const { limitedLog, taskId, mailbox, delivery } = this.run.host;
    const fields = { task: taskId, mailbox, attempt: delivery.attempt, step: this.step.name };
    limitedLog.log(level, { ...details, ...fields, try: this.attempt }, message);
  }

  private record({ chunkCount, cost }: Scope, outcome: NewStep): Promise<void> | undefined {
    const { id, name, key } = this.step;
    const { call, durationMs } = this;
    const [concurrent, sleepsBefore] = [call.isConcurrent, call.sleepsBefore];
    const fields = { id, name, key, chunkCount, cost, durationMs, concurrent, sleepsBefore, ...outcome };
    return this.run.recorder.step(fields, this.step.role !== 'model' || outcome.error === undefined);
  }
}
