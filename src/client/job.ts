import { HubError } from '../std/errors.ts';
import type { Timer } from '../std/clock.ts';
import { CONVERSION_LEVEL } from '../wire/feature-level.ts';
import type { Continuation, JournalStart } from '../wire/gen/agenthub/v1/task_pb.ts';
import type { Suspension } from '../wire/native/frames/client-batch.ts';
import { Lease, LEASE_BYTES } from '../wire/native/frames/lease.ts';
import { brand } from './brand.ts';
import { invalidField } from './checks.ts';
import type { GivenTask } from './contracts/contract.ts';
import { contractOf, plainTask } from './contracts/contract.ts';
import type { TaskContext } from './task-context.ts';
import { Content, Input } from './values/content.ts';
import { addCost } from './publishing/cost.ts';
import type { Delivery } from './connection/delivery.ts';
import { TaskSuspended, unrecordedErrors } from './failures.ts';
import { SDK_VERSION } from './version.ts';
import type { TaskLogFields } from './log-context.ts';
import type { LimitedLog } from './workers/limited-log.ts';
import type { GracePeriod } from './workers/grace-period.ts';
import type { Failure } from './workers/handler-error.ts';
import { failureOf } from './workers/handler-error.ts';
import type { LeaseWriter } from './workers/lease-writer.ts';
import type { ReceivedTask } from './messages.ts';
import type { TaskHandle } from './publishing/publisher.ts';
import type { Session } from './connection/session.ts';
import type {
  PreparedSubtask,
  RequestedSubtask,
  SubtaskInput,
  SubtaskPublishOptions,
  SubtaskRequestOptions,
  SubtaskSender,
} from './workers/subtasks.ts';
import { Subtasks } from './workers/subtasks.ts';
import type { StepBody, StepOptions } from './steps/context.ts';
import type { Journal } from './steps/journal.ts';
import { foldJournal } from './steps/journal.ts';
import { loadJournal } from './steps/journal-load.ts';
import type { RunDependencies, RunHost, Thrown } from './steps/host.ts';
import type { ContextCall } from './steps/loose-ends.ts';
import type { ResponseLabel } from './steps/run.ts';
import { lateCallError, Run } from './steps/run.ts';
import type { Scope } from './steps/scope.ts';
import type { OutageDelay } from './steps/outages.ts';
import { COMPENSATED } from './steps/outages.ts';
import { step } from './steps/step.ts';
import { publish, request } from './steps/subtask-calls.ts';
import { ask, receive, sleep, takeInputs } from './steps/waits.ts';
import { suspensionTermsOf } from './steps/waits/answerers.ts';
import { ignoreIfUnhandled } from './steps/waits/unhandled.ts';
import { HELD_FOR_CONVERSION, heldForVersion, LOOSE_ENDS } from './steps/warnings.ts';
import { wellFormed } from './values/payload.ts';
import type { CleanupOptions } from './workers/cleanup.ts';
import { unfinishedMailboxes } from './workers/orphans.ts';
import type { Processing } from './traces.ts';
import type { WaitingHandlers } from './workers/waiting-handlers.ts';

type GivenSubtask = GivenTask<SubtaskInput>;

/** What the jobs of one worker share. */
export interface JobDependencies extends RunDependencies {
  /** The mailbox that the worker is attached to. */
  readonly mailbox: string;
  readonly subtaskSender: SubtaskSender;
  readonly waitingHandlers: WaitingHandlers;
  /** Whether the mailbox is known to have no throttle. */
  readonly isUnthrottled: () => boolean;
  /** Settles the task as if its handler, which will not end, had thrown the error. */
  readonly abandonHandler: (job: Job, error: unknown) => void;
  readonly grace: GracePeriod;
  readonly limitedLog: LimitedLog;
  readonly requeue: (delivery: Delivery) => void;
}

