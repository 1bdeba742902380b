import { HubError } from '../std/errors.ts';
import type { Timer } from '../std/clock.ts';
import type { Continuation, JournalStart } from '../wire/gen/agenthub/v1/task_pb.ts';
import type { Suspension } from '../wire/native/frames/client-batch.ts';
import { Content, Input } from './values/content.ts';
import { addCost } from './publishing/cost.ts';
import type { Delivery } from './connection/delivery.ts';
import { TaskSuspended, unrecordedErrors } from './failures.ts';
import type { LeaseWriter } from './workers/lease-writer.ts';
import type { StreamDependencies } from './events/event-reader.ts';
import type { ReceivedTask, TaskResult } from './messages.ts';
import type { TaskHandle } from './publishing/publisher.ts';
import type { Session } from './connection/session.ts';
import type {
  SubtaskInput,
  SubtaskPublishOptions,
  SubtaskRequestOptions,
  SubtaskSender,
} from './workers/subtasks.ts';
import { Subtasks } from './workers/subtasks.ts';
import type { StepBody, StepContext, StepOptions } from './steps/context.ts';
import type { Journal } from './steps/journal.ts';
import { EMPTY_JOURNAL, foldJournal } from './steps/journal.ts';
import type { HeldTask } from './steps/lease-calls.ts';
import { readJournal } from './steps/lease-calls.ts';
import type { RunHost, Thrown } from './steps/run.ts';
import { Run } from './steps/run.ts';
import type { Scope } from './steps/scope.ts';
import { step } from './steps/step.ts';
import { ask, receive, sleep, waitInStepError } from './steps/waits.ts';
import type { Processing } from './traces.ts';
import type { WaitingHandlers } from './workers/waiting-handlers.ts';

/** What a handler can do while it works on a task. */
export interface TaskContext extends StepContext {
  /**
   * Aborted when the task is cancelled, is redelivered to another worker or exceeds its time limit, or when the worker
   * is closing. If the handler has read this property, what it returns after an abort is discarded.
   */
  readonly signal: AbortSignal;
  /** 1 for the first delivery. */
  readonly attempt: number;
  /** Unix milliseconds at which the broker accepted the task. */
  readonly acceptedAtMs: number;
  /** The state that an earlier delivery of the task saved last, with {@link save} or {@link suspend}. */
  readonly state: Content | undefined;
  /** The answers to all questions of {@link suspend} so far, oldest first. */
  readonly inputs: readonly Input[];
  /** Reports progress to the requester, in percent. Best effort. */
  readonly progress: (percent: number, message?: string, data?: unknown) => void;
  /**
   * Extends the time of this attempt to `ms` milliseconds from now, if it is limited (`maxRunMs`). Ask for at most
   * `maxRunMs`: a broker that takes over from another one grants no more.
   */
  readonly extend: (ms: number) => void;
  /**
   * Reports what this delivery has really cost. Calls add up, and the sum replaces the task's estimate in throttles
   * when the handler ends, with any outcome. Inside a step, the cost also replaces the step's estimate. The broker gets
   * the sum within a second, so that it still counts after a cancellation or a crash.
   *
   * @throws HubError `invalid` unless the cost is a whole number from 0 to 4,294,967,295.
   */
  readonly reportCost: (cost: number) => void;
  /**
   * Appends a chunk to the task's output: text, bytes or a JSON-serializable value. The chunk is buffered, and the
   * promise waits only while too much output is unacknowledged.
   *
   * The promise rejects once the task is aborted or the broker has refused output. Such a task never succeeds, even if
   * the handler ignores the error.
   *
   * @throws HubError `invalid` if the chunk can't be encoded or exceeds `limits.chunkBytes`; `precondition` if the
   * handler has ended or the broker is too old.
   */
  readonly emit: (chunk: unknown) => Promise<void>;
  /**
   * Saves a small state, which later deliveries of the task get as {@link state}. Resolves when the state is durable.
   * Fails as {@link emit} does.
   */
  readonly save: (state: unknown) => Promise<void>;
  /**
   * Suspends the task with a question, and ends the handler by throwing. The task holds no worker until it gets an
   * input; then any worker runs the handler again, with {@link state} and {@link inputs}. This uses no attempt.
   * Catching the exception does not undo the suspension. `ask` is simpler, because it returns the answer.
   *
   * @param state replaces the saved state. Default: the saved state stays.
   * @throws HubError `invalid` inside a step.
   */
  readonly suspend: (question: unknown, state?: unknown) => never;
  /**
   * Starts a sub-task and waits for its result, like `Hub.request`. The sub-task inherits the conversation, priority,
   * deadline and trace of this task, and is cancelled when this task ends. A later attempt that makes the same call
   * gets the same sub-task.
   *
   * While a request is pending, the handler does not count against `concurrency` or the limits of throttles on running
   * tasks. If the handler is aborted or ends, its pending requests reject.
   *
   * @throws what `Hub.request` throws; HubError `exhausted` with the limit if the tree is too deep, too large or over its
   * budget; `precondition` if the handler has ended or the broker is too old.
   */
  readonly request: (
    task: Omit<SubtaskInput, 'keepResult'>,
    options?: SubtaskRequestOptions,
  ) => Promise<TaskResult>;
  /**
   * Starts a sub-task like {@link request}, but does not wait for a result, and gives up the slot only while a refusal
   * is retried. Unless it is `detached`, the sub-task is cancelled when this task ends. To request its result later with the
   * same key, set `keepResult`. Only then does the requester default to that of {@link request}.
   */
  readonly publish: (task: SubtaskInput, options?: SubtaskPublishOptions) => Promise<TaskHandle>;
}

