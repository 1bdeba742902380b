import { AsyncLocalStorage } from 'node:async_hooks';
import { HubError, isError } from '../../std/errors.ts';
import { unlessAborted } from '../../std/timeout.ts';
import type { Suspension } from '../../wire/native/frames/client-batch.ts';
import { shared } from '../base/brand.ts';
import { TaskSuspended, unrecordedErrors } from '../tasks/failures.ts';
import { failureOf } from '../tasks/handler-error.ts';
import type { SizedContent } from '../session/lease-writer.ts';
import type { CallName, Method } from './call-name.ts';
import { kindOf } from './call-name.ts';
import { ChangeGuard } from './change-guard.ts';
import { EarlierChildren } from './earlier-children.ts';
import type { RunDependencies, RunHost, Thrown } from './host.ts';
import { IdleParent } from './idle-parent.ts';
import type { Journal } from './journal.ts';
import { endsMuting } from './journal/muting.ts';
import { LooseEnds } from './loose-ends.ts';
import { Call } from './order/call.ts';
import type { Outcome } from './order/call.ts';
import { hasTimer } from './order/cancellation.ts';
import { Scheduler } from './order/scheduler.ts';
import type { EscapedOutage, OutageDelay } from './outages.ts';
import { Recorder } from './recorder.ts';
import { planOf } from './replay-plan.ts';
import { Scope } from './scope.ts';
import { StepGate } from './step-gate.ts';
import type { Idle } from './waits/idle.ts';
import { OpenWaits } from './waits/open-waits.ts';
import { ParentSuspension } from './waits/parent-suspension.ts';
import { SpinGuard } from './waits/spin-guard.ts';
import { Suspender } from './waits/suspender.ts';
import { ignoreIfUnhandled } from './waits/unhandled.ts';
import { Unwinding } from './waits/unwinding.ts';
import { traceWait } from './waits/wait-span.ts';
import { describeCall, MISTAKES } from './warnings.ts';
import { lateCallError } from '../tasks/late-call.ts';
import type { ReplayWarning } from '../tasks/replay-warning.ts';
import { never } from '../async/never.ts';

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

/** A pending call with its surroundings. */
export interface CallSite {
  readonly run: Run;
  readonly scope: Scope;
  readonly scheduler: Scheduler;
  readonly call: Call;
}

const current = shared('place', () => new AsyncLocalStorage<Place>());

/** One run of a handler that makes calls. Outcomes come in a recorded order, and waits are open while the handler runs. */
export class Run {
  readonly host: RunHost;
  readonly journal: Journal;
  readonly deps: RunDependencies;
  readonly recorder: Recorder;
  readonly gate: StepGate;
  readonly waits: OpenWaits;
  readonly suspender: Suspender;
  readonly changes: ChangeGuard = new ChangeGuard(this);
  readonly idleParent: IdleParent;
  /** Set if earlier runs may have started sub-tasks of which the journal has no record. */
  readonly earlierChildren: EarlierChildren | undefined;
  /** The latest call that was not refused. */
  lastCall: Call | undefined;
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
  /** True until the handler makes a new call, or gets an outcome after which no earlier run has continued. */
  isReplaying: boolean;
  private readonly parentSuspension = new ParentSuspension(this);
  /** Why nothing more can be written. */
  private stopped: Thrown | undefined;
  private fatal: Thrown | undefined;
  private guards: WeakMap<Scope, SpinGuard> | undefined;
  private unwinding: Unwinding | undefined;
  /** Set while a held run waits for its running bodies. */
  private holding: Promise<void> | undefined;

  constructor(host: RunHost, journal: Journal, deps: RunDependencies) {
    this.host = host;
    this.journal = journal;
    this.deps = deps;
    this.recorder = new Recorder(host, journal, deps);
    this.gate = new StepGate(host, journal, this.recorder, deps.clock);
    this.root = new Scope('', undefined, host.span, host.abandonHandler);
    this.idleParent = new IdleParent(this);
    this.changes.begin(this.root);
    if (host.mayHaveRun && !journal.calls.hasWork && !host.resumesByItself)
      this.earlierChildren = new EarlierChildren(this, this.changes);
    this.isReplaying = journal.progressNumber > 0 && !host.resumesByItself;
    this.root.muting = journal.muting.get('');
    if (host.resumesByItself) journal.handOversOf('').makeOptional();
    this.waits = new OpenWaits(host, journal, this.recorder, deps);
    this.suspender = new Suspender({
      clock: deps.clock,
      root: this.root,
      journal,
      waits: this.waits,
      parent: this.parentSuspension,
      isStopping: () => host.grace.hasBegun,
      keepsWorker: (idle) => deps.observer?.keepsWorker(host.taskId, idle.waits) ?? false,
      unwind: (idle) => this.unwind(idle),
      onError: (error) => this.setFatal(error),
    });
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
    const isEnding = this.unwinding !== undefined || this.suspender.isRestarting;
    return isEnding || this.heldReason !== undefined || this.host.isSuspended();
  }