/** A running task. */
export class Job implements TaskContext {
  readonly attempt: number;
  readonly acceptedAtMs: number;
  readonly delivery: Delivery;
  version: number;
  state: Content | undefined;
  inputs: readonly Input[] = NO_INPUTS;
  /** `BlockedWorkers.requestCount` when the handler started. */
  readonly requestCount: number;
  /** The task, once it has been decoded. */
  task: ReceivedTask | undefined;
  /** Whether a budget may limit the task's steps. */
  mayHaveBudget = true;
  /** The span, if the task is traced. */
  processing: Processing | undefined;
  /** Frees the slot if the handler does not return after an abort. */
  abortTimer: Timer | undefined;
  /** Whether {@link end} was called. */
  isSettling = false;
  /** From `suspend`. */
  private ownSuspension: Suspension | undefined;
  /** Set after an abort, or a refused write. */
  private stopReason: Error | undefined;
  private readonly deps: JobDependencies;
  private reason: HubError | undefined;
  private controller: AbortController | undefined;
  private writer: LeaseWriter | undefined;
  private subtasks: Subtasks | undefined;
  /** Set if the task has a journal, or once the handler has called a step, a wait or a sub-task. */
  private run: Run | undefined;
  /** Set if a replay has changed {@link acceptedAtMs}. */
  private firstAcceptedAtMs: number | undefined;
  private hasEnded = false;

  constructor(deps: JobDependencies, delivery: Delivery, requestCount: number) {
    this.deps = deps;
    this.requestCount = requestCount;
    this.delivery = delivery;
    this.attempt = delivery.attempt;
    this.acceptedAtMs = delivery.acceptedAtMs;
    this.version = deps.version ?? 0;
  }

  /** The version of the copy of the SDK that runs the handler. */
  get sdkVersion(): string {
    return SDK_VERSION;
  }

  /** Whether the task has failed an attempt, or has stored something. Read this before the handler starts. */
  get hasEarlierRun(): boolean {
    return this.attempt > 1 || this.run !== undefined || this.state !== undefined || this.inputs.length > 0;
  }

  private get session(): Session {
    return this.deps.session;
  }

  // These are created on demand: most handlers don't use them, and an AbortController costs more than everything else
  // around a task. They return functions instead of being methods, because handlers destructure their context.
  get signal(): AbortSignal {
    if (this.controller === undefined) {
      this.controller = new AbortController();
      if (this.reason !== undefined) this.controller.abort(this.reason);
    }
    return this.controller.signal;
  }

  get progress(): TaskContext['progress'] {
    const { delivery, session } = this;
    return this.guard('progress', (percent, message = '', data?) => {
      if (delivery.held) session.leaseUpdates.progress(delivery, this.task?.id, percent, message, data);
    });
  }

  get extend(): TaskContext['extend'] {
    const { delivery, session } = this;
    return this.guard('extend', (ms) => {
      if (delivery.held) session.leaseUpdates.extend(delivery, ms);
    });
  }

  get reportCost(): TaskContext['reportCost'] {
    return this.guard('reportCost', (cost) => {
      this.addCost(cost);
      this.run?.scope.live.addCost(cost);
    });
  }

  get emit(): TaskContext['emit'] {
    return this.guard('emit', (chunk) => {
      const content = this.session.writes.encode(wellFormed(chunk), 'chunk');
      const writer = this.writerFor('emit');
      return this.run === undefined ? writer.emit(content) : this.run.emit(content);
    });
  }

  get save(): TaskContext['save'] {
    return this.guard('save', (state) => {
      const content = this.session.writes.encode(state, 'state');
      // The state of a body that has timed out would replace a newer one.
      if (this.run?.scope.live.dropReason !== undefined) return Promise.resolve();
      const writer = this.writerFor('save');
      this.storeVersion();
      return writer.save(content);
    });
  }