/** What the jobs of one worker share. */
export interface JobDependencies extends StreamDependencies {
  /** The mailbox that the worker is attached to. */
  readonly mailbox: string;
  readonly subtaskSender: SubtaskSender;
  readonly waitingHandlers: WaitingHandlers;
  /** Whether the mailbox is known to have no throttle. */
  readonly isUnthrottled: () => boolean;
}

/** A running task. */
export class Job implements TaskContext {
  readonly attempt: number;
  readonly acceptedAtMs: number;
  readonly delivery: Delivery;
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
  /** Set once the handler has suspended the task. */
  suspension: Suspension | undefined;
  private readonly deps: JobDependencies;
  private reason: HubError | undefined;
  private controller: AbortController | undefined;
  private writer: LeaseWriter | undefined;
  private subtasks: Subtasks | undefined;
  /** Set if the task has a journal, or once the handler has called a step or a wait. */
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
    return (percent, message = '', data) => {
      if (delivery.held) session.leaseUpdates.progress(delivery, this.task?.id, percent, message, data);
    };
  }

  get extend(): TaskContext['extend'] {
    const { delivery, session } = this;
    return (ms) => {
      if (delivery.held) session.leaseUpdates.extend(delivery, ms);
    };
  }

  get reportCost(): TaskContext['reportCost'] {
    return (cost) => {
      this.addCost(cost);
      this.run?.scope.live.addCost(cost);
    };
  }

  get emit(): TaskContext['emit'] {
    return (chunk) => {
      const content = this.session.writes.encode(chunk, 'chunk');
      const writer = this.writerFor('emit');
      return this.run === undefined ? writer.emit(content) : this.run.emit(content);
    };
  }

  get save(): TaskContext['save'] {
    return (state) => {
      const content = this.session.writes.encode(state, 'state');
      return this.writerFor('save').save(content);
    };
  }

  get suspend(): TaskContext['suspend'] {
    return (question, state) => {
      if (this.run?.isInStep === true) {
        const error = waitInStepError('suspend');
        unrecordedErrors.add(error);
        throw error;
      }
      const suspension = this.session.writes.encodeSuspension(question, state);
      // With a writer, the worker settles the task only after checking for a suspension.
      this.writerFor('suspend');
      this.suspension ??= suspension;
      this.hasEnded = true;
      throw new TaskSuspended(
        'the task is suspended until it gets an input; let this exception end the handler',
      );
    };
  }

  get step(): TaskContext['step'] {
    return (name: string, body: StepBody, options: StepOptions = {}) =>
      step(this.openRun(), this, name, body, options) as Promise<never>;
  }

  get ask(): TaskContext['ask'] {
    return (question, options = {}) => ask(this.openRun(), question, options) as Promise<never>;
  }

  get receive(): TaskContext['receive'] {
    return (name, options = {}) => receive(this.openRun(), name, options) as Promise<never>;
  }

  get sleep(): TaskContext['sleep'] {
    return (ms, options = {}) => sleep(this.openRun(), ms, options);
  }

  get request(): TaskContext['request'] {
    return (task, options = {}) => this.openSubtasks().request(task, options);
  }

  get publish(): TaskContext['publish'] {
    return (task, options = {}) => this.openSubtasks().publish(task, options);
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

  /** Takes over what earlier deliveries of the task left. Returns a promise if the handler must wait for a journal. */
  resume({ state, inputs, journal, firstAcceptedAtMs }: Continuation): Promise<void> | undefined {
    this.state = state && new Content(state);
    this.inputs = inputs.map((input) => new Input(input));
    this.firstAcceptedAtMs = Number(firstAcceptedAtMs) || undefined;
    return journal && this.loadJournal(journal);
  }

  abort(reason: HubError): void {
    this.reason ??= reason;
    this.session.writes.costs.aborted(this.delivery);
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
    this.hasEnded = true;
    return this.run === undefined ? this.whenAnswered() : this.endRun(this.run, thrown);
  }

  private async endRun(run: Run, thrown: Thrown | undefined): Promise<void> {
    await run.end(thrown);
    await this.whenAnswered();
    run.checkNotFailed();
  }

  private whenAnswered(): Promise<void> | undefined {
    if (this.subtasks === undefined) return this.writer?.whenAcknowledged();
    // A settlement needs no slot.
    this.writer?.withdrawAcquire();
    return this.subtasks.end().then(() => this.writer?.whenAcknowledged());
  }

  private addCost(cost: number): void {
    addCost(this.delivery, cost);
    this.session.writes.costs.changed(this.delivery);
  }

  private async loadJournal(start: JournalStart): Promise<void> {
    const events = await readJournal(start, this.heldTask(), this.deps);
    const journal = foldJournal(events, start.continuesAttempt);
    this.signal.throwIfAborted();
    this.inputs = journal.inputs.map((input) => new Input(input));
    // Otherwise a run that only passes recorded steps would count the task's estimate again.
    if (journal.hasCost) this.addCost(0);
    this.openRun(journal);
  }

  private heldTask(): HeldTask {
    const { delivery, signal } = this;
    return { mailbox: this.deps.mailbox, taskId: this.task!.id, delivery, signal };
  }

  private openRun(journal: Journal = EMPTY_JOURNAL): Run {
    if (this.run === undefined) {
      const { mailbox, id } = this.task!;
      const host: RunHost = {
        ...this.heldTask(),
        origin: { mailbox, id, acceptedAtMs: this.firstAcceptedAtMs ?? this.acceptedAtMs },
        writer: this.openWriter(),
        span: this.processing,
        reportCost: (cost) => this.addCost(cost),
        mayLimitCost: () => this.mayHaveBudget || !this.deps.isUnthrottled(),
        isSuspended: () => this.suspension !== undefined,
        suspend: (suspension) => (this.suspension ??= suspension),
        endHandler: () => (this.hasEnded = true),
      };
      this.run = new Run(host, journal, this.deps);
      if (this.hasEnded) void this.run.end(undefined);
    }
    return this.run;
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
    if (!this.hasEnded || this.reason !== undefined || this.writer?.hasStopped === true) return;
    // The settlement waits for running steps.
    if (this.run?.isInStep !== true)
      throw new HubError('precondition', `${method}() was called after the handler had ended`);
  }

  private openWriter(): LeaseWriter {
    if (this.writer === undefined) {
      this.writer = this.session.writes.open(this.delivery);
      if (this.reason !== undefined) this.writer.stop(this.reason);
    }
    return this.writer;
  }
}

const NO_INPUTS: readonly Input[] = Object.freeze([]);
