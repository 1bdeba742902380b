import type { HubError } from '../../std/errors.ts';
import type { Timer } from '../../std/clock.ts';
import { CONVERSION_LEVEL, DUPLICATE_ONLY_LEVEL } from '../../wire/feature-level.ts';
import type { Continuation, JournalStart } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Suspension } from '../../wire/native/frames/client-batch.ts';
import { Content, Input } from '../values/content.ts';
import { addCost } from '../session/cost.ts';
import { isRefusal } from '../steps/service-errors.ts';
import type { Delivery } from '../connection/delivery.ts';
import type { TaskLogFields } from '../base/log-context.ts';
import type { LimitedLog } from '../base/limited-log.ts';
import type { GracePeriod } from '../steps/grace-period.ts';
import type { Failure } from '../tasks/handler-error.ts';
import { failureOf } from '../tasks/handler-error.ts';
import type { LeaseWriter } from '../session/lease-writer.ts';
import type { ReceivedTask } from '../tasks/messages.ts';
import type { Session } from '../session/session.ts';
import type { RequestedSubtask, SubtaskSender } from '../subtasks/subtasks.ts';
import { Subtasks } from '../subtasks/subtasks.ts';
import type { Journal } from '../steps/journal.ts';
import { foldJournal } from '../steps/journal.ts';
import { loadJournal } from '../steps/journal-load.ts';
import type { RunDependencies, RunHost, Thrown } from '../steps/host.ts';
import { Run } from '../steps/run.ts';
import type { OutageDelay } from '../steps/outages.ts';
import { COMPENSATED, NOT_RETRIED } from '../steps/outages.ts';
import { ignoreIfUnhandled } from '../steps/waits/unhandled.ts';
import { HELD_FOR_CONVERSION, heldForVersion } from '../steps/warnings.ts';
import type { Processing } from '../tasks/traces.ts';
import type { WaitingHandlers } from '../subtasks/waiting-handlers.ts';
import { lateCallError } from '../tasks/late-call.ts';
import { newKeyNamespace } from './key-namespace.ts';
import { endRun, whenAnswered } from './task-end.ts';

/** What the jobs of one worker share. */
export interface JobDependencies extends RunDependencies {
  /** The mailbox that the worker is attached to. */
  readonly mailbox: string;
  readonly subtaskSender: SubtaskSender;
  readonly waitingHandlers: WaitingHandlers;
  /** Whether the mailbox is known to have no throttle. */
  readonly isUnthrottled: () => boolean;
  /** Settles the task as if its handler, which will not end, had thrown the error. */
  readonly abandonHandler: (job: RunningTask, error: unknown) => void;
  readonly grace: GracePeriod;
  readonly limitedLog: LimitedLog;
  readonly requeue: (delivery: Delivery) => void;
}

/** The state of a task from its delivery to its settlement, as its worker sees it. Its parts are created on demand. */
export class RunningTask {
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
  /** Created by the first write. */
  writer: LeaseWriter | undefined;
  /** Created by the first sub-task. */
  subtasks: Subtasks | undefined;
  readonly deps: JobDependencies;
  /** From `suspend`. */
  protected ownSuspension: Suspension | undefined;
  /** Set after an abort, or a refused write. */
  private stopReason: Error | undefined;
  private reason: HubError | undefined;
  private controller: AbortController | undefined;
  /** Set if the task has a journal, or once the handler has called a step, a wait or a sub-task. */
  protected run: Run | undefined;
  /** Set if a replay has changed {@link acceptedAtMs}. */
  private firstAcceptedAtMs: number | undefined;
  /** See `Continuation.redelivered`. */
  private isRedelivered = false;
  protected hasEnded = false;
  /** See `RunHost.hasUnrecordedWrites`. */
  protected hasUnrecordedWrites = false;

  constructor(deps: JobDependencies, delivery: Delivery, requestCount: number) {
    this.deps = deps;
    this.requestCount = requestCount;
    this.delivery = delivery;
    this.attempt = delivery.attempt;
    this.acceptedAtMs = delivery.acceptedAtMs;
    this.version = deps.version ?? 0;
  }

  /** Whether the task has failed an attempt, or has stored something. Read this before the handler starts. */
  get hasEarlierRun(): boolean {
    return this.attempt > 1 || this.run !== undefined || this.state !== undefined || this.inputs.length > 0;
  }

  protected get session(): Session {
    return this.deps.session;
  }

  /** Created on demand: an AbortController costs more than everything else around a task. */
  get signal(): AbortSignal {
    if (this.controller === undefined) {
      this.controller = new AbortController();
      if (this.reason !== undefined) this.controller.abort(this.reason);
    }
    return this.controller.signal;
  }

  /** Set once the handler has suspended the task. */
  get suspension(): Suspension | undefined {
    return this.ownSuspension ?? this.run?.suspension;
  }

  /** Whether the task continues in another run, whatever the handler has returned or thrown. */
  get continuesLater(): boolean {
    return this.run?.isSuspended ?? this.ownSuspension !== undefined;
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
    if (failure.kind === 'later') return failure;
    if (outage?.isFinal) return { ...failure, kind: 'permanent', text: `${COMPENSATED}: ${failure.text}` };
    if (failure.kind === 'permanent') return failure;
    if (this.run?.root.isFinal)
      return { ...failure, kind: 'permanent', text: `${NOT_RETRIED}: ${failure.text}` };
    return outage === undefined || this.deps.skipsRetryDelays
      ? failure
      : { ...failure, outageMs: outage.retryAfterMs };
  }

