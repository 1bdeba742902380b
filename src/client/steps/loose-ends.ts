import { HubError } from '../../std/errors.ts';
import { kindOf } from './call-name.ts';
import type { Method } from './call-name.ts';
import type { RunDependencies, RunHost } from './host.ts';
import type { Call } from './order/call.ts';
import type { Scope } from './scope.ts';
import { isIgnored, reportIfUnhandled } from './waits/unhandled.ts';
import { watchPromise } from './waits/watched-promise.ts';
import { describeCall, MISTAKES } from './warnings.ts';

/** A call of any function of a handler's context. */
export interface ContextCall {
  readonly method: Method | 'emit' | 'save' | 'suspend' | 'progress' | 'extend' | 'reportCost';
  /** See `CallName.name`. */
  readonly name: string;
  /** A call that the program has cancelled needs no `await`. */
  readonly signal?: AbortSignal | undefined;
}

/** What {@link LooseEnds} needs of its run. */
interface WatchedRun {
  readonly host: Pick<RunHost, 'mailbox' | 'taskId'>;
  readonly deps: Pick<RunDependencies, 'clock' | 'logger'>;
  readonly lastCall: Call | undefined;
  /** The scope of the caller. */
  readonly scope: Scope;
  readonly isSuspended: boolean;
  mistake(message: string, isRecorded: boolean, ended?: Scope, cause?: unknown): boolean;
}

const WRITES = new Set(['emit', 'save', 'suspend', 'progress', 'extend', 'reportCost']);

interface Tracked extends ContextCall {
  readonly scope: Scope;
  /** Whether the code of its scope had ended before the call. */
  readonly isLate: boolean;
  /** Whether an earlier delivery has made the call. */
  readonly isRecorded: boolean;
  /** Counts the calls of the run. */
  readonly number: number;
}

interface Failure {
  readonly call: Tracked;
  readonly error: unknown;
  /** Whether the end of its scope has cancelled the call. */
  readonly isCutOff?: boolean;
}

/**
 * Finds the calls of one run whose outcomes nothing has used. They fail the task when their function returns, and are
 * only logged once the task is settled.
 */
export class LooseEnds {
  private readonly run: WatchedRun;
  /** The calls whose promises nothing has used, with their failures. */
  private readonly unused = new Map<Tracked, Failure | undefined>();
  /** The failures that have ended an async function which nothing awaits. */
  private readonly unhandled = new Set<Failure>();
  private readonly pending = new Set<Tracked>();
  private readonly returnedSteps = new WeakSet<Scope>();
  /** By scope: the number of the run's last call when the code of that scope last got an outcome. */
  private readonly lastOutcome = new WeakMap<Scope, number>();
  /** Likewise, for errors. */
  private readonly lastError = new WeakMap<Scope, number>();
  private callCount = 0;
  private readonly logged = new Set<string>();
  /** The number of steps and sub-tasks that have not succeeded, and of waits that have failed. */
  private doubtful = 0;
  private isClosed = false;

  constructor(run: WatchedRun) {
    this.run = run;
  }

  /** Whether an error may still be on its way. Node reports an unhandled one before the next turn of the event loop. */
  get needsTurn(): boolean {
    return this.doubtful > 0;
  }

  /** Whether the handler has used the promise of a request that has no outcome yet. */
  get awaitsRequest(): boolean {
    return this.pending.values().some((call) => call.method === 'request' && !this.unused.has(call));
  }

  /** Call with each promise that the handler gets. */
  watch<T>(given: ContextCall, promise: Promise<T>): Promise<T> {
    const { lastCall } = this.run;
    const call = this.track(given, lastCall?.promise === promise && lastCall.isKnown);
    const count = isWait(call) ? 0 : 1;
    this.doubtful += count;
    if (!call.isLate) this.pending.add(call);
    // The `then` of a wait would count as an `await`, which lets the task be suspended.
    void Promise.prototype.then.call(
      promise,
      () => {
        this.doubtful -= count;
        this.settled(call);
        if (!needsAwait(call)) this.unused.delete(call);
      },
      (error: unknown) => {
        this.doubtful += 1 - count;
        this.settled(call);
        const isCancelled = error instanceof HubError && error.code === 'cancelled';
        this.failed({ call, error, isCutOff: isCancelled && call.scope.isClosed && !call.isLate });
      },
    );
    this.unused.set(call, undefined);
    watchPromise(promise, () => {
      if (this.unused.get(call)) this.gotError(call);
      this.unused.delete(call);
    });
    return promise;
  }

  /** Call with an error that a function of the context throws. Its caller may be a listener, in which nothing catches it. */
  thrown(given: ContextCall, error: unknown): void {
    this.doubtful++;
    this.listenFor({ call: this.track(given, false), error });
  }

  /** Call when the code of a scope ends beside pending calls. The loser of a race may have started calls that it awaits later. */
  closing(scope: Scope): void {
    for (const call of this.pending)
      if (
        call.scope === scope &&
        !this.unused.has(call) &&
        !this.isSkipped({ ...call, number: call.number - 1 })
      )
        this.lastError.set(scope, call.number - 1);
  }

