import { AsyncLocalStorage } from 'node:async_hooks';
import { HubError } from '../../std/errors.ts';
import { shared } from '../brand.ts';
import { TaskSuspended, unrecordedErrors } from '../failures.ts';
import type { SizedContent } from '../workers/lease-writer.ts';
import type { Method } from './call-name.ts';
import type { RunDependencies, RunHost, Thrown } from './host.ts';
import type { Journal } from './journal.ts';
import { LooseEnds } from './loose-ends.ts';
import type { Call } from './order/call.ts';
import type { EscapedOutage, OutageDelay } from './outages.ts';
import { Recorder } from './recorder.ts';
import { planOf } from './replay-plan.ts';
import { Scope } from './scope.ts';
import { StepGate } from './step-gate.ts';
import { SpinGuard } from './waits/spin-guard.ts';
import { ignoreIfUnhandled } from './waits/unhandled.ts';
import type { ReplayWarning } from './warnings.ts';
import { AWAIT_CALLER, describeCall, WARNINGS } from './warnings.ts';

/** Where code runs. Callbacks of other tasks may inherit it, so it names its run. */
interface Place {
  readonly run: Run;
  readonly scope: Scope;
  readonly aside?: Aside;
}

/**
 * A running `onProgress` or `onQuestion` of a request. A replay may not call these callbacks, so the calls inside them
 * get no position. Otherwise the replay would wait for calls that never come.
 */
interface Aside {
  /** Identifies the callback's cause in the ids of its calls. */
  readonly occasion: readonly string[];
  readonly onCall?: (call: Call) => void;
}

/** How an adapter marks a chunk of a model's response. The adapter knows which of these chunks readers have. */
export interface ResponseLabel {
  readonly step: string;
  readonly repeated: boolean;
}

const current = shared('place', () => new AsyncLocalStorage<Place>());

/** One run of a handler that makes calls: what both replay versions have in common. */
export abstract class Run {
  readonly host: RunHost;
  readonly journal: Journal;
  readonly deps: RunDependencies;
  readonly recorder: Recorder;
  readonly gate: StepGate;
  readonly looseEnds: LooseEnds = new LooseEnds(this);
  /** Set if the run restarts because of an outage. */
  outageDelay: OutageDelay | undefined;
  /** Why the task is held, if it is. */
  heldReason: string | undefined;
  readonly root: Scope;
  /** Set by an adapter whose chunks reach it later than the code writes them. Resolves when they have been emitted. */
  flushOutput: (() => Promise<void>) | undefined;
  /** With {@link flushOutput}: the recorded error that the handler has got in this turn of the event loop. */
  recentError: unknown;
  /** Why nothing more can be written. */
  protected stopped: Thrown | undefined;
  protected fatal: Thrown | undefined;
  private guards: WeakMap<Scope, SpinGuard> | undefined;

  constructor(host: RunHost, journal: Journal, deps: RunDependencies) {
    this.host = host;
    this.journal = journal;
    this.deps = deps;
    this.recorder = new Recorder(host, journal, deps);
    this.gate = new StepGate(host, journal, this.recorder, deps.clock);
    this.root = new Scope('', undefined, host.span, host.abandonHandler);
  }

  /** The scope of the caller. */
  get scope(): Scope {
    return this.place?.scope ?? this.root;
  }

  /** Whether the caller is part of a step that has not ended. */
  get isInStep(): boolean {
    return this.scope.live !== this.root;
  }

  /** Whether the task continues in another run, whatever the handler returns or throws. */
  get isSuspended(): boolean {
    return this.heldReason !== undefined || this.host.isSuspended();
  }

  /** Whether {@link fail} was called. */
  get hasFatalError(): boolean {
    return this.fatal !== undefined;
  }

  /** Whether what the handler returns can still become the task's result. */
  get canSucceed(): boolean {
    return !this.isSuspended && !this.stopped && !this.fatal;
  }

  /** The error with which the handler unwinds, if any. */
  get suspensionError(): Error | undefined {
    return undefined;
  }

  /** The outage that has ended the handler, if any. */
  get outage(): EscapedOutage | undefined {
    return this.root.outage;
  }

  protected get place(): Place | undefined {
    const place = current.getStore();
    return place?.run === this ? place : undefined;
  }

  /** Runs the body of a step in its scope. */
  within<T>(scope: Scope, body: () => T): T {
    return current.run({ run: this, scope }, () => (scope.span ? scope.span.run(body) : body()));
  }

  /** Runs a callback of a request in the scope of the request. */
  aside<T>(scope: Scope, aside: Aside, callback: () => T): T {
    return current.run({ run: this, scope, aside }, callback);
  }

  /** See `TaskContext.emit`. */
  emit(chunk: SizedContent): Promise<void> {
    const scope = this.scope.live;
    if (scope.dropReason === undefined) scope.answersAgain();
    return this.write(chunk);
  }

  /** Emits a chunk in the caller's scope. */
  write(chunk: SizedContent, label?: ResponseLabel): Promise<void> {
    const scope = this.scope.live;
    if (scope.dropReason !== undefined) return Promise.resolve();
    const isMuted = label === undefined && this.isMuted(scope) && this.stopped === undefined;
    scope.addOutput(isMuted ? 0 : 1);
    if (isMuted) return Promise.resolve();
    if (scope !== this.root || label !== undefined)
      return this.recorder.emit({ ...chunk.content, step: scope.id, ...label });
    return this.recorder.matches(chunk.content) ? Promise.resolve() : this.host.writer().emit(chunk);
  }

