import { AsyncLocalStorage } from 'node:async_hooks';
import { HubError } from '../../std/errors.ts';
import { unlessAborted } from '../../std/timeout.ts';
import type { Suspension } from '../../wire/native/frames/client-batch.ts';
import { ignorableIf } from '../async/guarded.ts';
import type { StreamDependencies } from '../events/event-reader.ts';
import { AnswerTimeout, StepError, TaskSuspended, unrecordedErrors } from '../failures.ts';
import type { Processing } from '../traces.ts';
import type { LeaseWriter, SizedContent } from '../workers/lease-writer.ts';
import type { Journal } from './journal.ts';
import type { HeldTask } from './lease-calls.ts';
import { Scope } from './scope.ts';
import { discardedStep } from './step-records.ts';
import type { TaskOrigin } from './step-ids.ts';

/** The step whose body runs. Callbacks of other tasks may inherit it, so it names its run. */
const current = new AsyncLocalStorage<{ readonly run: Run; readonly scope: Scope }>();

/** The job whose handler a {@link Run} follows. */
export interface RunHost extends HeldTask {
  readonly origin: TaskOrigin;
  readonly writer: LeaseWriter;
  readonly span: Processing | undefined;
  readonly reportCost: (cost: number) => void;
  /** Whether a budget or a throttle may apply, so that a step must reserve its estimate. */
  readonly mayLimitCost: () => boolean;
  readonly isSuspended: () => boolean;
  /** Sets how the task is settled, unless it is already suspended. */
  readonly suspend: (suspension: Suspension) => void;
  /** Refuses further calls of the handler. */
  readonly endHandler: () => void;
}

/** How a handler or a step's body has ended with an exception. */
export interface Thrown {
  readonly error: unknown;
}

/** One run of a handler that has steps or waits: its scopes, the muting of its output, and its suspension. */
export class Run {
  readonly host: RunHost;
  readonly journal: Journal;
  readonly deps: StreamDependencies;
  private readonly root: Scope;
  /** Whether output outside steps is dropped, because readers have it from an earlier run. */
  private isMuted: boolean;
  private unmuting: Promise<void> | undefined;
  private halting: Promise<void> | undefined;
  private fatal: Thrown | undefined;

  constructor(host: RunHost, journal: Journal, deps: StreamDependencies) {
    this.host = host;
    this.journal = journal;
    this.deps = deps;
    this.isMuted = journal.mutedIds !== undefined;
    this.root = new Scope('', undefined, host.span);
  }

  /** The scope of the caller. */
  get scope(): Scope {
    const store = current.getStore();
    return store?.run === this ? store.scope : this.root;
  }

  /** Whether the caller is part of a step that has not ended. */
  get isInStep(): boolean {
    return this.scope.live !== this.root;
  }

  /** Runs the body of a step in its scope. */
  within<T>(scope: Scope, body: () => T): T {
    return current.run({ run: this, scope }, () => (scope.span ? scope.span.run(body) : body()));
  }

  /** Runs a call of a step or a wait in the caller's scope. */
  call<T>(method: string, work: (scope: Scope) => Promise<T>): Promise<T> {
    // A handler with several pending calls awaits only the first one that ends it.
    const endsHandler = (error: unknown): boolean =>
      error instanceof TaskSuspended || this.host.writer.hasStopped || this.fatal !== undefined;
    return ignorableIf(this.runCall(method, work), endsHandler);
  }

  /** See `TaskContext.emit`. */
  emit(chunk: SizedContent): Promise<void> {
    const { writer } = this.host;
    const scope = this.scope.live;
    if (scope === this.root)
      return this.isMuted && !writer.hasStopped ? Promise.resolve() : writer.emit(chunk);
    scope.addChunk();
    return writer.emitInStep({ ...chunk.content, step: scope.id });
  }

  /** Whether readers lack the output that follows this step or wait, so that {@link unmute} must precede it. */
  endsMuting(id: string, isRecorded: boolean): boolean {
    return this.isMuted && !(isRecorded && this.journal.mutedIds?.has(id));
  }

  /** Ends the muting in the next tick. Concurrent branches first pass what they have passed in the earlier run. */
  unmute(): Promise<void> {
    return (this.unmuting ??= this.nextTick().then(() => void (this.isMuted = false)));
  }

  /** Call before a step or a wait that is not recorded. Throws if it must not begin. */
  checkCanBegin(scope: Scope): void {
    this.checkCanWrite();
    if (scope === this.root && this.host.isSuspended()) throw new TaskSuspended();
    this.deps.session.checkJournalLevel('steps');
  }

  /** Throws if the outcome of a step could not be stored any longer. */
  checkCanWrite(): void {
    this.host.writer.checkNotStopped();
    this.checkNotFailed();
  }

  /** Makes the task fail with this error, even if the handler catches it. */
  fail(error: unknown): never {
    this.fatal ??= { error };
    throw error;
  }

  /** @throws the error that {@link fail} was called with. */
  checkNotFailed(): void {
    if (this.fatal !== undefined) throw this.fatal.error;
  }

  /** Call when the body of a scope has ended. Waits for its inner steps, and discards those that have caused its error. */
  async close(scope: Scope, thrown: Thrown | undefined): Promise<void> {
    scope.isClosed = true;
    await this.whenIdle(scope);
    scope.hasEnded = true;
    // A suspension overrides the handler's error, so that the attempt goes on.
    if (thrown === undefined || (scope === this.root && this.host.isSuspended())) return;
    for (const step of scope.stepsBehind(thrown.error)) void this.host.writer.record(discardedStep(step));
  }

  /** Like {@link close}, for the handler. */
  end(thrown: Thrown | undefined): Promise<void> {
    return this.close(this.root, thrown);
  }

  private async runCall<T>(method: string, work: (scope: Scope) => Promise<T>): Promise<T> {
    const { scope } = this;
    try {
      this.checkCanWrite();
      if (scope.isClosed) throw this.lateCallError(method, scope);
      return await scope.track(() => work(scope));
    } catch (error) {
      if (error instanceof TaskSuspended && scope === this.root) await (this.halting ??= this.halt());
      if (Error.isError(error) && !(error instanceof StepError || error instanceof AnswerTimeout))
        unrecordedErrors.add(error);
      throw error;
    }
  }

  private lateCallError(method: string, scope: Scope): Error {
    if (scope === this.root && this.host.isSuspended()) return new TaskSuspended();
    const what = scope === this.root ? 'the handler' : 'the step around it';
    return new HubError('precondition', `${method}() was called after ${what} had ended`);
  }

  /** The handler must not unwind earlier, because it may close resources that its running steps use. */
  private async halt(): Promise<void> {
    do {
      await this.whenIdle(this.root);
      // The output that follows a finished step belongs before the wait, because the next run drops it.
      await this.nextTick();
    } while (!this.root.isIdle && !this.host.signal.aborted);
    this.host.endHandler();
  }

  /** After an abort, the results of running steps can't be stored. */
  private async whenIdle(scope: Scope): Promise<void> {
    if (!scope.isIdle) await unlessAborted(scope.whenIdle(), this.host.signal).catch(() => {});
  }

  private nextTick(): Promise<void> {
    return new Promise((resolve) => this.deps.clock.soon(resolve));
  }
}