  /** Whether {@link fail} was called. */
  get hasFatalError(): boolean {
    return this.fatal !== undefined;
  }

  /** Whether what the handler returns can still become the task's result. */
  get canSucceed(): boolean {
    return !this.isSuspended && !this.stopped && !this.fatal;
  }

  /** Like {@link canSucceed}, but also true while a restart waits for the running steps. */
  get isLive(): boolean {
    return !(this.unwinding ?? this.heldReason ?? this.stopped ?? this.fatal) && !this.host.isSuspended();
  }

  /** The error with which the handler unwinds, if any. */
  get suspensionError(): Error | undefined {
    return this.unwinding?.error;
  }

  /** Set if the handler has ended because it only waited. */
  get suspension(): Suspension | undefined {
    return this.unwinding?.suspension;
  }

  /** Whether the caller unwinds. Code that is still working may emit, because the next run drops that output. */
  get refusesOutput(): boolean {
    const scope = this.scope.live;
    return this.unwinding?.mayBeWorking(scope) === false && scope.dropReason === undefined;
  }

  /** The outage that has ended the handler, if any. */
  get outage(): EscapedOutage | undefined {
    return this.root.outage;
  }

  private get place(): Place | undefined {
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

  /**
   * Makes a call in the caller's scope.
   *
   * @param validate checks the arguments, and derives the id
   * @param work finds the outcome. If it rejects, the handler gets that error as an unrecorded one.
   */
  call<Given extends CallName>(
    method: Method,
    validate: (scope: Scope) => Given,
    work: (site: CallSite, given: Given) => Promise<Outcome>,
  ): Promise<unknown> {
    const { scope } = this;
    const refusal = this.refusalOf(method, scope);
    if (refusal !== undefined) return this.refuse(method, scope, refusal.error);
    const sleepsBefore = scope.ids.sleepCount;
    // Replay version 1 counts the calls of callbacks together with all others.
    if (!this.journal.beganInVersion1) scope.ids.occasion = this.place?.aside?.occasion;
    let given: Given;
    try {
      given = validate(scope);
    } catch (error) {
      const invalid = unrecorded(method, error) as Error;
      return Promise.reject(invalid);
    }
    const call = (this.lastCall = new Call(given));
    call.sleepsBefore = sleepsBefore;
    if (this.fatal !== undefined) return this.refuse(method, scope, this.fatal.error);
    const scheduler = this.add(scope, call);
    if (this.heldReason !== undefined || this.fatal !== undefined) return call.promise;
    const site = { run: this, scope, scheduler, call };
    const working =
      call.isUnexpected && call.kind !== 'subtask'
        ? this.changes.start(scope, call, () => work(site, given))
        : work(site, given);
    // An outcome may end the muting of the chunks before it.
    (this.flushOutput && method !== 'step' ? working.finally(this.flushOutput) : working).then(
      (outcome) => scheduler.settle(call, outcome),
      (error: unknown) => {
        // The timeout that has dropped the scope is an ordinary error of its step.
        if (error !== scope.dropReason) unrecorded(method, error);
        scheduler.settle(call, { kind: 'unrecorded', error });
      },
    );
    return call.promise;
  }

  /** Records a call that has no event of its own yet, so that later runs must repeat it. */
  mark({ id }: Scope, call: CallName): void {
    if (!this.journal.calls.of(id)?.get(call.id)?.name) this.recorder.mark(call);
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
    // Output shows that the handler still works, but a periodic chunk must not keep a question from its readers.
    if (!this.waits.hasAsked) this.suspender.changed();
    const isMuted = label === undefined && scope.muting !== undefined && this.stopped === undefined;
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
    if (this.unwinding !== undefined) throw this.unwinding.error;
  }

  /** Call when the task was aborted, or the broker has refused a write. */
  stop(error: unknown): void {
    this.stopped ??= { error: ignoreIfUnhandled(error) };
    this.looseEnds.close();
    this.unwinding?.abort();
    this.stopCalls(error);
  }

  /**
   * Makes the worker release the task as held, whatever the handler returns or throws. The run gets no further call or
   * outcome. Running bodies finish first, so that they don't run again.
   */
  hold(warning: ReplayWarning, reason = warning.message): void {
    if (this.heldReason !== undefined || this.stopped !== undefined) return;
    this.heldReason = reason;
    this.recorder.warn(warning);
    this.suspender.stop();
    this.changes.moved();
    for (const { scheduler } of this.root.tree) scheduler?.freeze();
    this.holding = this.gate.close().then(() => {
      this.holding = undefined;
      if (this.unwinding === undefined && !this.root.hasEnded) this.unwind(undefined);
    });
  }

  /** Makes the task fail with this error, even if the handler catches it. */
  fail(error: unknown): never {
    this.setFatal(error);
    throw error;
  }

  /**
   * Fails the task for a mistake of its handler, and returns whether the run goes on nevertheless. If an earlier SDK may have
   * recorded the call, `onChange` applies instead, so that corrected code can continue the task.
   *
   * @param ended the scope whose end has shown the mistake. Each trial run of a held task would repeat the effects of a body.
   */
  mistake(message: string, isRecorded: boolean, ended?: Scope, cause?: unknown): boolean {
    if (isRecorded && !(ended?.depth && this.changes.holds)) return this.changes.diverge(message);
    if (ended) ended.hasMistake = true;
    this.setFatal(new HubError('invalid', message, cause === undefined ? {} : { cause }));
    return false;
  }

  /** @throws the error that {@link fail} was called with. */
  checkNotFailed(): void {
    if (this.fatal !== undefined) throw this.fatal.error;
  }

  /** Call when the code of a scope has ended. Waits for its inner steps, and discards those that have caused its error. */
  async close(scope: Scope, ended: Thrown | undefined): Promise<void> {
    const ending = this.changes.end(scope, ended);
    if (ending !== undefined) await ending;
    const thrown = scope.postponementAt(ended) ?? ended;
    const closing = this.closeCalls(scope, thrown);
    // The outcome of the body depends on its rejection of a result, so that outcome must not be recorded.
    if (ending && scope.failures.rejection && this.heldReason !== undefined && scope !== this.root)
      await this.gate.block(scope);
    if (closing !== undefined) await closing;
    scope.end();
    if (scope !== this.root) this.looseEnds.endStep(scope, thrown === undefined && this.canSucceed);
    // Code that has returned has handled its errors, also if it is postponed.
    if (!ended || !thrown || !this.recorder.hasBegun || this.stopped || !this.hasFailed(scope)) return;
    // A postponement makes no dead letter. Its plan would apply if the next run crashes before it writes.
    const canPlan = scope === this.root && failureOf(thrown.error).kind !== 'later';
    const hasRecordsIn = (id: string): boolean => this.journal.hasRecordsIn(id);
    const { calls, outage, isFinal } = scope.failures.decide(thrown.error, canPlan, hasRecordsIn);
    scope.needsConfirmation =
      scope !== this.root &&
      scope.failures.decide(thrown.error, true, hasRecordsIn).calls.some((call) => call.needsConfirmation);
    scope.outage = outage;
    scope.isFinal ||= isFinal;
    const plan = canPlan && planOf(calls, this.journal);
    if (plan) this.recorder.add({ case: 'replayPlan', value: plan });
    for (const { call, runsAgain, isIntended } of calls) {
      if (runsAgain !== 'retry') continue;
      // An earlier run has got further after it has cancelled the call, so its later calls stay due.
      if (isIntended && this.changes.isBehind(scope)) this.recorder.mark([call.id, 'kept']);
      this.recorder.discard(call);
    }
    for (const call of scope.failures.rejectedBy(thrown.error))
      this.recorder.discard(call, this.journal.rejections.get(call.id));
  }

  /** Like {@link close}, for the handler. */
  async end(thrown: Thrown | undefined): Promise<void> {
    this.idleParent.stop();
    await this.close(this.root, thrown);
    this.suspender.stop();
  }

  /** Closes the scope. Returns a promise if it must wait for calls. */
  private closeCalls(scope: Scope, thrown: Thrown | undefined): Promise<void> | undefined {
    this.unwinding?.ended(scope, thrown);
    if (scope.scheduler?.pending.size) this.looseEnds.closing(scope);
    scope.isClosed = true;
    scope.scheduler?.close();
    // A body that has ended beside a held call must not be recorded as if that call had run.
    if (this.holding && scope.scheduler?.pending.size) return this.holding;
    return scope.scheduler?.pending.size && !this.unwinding ? this.finishCalls(scope) : undefined;
  }

  /** Whether the error of a scope counts. A suspension overrides the handler's error, so that the attempt goes on. */
  private hasFailed(scope: Scope): boolean {
    if (this.unwinding !== undefined) return false;
    return scope.outer === undefined ? !this.isSuspended : !scope.outer.hasEnded;
  }

  /** Why the scope can make no further call, if it can't. */
  private refusalOf(method: Method, scope: Scope): Thrown | undefined {
    if (this.unwinding !== undefined && this.stopped === undefined) {
      this.unwinding.called(scope);
      return { error: this.unwinding.error };
    }
    const failure = this.stopped ?? this.fatal ?? scope.refuseIfPostponed();
    if (failure !== undefined) return failure;
    const isSuspended = scope.isClosed
      ? this.isSuspended
      : this.host.isSuspended() && kindOf(method) !== 'subtask';
    if (scope === this.root && isSuspended) return { error: ignoreIfUnhandled(new TaskSuspended()) };
    if (!scope.isClosed) return undefined;
    const error = lateCallError(method, this.host.task, scope.name);
    unrecordedErrors.add(error);
    return { error: scope.dropReason ? ignoreIfUnhandled(error) : error };
  }

  /** If the scope spins, the run continues without its code, and the call never settles. */
  private refuse(method: Method, scope: Scope, error: unknown): Promise<never> {
    if (!this.guardOf(scope).refused(method)) return Promise.reject(error as Error).catch(rethrow);
    this.deps.clock.soon(() => scope.interrupt(error));
    return never();
  }

  private guardOf(scope: Scope): SpinGuard {
    this.guards ??= new WeakMap();
    if (!this.guards.has(scope)) this.guards.set(scope, new SpinGuard());
    return this.guards.get(scope)!;
  }

  private add(scope: Scope, call: Call): Scheduler {
    const scheduler = (scope.scheduler ??= this.schedulerOf(scope));
    if (this.heldReason !== undefined) scheduler.freeze();
    const aside = this.place?.aside;
    if (call.kind === 'subtask') this.recorder.beginIfNeeded();
    else this.recorder.begin();
    const [step, wait] =
      call.kind === 'wait' ? [undefined, this.journal.waits.get(call.id)] : [this.journal.steps.get(call.id)];
    const record = step ?? wait?.opened;
    if (record === undefined && call.kind !== 'subtask') this.isReplaying = false;
    call.isKnown = this.changes.isKnown(call.id);
    call.isAside = aside !== undefined;
    call.recordedAt = (step ?? wait)?.number;
    call.isInCallOrder = this.journal.isInCallOrder(call.id);
    call.isConcurrent = record?.concurrent ?? false;
    if (scope.unmarked) this.mark(scope.outer!, scope.unmarked);
    scope.unmarked = undefined;
    scope.failures.called(call, scheduler.pending.size === 0);
    this.parentSuspension.called(scope, call);
    const hazard = scheduler.add(call);
    if (hazard !== undefined) this.mistake(hazard, call.isKnown);
    call.isUnexpected = this.changes.called(scope, call);
    aside?.onCall?.(call);
    // After a sleep was removed, the next one would take its record.
    if (record && !call.isConcurrent && !call.isAside && !this.journal.beganInVersion1)
      if (record.sleepsBefore > call.sleepsBefore)
        scope.ids.sleepCount = Math.max(scope.ids.sleepCount, record.sleepsBefore);
    return scheduler;
  }

  private schedulerOf(scope: Scope): Scheduler {
    return new Scheduler({
      clock: this.deps.clock,
      recorder: this.recorder,
      entries: this.journal.handOversOf(scope.id).entries,
      stallAt: (id) => this.changes.stallAt(scope, id),
      isInStep: scope !== this.root,
      onChange: this.suspender.changed,
      onOutcome: (call) => this.handed(scope, call),
    });
  }

  private handed(scope: Scope, call: Call): void {
    const { id, outcome, recordedAt, isConcurrent } = call;
    if (scope.span && call.kind === 'wait') traceWait(this.journal, scope, call, this.deps.clock.now());
    if (call.isKnown) this.changes.moved();
    if (call.kind === 'step' && outcome?.kind === 'unrecorded') this.postponeAfter(scope, outcome.error);
    this.isReplaying &&= this.hasContinuedAfter(scope, call);
    // A step that has ended in this run follows the suspension, even if the scope has left out earlier items.
    const endedAt = recordedAt ?? (call.kind === 'step' && outcome?.kind !== 'unrecorded' ? Infinity : 0);
    if (scope.muting && endsMuting(scope.muting, scope.scheduler!.order.handed, id, endedAt))
      scope.muting = undefined;
    if (outcome?.kind !== 'failure' && outcome?.kind !== 'cancelled') return scope.failures.handed();
    if (this.flushOutput && scope === this.root) {
      this.recentError = outcome.error;
      this.deps.clock.soon(() => (this.recentError = undefined));
    }
    const isIntended = outcome.kind === 'cancelled' && !outcome.timedOut;
    const wasHandled = this.journal.wasPassed(id, recordedAt ?? call.entry?.number ?? Infinity);
    scope.failures.handed({ call, error: outcome.error, isConcurrent, wasHandled, isIntended });
  }

  /** The step runs again, so a later call would precede it, or undo what it needs. */
  private postponeAfter(scope: Scope, error: unknown): void {
    if (scope.isClosed || scope.postponement || failureOf(error).kind !== 'later') return;
    scope.postponement = { error: ignoreIfUnhandled(error) };
    this.guardOf(scope).addBranches(scope.scheduler!.pending.size);
    this.changes.moved();
  }

  /** Whether the journal shows that an earlier run has got this outcome, and has continued. */
  private hasContinuedAfter(scope: Scope, { id, entry, isConcurrent, recordedAt = Infinity }: Call): boolean {
    const { journal } = this;
    if (this.changes.isBehind(scope) || this.changes.isBehind(this.root)) return true;
    if (entry) return entry.number < journal.progressNumber;
    return !isConcurrent && recordedAt < journal.progressNumber && journal.wasPassed(id);
  }

  /** Lets the running steps of a closed scope finish. Steps that only wait are cut off. */
  private async finishCalls(scope: Scope): Promise<void> {
    // Sub-tasks that wait for this are published first.
    await this.recorder.unacknowledged;
    if (scope.scheduler!.hasRunningSteps)
      await unlessAborted(this.suspender.whenStepsEnded(scope), this.host.signal()).catch(() => {});
    if (this.stopped !== undefined || scope.hasEnded) return;
    if (scope !== this.root) scope.withdrawWaits();
    scope.end();
    for (const inner of scope.inner ?? [])
      inner.drop(ignoreIfUnhandled(new HubError('cancelled', 'the caller of the step has ended')));
  }

  private unwind(blocked: Idle | undefined): void {
    // The waits may need the effect of the postponed step, and a question would commit its output.
    const postponed = this.root.tree.find(({ postponement }) => postponement);
    this.root.postponement ??= postponed?.postponement;
    this.root.isCutShort = true;
    const idle = postponed ? undefined : blocked;
    for (const { scheduler } of idle ? this.root.tree : [])
      for (const call of scheduler?.pending ?? [])
        if (
          call.kind === 'wait' &&
          call.signal &&
          hasTimer(call.signal) &&
          !this.mistake(MISTAKES.timer(describeCall(call)), call.isKnown)
        )
          return;
    this.beginEnding();
    if (idle?.waits.length === 0) this.guardOf(this.root).addItems();
    this.unwinding = new Unwinding(this.root, idle, this.recorder, this.deps.clock);
  }

  private setFatal(error: unknown): void {
    this.fatal ??= { error: ignoreIfUnhandled(unrecorded('step', error)) };
    this.stopCalls(error);
  }

  private stopCalls(error: unknown): void {
    this.beginEnding();
    for (const { scheduler } of this.root.tree.reverse()) scheduler?.stop(error);
  }

  private beginEnding(): void {
    this.idleParent.stop();
    this.suspender.stop();
    this.changes.moved();
    for (const scope of this.root.tree) this.guardOf(scope).addBranches(scope.scheduler?.pending.size ?? 0);
  }
}

/** Delays a rejection by one callback. The order of calls in stored journals depends on the number of callbacks. */
function rethrow(error: unknown): never {
  throw error;
}

/** The refusal of a sub-task is an ordinary error of the step around it. Other refusals are not. */
function unrecorded(method: Method, error: unknown): unknown {
  if (kindOf(method) !== 'subtask' && isError(error)) unrecordedErrors.add(error);
  return error;
}