  get suspend(): TaskContext['suspend'] {
    return this.guard('suspend', (question, state?, options = {}) => {
      if (this.run?.isInStep === true) {
        const error = new HubError('invalid', "suspend() can't be called inside a step; use ask()");
        unrecordedErrors.add(error);
        throw error;
      }
      const terms = suspensionTermsOf(options);
      const suspension = { ...this.session.writes.encodeSuspension(question, state), ...terms };
      // With a writer, the worker settles the task only after checking for a suspension.
      this.writerFor('suspend');
      this.storeVersion();
      this.run?.recorder.beginIfNeeded();
      this.ownSuspension ??= suspension;
      this.hasEnded = true;
      throw ignoreIfUnhandled(
        new TaskSuspended('the task is suspended until it gets an input; let this exception end the handler'),
      );
    });
  }

  get step(): TaskContext['step'] {
    return (name: string, body: StepBody, options: StepOptions = {}) =>
      this.watch('step', name, step(this.openRun(), this, name, body, options));
  }

  get ask(): TaskContext['ask'] {
    return (question, options = {}) => this.watch('ask', '', ask(this.openRun(), question, options), options);
  }

  get receive(): TaskContext['receive'] {
    return (name, options = {}) =>
      this.watch('receive', name, receive(this.openRun(), name, options), options);
  }

  get sleep(): TaskContext['sleep'] {
    return (ms, options = {}) => this.watch('sleep', '', sleep(this.openRun(), ms, options), options);
  }

  get takeInputs(): TaskContext['takeInputs'] {
    return (name, options = {}) => this.watch('takeInputs', name, takeInputs(this.openRun(), name, options));
  }

  get request(): TaskContext['request'] {
    return (given: GivenSubtask, options: SubtaskRequestOptions = {}) => {
      const [run, subtasks] = [this.runForSubtasks(), this.openSubtasks()];
      const [task, contract] = [plainTask<SubtaskInput>(given), contractOf(given)];
      return this.watch('request', task?.to, request(run, subtasks, task, options, contract), options);
    };
  }

  get publish(): TaskContext['publish'] {
    return (given: GivenSubtask, options: SubtaskPublishOptions = {}) =>
      this.send('publish', given, (task) => this.openSubtasks().preparePublish(task, options));
  }

  get cleanup(): TaskContext['cleanup'] {
    return (given: GivenSubtask, options: CleanupOptions = {}) =>
      this.send('cleanup', given, (task) => {
        return this.openSubtasks().prepareCleanup(task, options);
      });
  }

  /** Set once the handler has suspended the task. */
  get suspension(): Suspension | undefined {
    return this.ownSuspension ?? this.run?.suspension;
  }

  /** Whether the task continues in another run, whatever the handler has returned or thrown. */
  get continuesLater(): boolean {
    return this.run?.isSuspended ?? this.ownSuspension !== undefined;
  }

  /** See `Journal.beganInVersion1`. */
  get beganInVersion1(): boolean {
    return this.openRun().journal.beganInVersion1;
  }

  /** For adapters, which read the journal, add warnings and fail the task. */
  get currentRun(): Run {
    return this.openRun();
  }

  /** The execution of the handler or of a step's body that the caller is part of. */
  get scope(): Scope {
    return this.openRun().scope;
  }

  /**
   * Whether the task was aborted and the handler has read the signal. A handler that never read it ran to completion.
   */
  get sawAbort(): boolean {
    return this.controller?.signal.aborted === true;
  }

  /** Set if a step waits for the end of an outage. */
  get outageDelay(): OutageDelay | undefined {
    return this.run?.outageDelay;
  }

  /** The sub-tasks that the handler waits for. Empty while one of its steps works. */
  get awaitedSubtasks(): readonly RequestedSubtask[] {
    if (!this.run?.looseEnds.awaitsRequest) return [];
    const pending = this.subtasks?.pending ?? [];
    return this.run.gate.hasWorkBeside(new Set(pending.map((subtask) => subtask.step))) ? [] : pending;
  }

  /** Why the task is held, if it is. */
  get heldReason(): string | undefined {
    return this.run?.heldReason;
  }