  /** Takes over what earlier deliveries of the task left. Returns a promise if the handler must wait for a journal. */
  resume({
    state,
    inputs,
    journal,
    firstAcceptedAtMs,
    redelivered,
  }: Continuation): Promise<void> | undefined {
    this.isRedelivered = redelivered;
    this.state = state && new Content(state);
    this.inputs = inputs.map((input) => new Input(input));
    this.firstAcceptedAtMs = Number(firstAcceptedAtMs) || undefined;
    if (journal || state || inputs.length > 0) this.version = journal?.header?.handlerVersion ?? 0;
    return journal && this.loadJournal(journal);
  }

  /** See `Scope.failureBehind`. */
  failureBehind(returned: unknown): Thrown | undefined {
    return this.run?.root.failureBehind(returned);
  }

  /** Call when the worker begins to stop, which shortens the quiet periods. */
  workerStops(): void {
    this.run?.suspender.changed();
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
    // A handler with steps, sub-tasks or output has done more than the call that was refused.
    const hasBegun = (this.run ?? this.writer ?? this.subtasks) !== undefined;
    if (thrown && !hasBegun && this.task?.cost && isRefusal(thrown.error)) this.delivery.cost ??= 0;
    return this.run === undefined ? whenAnswered(this) : endRun(this, this.run, thrown);
  }

  protected addCost(cost: number, isEstimate = false): void {
    addCost(this.delivery, cost, isEstimate);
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

  protected openRun(): Run {
    this.openWriter();
    return this.runForSubtasks();
  }

  /** Opens no writer: a handler that only publishes may complete its task after an abort. */
  runForSubtasks(): Run {
    return this.run ?? this.createRun(foldJournal([], false));
  }

  private createRun(journal: Journal, start?: JournalStart): Run {
    const { mailbox, id } = this.task!;
    const namespace = start
      ? start.header?.keyNamespace
      : newKeyNamespace(this.session.namespace, this.delivery, this.firstAcceptedAtMs !== undefined);
    const host: RunHost = {
      mailbox: this.deps.mailbox,
      taskId: id,
      task: this.task!,
      version: this.version,
      delivery: this.delivery,
      origin: { mailbox, id, acceptedAtMs: this.firstAcceptedAtMs ?? this.acceptedAtMs, namespace },
      hasJournal: start !== undefined,
      mayHaveRun: this.attempt > 1 || this.isRedelivered || start !== undefined,
      resumesByItself: this.state !== undefined || this.inputs.length > 0,
      hasUnrecordedWrites: () => this.hasUnrecordedWrites,
      span: this.processing,
      signal: () => this.signal,
      writer: () => this.openWriter(),
      reportCost: (cost) => this.addCost(cost, true),
      mayLimitCost: () => this.mayHaveBudget || !this.deps.isUnthrottled(),
      withoutSlot: (wait) => this.openSubtasks().withoutSlot(wait),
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

  private stopRun(reason: Error): void {
    if (this.stopReason !== undefined) return;
    this.stopReason = reason;
    this.run?.stop(reason);
  }

  protected openSubtasks(): Subtasks {
    if (this.subtasks === undefined) {
      const parent = {
        task: this.task!,
        delivery: this.delivery,
        trace: this.processing?.context,
        mistake: (message: string) => this.run!.mistake(message, this.run!.changes.isBehind(this.run!.scope)),
        isUnthrottled: this.deps.isUnthrottled,
        mayHaveSubtasks: () =>
          this.run!.host.mayHaveRun && this.session.writes.clusterLevel >= DUPLICATE_ONLY_LEVEL,
        checkRunning: (method: string): void => this.checkRunning(method),
        writer: (): LeaseWriter => this.openWriter(),
        step: () => (this.run?.scope.depth ? this.run.scope : undefined),
      };
      this.subtasks = new Subtasks(parent, this.deps.subtaskSender, this.deps.waitingHandlers);
      if (this.reason !== undefined) this.subtasks.abort(this.reason);
    }
    return this.subtasks;
  }

  protected checkRunning(method: string): void {
    // After an abort, callbacks of the handler may still run. They get a rejection, which they may ignore.
    if (this.stopReason !== undefined) return;
    if (this.hasHandlerEnded) throw lateCallError(method, this.task!);
  }

  /** For the caller. The settlement waits for running steps. */
  protected get hasHandlerEnded(): boolean {
    const { run } = this;
    return (
      (this.hasEnded && run?.isInStep !== true && !(run?.root.ending && !run.root.isClosed)) ||
      run?.refusesOutput === true
    );
  }

  protected openWriter(): LeaseWriter {
    if (this.writer === undefined) {
      this.writer = this.session.writes.open(this.delivery);
      this.writer.onStop = (reason) => this.stopRun(reason);
      if (this.reason !== undefined) this.writer.stop(this.reason);
    }
    return this.writer;
  }
}

const NO_INPUTS: readonly Input[] = Object.freeze([]);