  /** Throws if the outcome of a call could not be stored any longer. */
  checkCanWrite(): void {
    if (this.stopped !== undefined) throw this.stopped.error;
    this.checkNotFailed();
  }

  /** Throws if the outcome of a body that has ended may be partial, so that it must not be recorded. */
  checkNotCutOff(): void {
    if (this.stopped !== undefined) throw this.stopped.error;
  }

  /** Call when the task was aborted, or the broker has refused a write. */
  stop(error: unknown): void {
    this.stopped ??= { error: ignoreIfUnhandled(error) };
    this.looseEnds.close();
  }

  /** Makes the worker release the task as held, whatever the handler returns or throws. */
  hold(warning: ReplayWarning, reason = warning.message): void {
    this.heldReason = reason;
    this.recorder.warn(warning);
  }

  /** Makes the task fail with this error, even if the handler catches it. */
  fail(error: unknown): never {
    this.fatal ??= { error: ignoreIfUnhandled(error) };
    throw error;
  }

  /** @throws the error that {@link fail} was called with. */
  checkNotFailed(): void {
    if (this.fatal !== undefined) throw this.fatal.error;
  }

  /** Call when the code of a scope has ended. Waits for its inner steps, and discards those that have caused its error. */
  async close(scope: Scope, thrown: Thrown | undefined): Promise<void> {
    const { rejection } = scope.failures;
    if (this.canSucceed && !scope.isClosed) rejection?.diverge();
    const closing = this.closeCalls(scope, thrown);
    // The outcome of the body depends on the rejection, so that outcome must not be recorded.
    if (rejection && this.heldReason !== undefined && scope !== this.root) await this.gate.block(scope);
    if (closing !== undefined) await closing;
    scope.end();
    if (scope !== this.root) this.looseEnds.endStep(scope, thrown === undefined && this.canSucceed);
    if (thrown === undefined || !this.recorder.hasBegun || this.stopped || !this.hasFailed(scope)) return;
    const canPlan = scope === this.root && this.journal.isOrdered;
    const hasRecordsIn = (id: string): boolean => this.journal.hasRecordsIn(id);
    const { calls, outage } = scope.failures.decide(thrown.error, canPlan, hasRecordsIn);
    scope.needsConfirmation =
      scope !== this.root &&
      scope.failures.decide(thrown.error, true, hasRecordsIn).calls.some((call) => call.needsConfirmation);
    scope.outage = outage;
    const plan = canPlan && planOf(calls, this.journal);
    if (plan) this.recorder.add({ case: 'replayPlan', value: plan });
    for (const { call, runsAgain, warns } of calls) {
      if (warns) this.recorder.warn(WARNINGS.discarded(describeCall(call)));
      if (runsAgain === 'retry') this.recorder.discard(call);
    }
    for (const call of scope.failures.rejectedBy(thrown.error))
      this.recorder.discard(call, this.journal.rejections.get(call.id));
  }

  /** Like {@link close}, for the handler. */
  end(thrown: Thrown | undefined): Promise<void> {
    return this.close(this.root, thrown);
  }

  /** Whether readers have the scope's output from an earlier run. */
  protected abstract isMuted(scope: Scope): boolean;

  /** Closes the scope. Returns a promise if it must wait for calls. */
  protected abstract closeCalls(scope: Scope, thrown: Thrown | undefined): Promise<void> | undefined;

  /** Whether the error of a scope counts. A suspension overrides the handler's error, so that the attempt goes on. */
  protected hasFailed(scope: Scope): boolean {
    return scope.outer === undefined ? !this.isSuspended : !scope.outer.hasEnded;
  }

  /** Why the scope can make no further call, if it can't. */
  protected refusalOf(method: Method, scope: Scope): Thrown | undefined {
    const failure = this.stopped ?? this.fatal;
    if (failure !== undefined || !scope.isClosed) return failure;
    if (scope === this.root && this.isSuspended) return { error: ignoreIfUnhandled(new TaskSuspended()) };
    const error = lateCallError(method, this.host.task, scope.name);
    unrecordedErrors.add(error);
    return { error: scope.dropReason ? ignoreIfUnhandled(error) : error };
  }

  /** Counts a refused call. If the scope spins, the run continues without its code, and the call must never settle. */
  protected spins(method: Method, scope: Scope, error: unknown): boolean {
    if (!this.guardOf(scope).refused(method)) return false;
    this.deps.clock.soon(() => scope.interrupt(error));
    return true;
  }

  protected guardOf(scope: Scope): SpinGuard {
    this.guards ??= new WeakMap();
    if (!this.guards.has(scope)) this.guards.set(scope, new SpinGuard());
    return this.guards.get(scope)!;
  }
}

/** The error of a call after the end of the handler, or of the step with this name. */
export function lateCallError(
  method: string,
  { id, mailbox }: { readonly id: string; readonly mailbox: string },
  step = '',
): HubError {
  const what = step === '' ? 'the handler' : `the step ${JSON.stringify(step)}`;
  return new HubError(
    'precondition',
    `${method}() was called after ${what} had ended (task ${JSON.stringify(id)} in ${JSON.stringify(mailbox)}); ${AWAIT_CALLER}`,
  );
}

/** Delays a rejection by one callback. The order of calls in stored journals depends on the number of callbacks. */
export function rethrow(error: unknown): never {
  throw error;
}

/** A new promise that never settles, so that the code that awaits it can be collected. */
export function never(): Promise<never> {
  return new Promise(() => {});
}