  /** Empty after the settlement, because a connection or a timer that the handler has started may serve other tasks. */
  get logFields(): TaskLogFields {
    if (this.delivery.settled) return {};
    const step = this.run?.scope.live.name;
    return { task: this.task!.id, mailbox: this.deps.mailbox, attempt: this.attempt, ...(step && { step }) };
  }

  /** See the function `isReplaying`. */
  get isReplaying(): boolean {
    return this.run?.isReplaying === true && !this.hasEnded;
  }

  /** Holds the task, and returns true, if the handler must not run because of its version or that of the journal. */
  holdsForVersion(): boolean {
    const own = this.deps.version ?? 0;
    if (this.version > own) this.openRun().hold(heldForVersion(this.version, own));
    return this.heldReason !== undefined;
  }

  /** How to settle the task after an error. */
  failureOf(error: unknown): Failure {
    const [failure, outage] = [failureOf(error), this.run?.outage];
    if (failure.kind === 'later' || outage === undefined) return failure;
    if (outage.isFinal) return { ...failure, kind: 'permanent', text: `${COMPENSATED}: ${failure.text}` };
    return failure.kind === 'permanent' || this.deps.skipsRetryDelays
      ? failure
      : { ...failure, outageMs: outage.retryAfterMs };
  }

  /** Takes over what earlier deliveries of the task left. Returns a promise if the handler must wait for a journal. */
  resume({ state, inputs, journal, firstAcceptedAtMs }: Continuation): Promise<void> | undefined {
    this.state = state && new Content(state);
    this.inputs = inputs.map((input) => new Input(input));
    this.firstAcceptedAtMs = Number(firstAcceptedAtMs) || undefined;
    if (journal || state || inputs.length > 0) this.version = journal?.header?.handlerVersion ?? 0;
    return journal && this.loadJournal(journal);
  }

  /**
   * For adapters: emits a chunk that arrives apart from the code of its scope. It is no answer of that code, and is dropped
   * once the handler has ended. An error other than a refusal by the broker fails the task.
   */
  relay(scope: Scope, chunk: unknown, label?: ResponseLabel): Promise<void> {
    const run = this.openRun();
    return run.within(scope, () => {
      if (this.hasHandlerEnded) return Promise.resolve();
      try {
        return run.write(this.session.writes.encode(wellFormed(chunk), 'chunk'), label);
      } catch (error) {
        return run.fail(error);
      }
    });
  }

  /** See `Scope.failureBehind`. */
  failureBehind(returned: unknown): Thrown | undefined {
    return this.run?.root.failureBehind(returned);
  }

  abort(reason: HubError): void {
    // Other errors also reject `Worker.closed`, and must not be hidden there.
    this.reason ??= reason.code === 'cancelled' ? ignoreIfUnhandled(reason) : reason;
    this.session.writes.costs.aborted(this.delivery);
    this.stopRun(reason);
    this.writer?.stop(reason);
    this.subtasks?.abort(reason);
    this.controller?.abort(reason);
  }

  /**
   * Called when the handler has ended. Returns undefined if it has not written, suspended or started a sub-task.
   * Otherwise the promise resolves when all steps have ended and the broker has answered all writes and publishes. It
   * rejects if some writes may be missing.
   */
  end(thrown: Thrown | undefined): Promise<void> | undefined {
    this.hasEnded = this.isSettling = true;
    return this.run === undefined ? this.whenAnswered() : this.endRun(this.run, thrown);
  }

  private async endRun(run: Run, thrown: Thrown | undefined): Promise<void> {
    const { looseEnds } = run;
    if (thrown !== undefined) looseEnds.excusePending();
    try {
      await run.end(thrown);
      run.recorder.endMatch();
      await this.whenAnswered();
      run.checkNotFailed();
      if (looseEnds.needsTurn && run.canSucceed)
        await new Promise<void>((resolve) => this.deps.clock.soon(resolve));
      if (thrown === undefined && run.canSucceed) await this.warnOfLooseEnds(run);
    } finally {
      looseEnds.close();
    }
  }

