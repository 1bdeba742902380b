import { HubError } from '../../std/errors.ts';
import { kindOf } from './call-name.ts';
import type { Method } from './call-name.ts';
import type { RunDependencies, RunHost } from './host.ts';
import type { Recorder } from './recorder.ts';
import type { Scope } from './scope.ts';
import { isIgnored, reportIfUnhandled } from './waits/unhandled.ts';
import { watchPromise } from './waits/watched-promise.ts';
import { describeCall, LOOSE_ENDS } from './warnings.ts';
import type { ReplayWarning } from '../tasks/replay-warning.ts';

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
  readonly deps: Pick<RunDependencies, 'clock' | 'logger' | 'observer'>;
  readonly recorder: Pick<Recorder, 'warn'>;
  /** The scope of the caller. */
  readonly scope: Scope;
  readonly isSuspended: boolean;
}

const WRITES = new Set(['emit', 'save', 'suspend', 'progress', 'extend', 'reportCost']);

interface Tracked extends ContextCall {
  readonly scope: Scope;
  /** Whether the code of its scope had ended before the call. */
  readonly isLate: boolean;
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
 * Finds the calls of one run whose outcomes nothing has used. They become warnings when their function returns, and log
 * lines once the task can get no warning.
 */
export class LooseEnds {
  private readonly run: WatchedRun;
  /** The calls whose promises nothing has used, with their failures. */
  private readonly unused = new Map<Tracked, Failure | undefined>();
  /** The failures that have ended an async function which nothing awaits. */
  private readonly unhandled = new Set<Failure>();
  private readonly pendingRequests = new Set<Tracked>();
  private readonly pendingSteps = new Set<Tracked>();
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
    return this.pendingRequests.values().some((call) => !this.unused.has(call));
  }

  /** Call with each promise that the handler gets. */
  watch<T>(given: ContextCall, promise: Promise<T>): Promise<T> {
    const call = this.track(given);
    const count = isWait(call) ? 0 : 1;
    this.doubtful += count;
    if (call.method === 'request') this.pendingRequests.add(call);
    if (call.method === 'step' && !call.isLate) this.pendingSteps.add(call);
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
    this.listenFor({ call: this.track(given), error });
  }

  /** Call when the body of a step has ended. If it was cut short, it had no chance to await its calls. */
  endStep(scope: Scope, hasReturned: boolean): void {
    if (hasReturned && this.pendingSteps.size > 0) this.returnedSteps.add(scope);
    for (const [call, failure] of this.unused) {
      if (call.scope !== scope) continue;
      if (hasReturned) this.warnOfUnused(call, failure);
      else this.unused.delete(call);
    }
  }

  /** Call when the handler has thrown, so that it had no chance to await the calls that have not failed yet. */
  excusePending(): void {
    for (const [call, failure] of this.unused) if (failure === undefined) this.unused.delete(call);
  }

  /** Call when the handler has returned, and its calls have ended. */
  warn(): void {
    for (const call of this.pendingSteps)
      if (this.isForgottenStep(call)) this.run.recorder.warn(LOOSE_ENDS.cutOff(describeCall(call)));
    for (const [call, failure] of this.unused) this.warnOfUnused(call, failure);
    for (const failure of this.unhandled) this.warnOf(failure);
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

  private track({ method, name, signal }: ContextCall): Tracked {
    // A callback that has outlived its step may still write for the code around that step.
    const scope = WRITES.has(method) ? this.run.scope.live : this.run.scope;
    return { method, name, signal, scope, isLate: scope.isClosed, number: ++this.callCount };
  }

  private settled(call: Tracked): void {
    this.pendingRequests.delete(call);
    this.pendingSteps.delete(call);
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

  /** Whether the error of another call may have made the code skip its `await`. */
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
      onException: () => (this.isClosed ? this.log(failure) : this.warnOf(failure)),
    });
  }

  private warnOfUnused(call: Tracked, failure: Failure | undefined): void {
    const isAbandoned = needsAwait(call) && !call.isLate;
    if (!isAbandoned && failure === undefined) return;
    this.unused.delete(call);
    if (call.signal?.aborted || this.isSkipped(call)) return;
    if (!isAbandoned) return this.warnOf(failure!);
    const warning = (call.method === 'request' ? LOOSE_ENDS.request : LOOSE_ENDS.wait)(describeCall(call));
    this.run.recorder.warn(warning, false, failure?.error);
    if (call.method === 'ask') this.run.deps.observer?.questionIgnored(this.run.host.mailbox, warning);
  }

  private warnOf(failure: Failure): void {
    this.run.recorder.warn(warningOf(failure), false, failure.error);
  }

  private log(failure: Failure): void {
    const { kind, message } = warningOf(failure);
    if (this.logged.has(message)) return;
    this.logged.add(message);
    const { taskId: task, mailbox } = this.run.host;
    this.run.deps.logger.warn({ err: failure.error, task, mailbox, kind }, message);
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

function warningOf({ call, isCutOff }: Failure): ReplayWarning {
  if (isCutOff) return LOOSE_ENDS.cutOff(describeCall(call));
  return (call.isLate ? LOOSE_ENDS.late : LOOSE_ENDS.failure)(describeCall(call));
}