  /** Call when the body of a step has ended. If it was cut short, it had no chance to await its calls. */
  endStep(scope: Scope, hasReturned: boolean): void {
    if (hasReturned && this.pending.size > 0) this.returnedSteps.add(scope);
    for (const [call, failure] of this.unused) {
      if (call.scope !== scope) continue;
      if (hasReturned) this.reportUnused(call, failure, scope);
      else this.unused.delete(call);
    }
  }

  /** Call when the handler has thrown, so that it had no chance to await the calls that have not failed yet. */
  excusePending(): void {
    for (const [call, failure] of this.unused) if (failure === undefined) this.unused.delete(call);
  }

  /** Call when the handler has returned, and its calls have ended. */
  check(): void {
    for (const call of this.pending)
      if (call.method === 'step' && this.isForgottenStep(call))
        this.run.mistake(MISTAKES.cutOff(describeCall(call)), call.isRecorded);
    for (const [call, failure] of this.unused) this.reportUnused(call, failure);
    for (const failure of this.unhandled) this.report(failure);
    this.unhandled.clear();
  }

  /** From now on, failures are only logged. After a suspension, the next run may still handle those so far. */
  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    if (!this.run.isSuspended)
      for (const failure of [...this.unused.values(), ...this.unhandled])
        if (failure && !isExpected(failure)) this.log(failure);
    this.unused.clear();
    this.unhandled.clear();
  }

  private track({ method, name, signal }: ContextCall, isRecorded: boolean): Tracked {
    // A callback that has outlived its step may still write for the code around that step.
    const scope = WRITES.has(method) ? this.run.scope.live : this.run.scope;
    return { method, name, signal, scope, isLate: scope.isClosed, isRecorded, number: ++this.callCount };
  }

  private settled(call: Tracked): void {
    this.pending.delete(call);
    if (!call.scope.isClosed && !this.unused.has(call)) this.lastOutcome.set(call.scope, this.callCount);
  }

  /** A step whose promise is used may have lost a race, but only if another call has ended since its start. */
  private isForgottenStep(call: Tracked): boolean {
    if (call.scope.outer !== undefined && !this.returnedSteps.has(call.scope)) return false;
    if (this.unused.has(call)) return !this.isSkipped(call);
    return (this.lastOutcome.get(call.scope) ?? 0) < call.number;
  }

  private gotError({ scope }: Tracked): void {
    if (!scope.isClosed) this.lastError.set(scope, this.callCount);
  }

  /** Whether the error of another call, or the end of a race, may have made the code skip its `await`. */
  private isSkipped({ scope, number }: Tracked): boolean {
    return (this.lastError.get(scope) ?? 0) >= number;
  }

  private failed(failure: Failure): void {
    const { call } = failure;
    this.listenFor(failure);
    if (!this.unused.has(call)) return this.gotError(call);
    this.unused.set(call, failure);
    if (!this.isClosed) return;
    this.run.deps.clock.soon(() => {
      if (this.unused.delete(call) && !isExpected(failure) && !this.run.isSuspended) this.log(failure);
    });
  }

  private listenFor(failure: Failure): void {
    reportIfUnhandled(failure.error, {
      onRejection: () => {
        const { call, isCutOff } = failure;
        if (call.signal?.aborted || (isCutOff && this.isSkipped(call))) return () => {};
        // One error may end several functions, of which the program awaits only some.
        const own = { ...failure };
        if (this.isClosed) this.log(own);
        else this.unhandled.add(own);
        return () => this.unhandled.delete(own);
      },
      onException: () => (this.isClosed ? this.log(failure) : this.report(failure)),
    });
  }

  private reportUnused(call: Tracked, failure: Failure | undefined, ended?: Scope): void {
    const isAbandoned = needsAwait(call) && !call.isLate;
    if (!isAbandoned && failure === undefined) return;
    this.unused.delete(call);
    if (call.signal?.aborted || this.isSkipped(call)) return;
    if (!isAbandoned) return this.report(failure!, ended);
    const message = (call.method === 'request' ? MISTAKES.request : MISTAKES.wait)(describeCall(call));
    this.run.mistake(message, call.isRecorded, ended);
  }

  private report(failure: Failure, ended?: Scope): void {
    this.log(failure);
    this.run.mistake(messageOf(failure), failure.call.isRecorded, ended, failure.error);
  }

  private log(failure: Failure): void {
    const message = messageOf(failure);
    if (this.logged.has(message)) return;
    this.logged.add(message);
    const { taskId: task, mailbox } = this.run.host;
    this.run.deps.logger.warn({ err: failure.error, task, mailbox }, message);
  }
}

function isWait({ method }: ContextCall): boolean {
  return !WRITES.has(method) && kindOf(method as Method) === 'wait';
}

/** Other calls have their effect without an `await`. */
function needsAwait(call: ContextCall): boolean {
  return call.method === 'request' || isWait(call);
}

function isExpected({ call, error }: Failure): boolean {
  return isIgnored(error) || call.signal?.aborted === true;
}

function messageOf({ call, isCutOff }: Failure): string {
  if (isCutOff) return MISTAKES.cutOff(describeCall(call));
  return (call.isLate ? MISTAKES.late : MISTAKES.failure)(describeCall(call));
}