  private async warnOfLooseEnds({ looseEnds, recorder }: Run): Promise<void> {
    looseEnds.warn();
    looseEnds.close();
    const children = this.subtasks?.unrequested;
    if (children?.size)
      for (const mailbox of await unfinishedMailboxes(this.session, this.task!, children))
        recorder.warn(LOOSE_ENDS.orphaned(mailbox));
    // A warning that can't be stored must not fail the task.
    await this.writer?.whenAcknowledged().catch(() => {});
  }

  private whenAnswered(): Promise<void> | undefined {
    if (this.subtasks === undefined) return this.writer?.whenAcknowledged();
    // A settlement needs no slot.
    this.writer?.withdrawAcquire();
    return this.subtasks.end().then(() => this.writer?.whenAcknowledged());
  }

  private storeVersion(): void {
    if (this.version > 0) this.openRun().recorder.begin();
  }

  private addCost(cost: number): void {
    addCost(this.delivery, cost);
    this.session.writes.costs.changed(this.delivery);
  }

  private async loadJournal(start: JournalStart): Promise<void> {
    const { delivery, signal, deps } = this;
    const { journal, match } = await loadJournal(
      start,
      { mailbox: deps.mailbox, taskId: this.task!.id, delivery, signal },
      deps,
    );
    signal.throwIfAborted();
    this.inputs = journal.inputs.map((input) => new Input(input));
    // Otherwise a run that only passes recorded steps would count the task's estimate again.
    if (journal.hasCost) this.addCost(0);
    const run = this.createRun(journal, start);
    this.openWriter();
    if (match) run.recorder.keepOutput(match);
    if (start.header !== undefined) return;
    if (this.session.writes.clusterLevel >= CONVERSION_LEVEL) run.recorder.convert();
    else run.hold(HELD_FOR_CONVERSION);
  }

  private send(
    method: 'publish' | 'cleanup',
    given: GivenSubtask,
    prepareTask: (task: SubtaskInput) => PreparedSubtask,
  ): Promise<TaskHandle> {
    const task = plainTask<SubtaskInput>(given);
    const prepare = (): PreparedSubtask => prepareTask(task);
    const [run, subtasks] = [this.runForSubtasks(), this.openSubtasks()];
    return this.watch(method, task?.to, publish(run, subtasks, method, prepare));
  }

  /** The arguments of the call may be invalid. */
  private watch(
    method: ContextCall['method'],
    name: unknown,
    promise: Promise<unknown>,
    options?: Pick<ContextCall, 'signal'>,
  ): Promise<never> {
    const call = { method, name: typeof name === 'string' ? name : '', signal: options?.signal };
    return this.runForSubtasks().looseEnds.watch(call, promise as Promise<never>);
  }

  /** Keeps what the function throws from ending the process. */
  private guard<Args extends unknown[], Result>(
    method: ContextCall['method'],
    call: (...args: Args) => Result,
  ): (...args: Args) => Result {
    return (...args) => {
      try {
        return call(...args);
      } catch (error) {
        this.runForSubtasks().looseEnds.thrown({ method, name: '' }, error);
        throw error;
      }
    };
  }

  private openRun(): Run {
    this.openWriter();
    return this.runForSubtasks();
  }

  /** Opens no writer: a handler that only publishes may complete its task after an abort. */
  private runForSubtasks(): Run {
    return this.run ?? this.createRun(foldJournal([], false));
  }

  private createRun(journal: Journal, start?: JournalStart): Run {
    const { mailbox, id } = this.task!;
    const namespace = start ? start.header?.keyNamespace : this.newKeyNamespace();
    const host: RunHost = {
      mailbox: this.deps.mailbox,
      taskId: id,
      task: this.task!,
      version: this.version,
      delivery: this.delivery,
      origin: { mailbox, id, acceptedAtMs: this.firstAcceptedAtMs ?? this.acceptedAtMs, namespace },
      hasJournal: start !== undefined,
      resumesByItself: this.state !== undefined || this.inputs.length > 0,
      span: this.processing,
      signal: () => this.signal,
      writer: () => this.openWriter(),
      reportCost: (cost) => this.addCost(cost),
      mayLimitCost: () => this.mayHaveBudget || !this.deps.isUnthrottled(),
      isSuspended: () => this.ownSuspension !== undefined,
      abandonHandler: (error) => this.deps.abandonHandler(this, error),
      grace: this.deps.grace,
      limitedLog: this.deps.limitedLog,
      requeue: () => this.deps.requeue(this.delivery),
    };
    this.run = new Run(host, journal, this.deps);
    if (this.stopReason !== undefined) this.run.stop(this.stopReason);
    if (this.hasEnded) void this.run.end(undefined);
    if (this.isSettling) this.run.looseEnds.close();
    return this.run;
  }

  /** An earlier delivery may have begun a step of replay version 1 without a record, whose idempotency key had no namespace. */
  private newKeyNamespace(): string {
    const { namespace } = this.session;
    if (namespace === '' || this.attempt > 1 || this.firstAcceptedAtMs !== undefined) return '';
    const lease = new Lease();
    lease.read(this.delivery.leaseBytes, 0, LEASE_BYTES);
    return lease.delivery === 1 ? namespace : '';
  }

  private stopRun(reason: Error): void {
    if (this.stopReason !== undefined) return;
    this.stopReason = reason;
    this.run?.stop(reason);
  }

  private openSubtasks(): Subtasks {
    if (this.subtasks === undefined) {
      const parent = {
        task: this.task!,
        delivery: this.delivery,
        trace: this.processing?.context,
        logger: this.deps.logger,
        isUnthrottled: this.deps.isUnthrottled,
        checkRunning: (method: string): void => this.checkRunning(method),
        writer: (): LeaseWriter => this.openWriter(),
        step: () => (this.run?.scope.depth ? this.run.scope : undefined),
      };
      this.subtasks = new Subtasks(parent, this.deps.subtaskSender, this.deps.waitingHandlers);
      if (this.reason !== undefined) this.subtasks.abort(this.reason);
    }
    return this.subtasks;
  }

  private writerFor(method: string): LeaseWriter {
    this.checkRunning(method);
    return this.openWriter();
  }

  private checkRunning(method: string): void {
    // After an abort, callbacks of the handler may still run. They get a rejection, which they may ignore.
    if (this.stopReason !== undefined) return;
    if (this.hasHandlerEnded) throw lateCallError(method, this.task!);
  }

  /** For the caller. The settlement waits for running steps. */
  private get hasHandlerEnded(): boolean {
    const { run } = this;
    return (this.hasEnded && run?.isInStep !== true) || run?.refusesOutput === true;
  }

  private openWriter(): LeaseWriter {
    if (this.writer === undefined) {
      this.writer = this.session.writes.open(this.delivery);
      this.writer.onStop = (reason) => this.stopRun(reason);
      if (this.reason !== undefined) this.writer.stop(this.reason);
    }
    return this.writer;
  }
}

const NO_INPUTS: readonly Input[] = Object.freeze([]);

brand(Job, 'Job');

/** Whether the value is a job of any copy of this version. An adapter uses the internals of a job, which differ between versions. */
export function isOwnJob(value: unknown): value is Job {
  return value instanceof Job && value.sdkVersion === SDK_VERSION;
}

/** @throws HubError `invalid` unless the value is the context of a handler, in a copy of this version of the SDK. */
export function checkContext(context: unknown): asserts context is Job {
  if (!(context instanceof Job)) throw invalidField('context', 'must be the second argument of a handler');
  if (context.sdkVersion !== SDK_VERSION)
    throw invalidField(
      'context',
      `comes from version ${context.sdkVersion} of the SDK, but this adapter has version ${SDK_VERSION}; install only one version`,
    );
}
