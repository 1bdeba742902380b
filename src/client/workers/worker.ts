import { ChurnMap } from '../../std/collections/churn-map.ts';
import { HubError } from '../../std/errors.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import type { LogFields } from '../../std/logger.ts';
import type { TaskOutput } from '../../wire/native/frames/client-batch.ts';
import { mayHaveBudget } from '../../wire/native/tasks/task-parent.ts';
import { TaskReader } from '../../wire/native/tasks/task.ts';
import type { Attachment } from '../connection/attachments.ts';
import { HOLD_DELAY_MS } from '../steps/time-limits.ts';
import type { BlockedWorkers, ObservedWorker } from './blocked-workers.ts';
import type { CardOptions } from '../queries/card.ts';
import { count, optionNames } from '../base/checks.ts';
import type { Delivery, Receiver } from '../connection/delivery.ts';
import { graceOf } from './close-options.ts';
import { forwarded } from './forwarding.ts';
import { runHandler } from '../async/generator-handler.ts';
import { GracePeriod } from '../steps/grace-period.ts';
import { isThenable } from '../async/guarded.ts';
import type { Failure } from '../tasks/handler-error.ts';
import { failureOf } from '../tasks/handler-error.ts';
import type { JobDependencies, RunningTask } from '../job/running-task.ts';
import type { TaskContext } from '../job/task-context.ts';
import { Job } from '../job/job.ts';
import type { RunDependencies } from '../steps/host.ts';
import type { HandlerOptions } from '../steps/handler-options.ts';
import { HANDLER_OPTIONS } from '../steps/handler-options.ts';
import { LimitedLog } from '../base/limited-log.ts';
import { logContext } from '../base/log-context.ts';
import type { Logger } from '../base/logger.ts';
import { MailboxHold } from './mailbox-hold.ts';
import { ReceivedTask } from '../tasks/messages.ts';
import { outputOf } from '../values/payload.ts';
import { Prefetch } from './prefetch.ts';
import type { Schema } from '../values/schema.ts';
import type { Session } from '../session/session.ts';
import { StartGate } from './start-gate.ts';
import { StrandedParents } from '../subtasks/stranded-parents.ts';
import type { SubtaskSender } from '../subtasks/subtasks.ts';
import type { ClientTraces } from '../tasks/traces.ts';
import { withTimeout } from '../../std/timeout.ts';
import { AUTO_UPLOAD_HEADERS, needsUpload } from '../transfers/large-results.ts';
import { Upload, upload } from '../values/upload.ts';
import { WaitingHandlers } from '../subtasks/waiting-handlers.ts';

/**
 * Processes a task. The return value (bytes, text, JSON-serializable data or an `upload`) is the result. A received
 * task, result or content passes its payload on. A returned generator or async iterable, such as a stream, emits each item
 * except `undefined`.
 *
 * An error fails the attempt, and the task is retried with backoff until its attempts are used up. `RetryLater` sets
 * the delay, and uses no attempt. `PermanentError` prevents retries, and so does the `TaskFailedError` of a sub-task,
 * which has had its own attempts, and the final refusal of a sub-task by its tree. These errors also count as a `cause`, and
 * as members of an `AggregateError`.
 */
export type Handler = (task: ReceivedTask, context: TaskContext) => unknown;

/** Options of `Hub.work`. */
export interface WorkOptions<In extends Schema = Schema, Out extends Schema = Schema>
  extends CardOptions<In, Out>, HandlerOptions {
  /**
   * Handlers that run at a time. Default: the window (no limit if that is 0), or 10. A handler that ignores its
   * aborted signal for 10 s no longer counts, so it can't block others. Nor does one that waits for
   * `context.request`.
   */
  readonly concurrency?: number | undefined;
  /**
   * Unfinished tasks leased to this worker at a time. More than `concurrency` has the next tasks ready, but
   * withholds them from other workers. 0: the broker adapts it. Default: `concurrency`, plus 50 ms of work while
   * handlers are quick.
   */
  readonly window?: number | undefined;
  /** Only tasks of these types. Default: all. */
  readonly types?: readonly string[] | undefined;
  /**
   * Name of the worker in results; `''` means the mailbox. Default: the agent of the connection, or else
   * `client-<host>-<random>` if the policy allows that name, or else the mailbox. `workBatch` and `listen` generate no name.
   */
  readonly agent?: string | undefined;
}

/** The names in {@link WorkOptions}. */
export const WORK_OPTION_NAMES = optionNames<WorkOptions>({
  concurrency: true,
  window: true,
  types: true,
  agent: true,
  ...HANDLER_OPTIONS,
  description: true,
  examples: true,
  tags: true,
  input: true,
  output: true,
  a2aCard: true,
});

/** A running worker. */
export interface Worker {
  readonly mailbox: string;
  /** Handlers that are running, including those that wait for sub-tasks. */
  readonly running: number;
  /**
   * Resolves after `close`. Rejects if the session ends before that, or the broker detaches the worker permanently. A
   * temporary denial by a policy does not reject it.
   */
  readonly closed: Promise<void>;
  /**
   * Stops taking tasks, requeues those that have not started, and lets running handlers finish. After `graceMs`
   * (default: 30 s) they are aborted, and their tasks are requeued. A task with steps is requeued between two
   * steps, from half of that time on. A task that only waits for sub-tasks is suspended at once if it can be replayed. Otherwise it is
   * requeued early if one of them waits for an answer, sleeps beyond that time, or has no worker in a mailbox that this hub has
   * served. Then it waits for the broker to acknowledge the results, for at most another
   * `graceMs` or 30 s, whichever is longer.
   */
  close(options?: { readonly graceMs?: number | undefined }): Promise<void>;
}

const CONCURRENCY = 10;
const GRACE_MS = 30_000;
const CLOSING = 'the worker is closing';
const LATE_TASKS =
  'the grace period has ended, so running tasks are aborted and requeued; set it above twice the longest step, or above the longest task without steps';
const LATE_PARENTS =
  'the grace period has ended, so tasks that wait for sub-tasks are aborted and requeued; the sub-tasks continue, and the next worker gets their results';
/** If no handler has started for this long, prefetched tasks are requeued for other workers. */
const STALLED_MS = 250;

/** Window and concurrency of a worker. */
interface Sizes {
  readonly concurrency: number;
  /** 0: the broker adapts it. */
  readonly window: number;
  /** Whether the worker may adapt the window, because none was set. */
  readonly prefetch: boolean;
}

/** How long an aborted handler may take to end before the next task starts in its place. */
const ABORT_GRACE_MS = 10_000;
/** The time limit of a task while it is deferred. It gets its own limit when it starts. */
const DEFERRED_MS = 24 * 3_600_000;

/** Derives window and concurrency from the options. @throws HubError `invalid`, naming the invalid option. */
export function sizesOf({ concurrency, window }: WorkOptions): Sizes {
  if (concurrency !== Infinity) count(concurrency, 'concurrency', 1);
  if (window !== Infinity) count(window, 'window');
  if (window === 0) return { window, concurrency: concurrency ?? Infinity, prefetch: false };
  const maxRunning = concurrency ?? window ?? CONCURRENCY;
  const wanted = window ?? maxRunning;
  if (wanted === Infinity) return { concurrency: maxRunning, window: 0, prefetch: false };
  return { concurrency: maxRunning, window: wanted, prefetch: window === undefined };
}

/** Options of a {@link TaskWorker}. */
export interface TaskWorkerOptions extends RunDependencies {
  readonly concurrency: number;
  readonly prefetch: boolean;
  /** Undefined: no tracing. */
  readonly traces: ClientTraces | undefined;
  readonly subtaskSender: SubtaskSender;
  readonly blockedWorkers: BlockedWorkers;
  /** Whether this client has, or has had, a worker for the mailbox. */
  readonly hasServed: (mailbox: string) => boolean;
}

/** Runs a handler for each delivered task. */
export class TaskWorker implements Worker, Receiver, ObservedWorker {
  readonly returns = true;
  readonly mailbox: string;
  readonly closed: Promise<void>;
  private readonly session: Session;
  private readonly handler: Handler;
  private readonly concurrency: number;
  private readonly clock: Clock;
  private readonly logger: Logger;
  private readonly traces: ClientTraces | undefined;
  private readonly reader = new TaskReader();
  private readonly prefetch: Prefetch | undefined;
  private readonly queue: Delivery[] = [];
  private readonly gate: StartGate;
  private readonly hold: MailboxHold;
  /** Queued tasks that wait for an aborted or resumed handler, or a probe. That wait must not use up their time limits. */
  private readonly deferred = new WeakSet<Delivery>();
  /** Number of tasks started so far. */
  private startedCount = 0;
  /** Number of aborted handlers that still have their slots. */
  private abortedJobs = 0;
  /** Set while prefetched tasks wait. */
  private stall: Timer | undefined;
  private readonly jobs = new ChurnMap<Delivery, Job>();
  private readonly waitingHandlers = new WaitingHandlers(() => this.pump());
  private readonly jobDeps: JobDependencies;
  private readonly blockedWorkers: BlockedWorkers;
  private readonly strandedParents: StrandedParents;
  private readonly end: PromiseWithResolvers<void>;
  private attachment: Attachment | undefined;
  private closing: Promise<void> | undefined;
  private finished: (() => void) | undefined;

  constructor(mailbox: string, handler: Handler, options: TaskWorkerOptions) {
    const { session, concurrency, prefetch, clock, logger, traces, blockedWorkers } = options;
    this.session = session;
    this.mailbox = mailbox;
    this.handler = handler;
    this.concurrency = concurrency;
    this.prefetch = prefetch ? new Prefetch(concurrency, clock) : undefined;
    this.gate = new StartGate(session.pacer, clock, () => this.pump());
    this.hold = new MailboxHold(session.settler, () => this.releaseQueue());
    this.clock = clock;
    this.logger = logger;
    this.traces = traces;
    const isUnthrottled = (): boolean =>
      this.attachment !== undefined && session.attachments.isUnthrottled(this.attachment);
    const abandonHandler = (job: RunningTask, error: unknown): void =>
      this.handlerEnded(job, this.failed, error);
    this.jobDeps = {
      ...options,
      mailbox,
      waitingHandlers: this.waitingHandlers,
      isUnthrottled,
      abandonHandler,
      grace: new GracePeriod(),
      limitedLog: new LimitedLog(logger, clock),
      requeue: (delivery) => {
        this.aborted(delivery, CLOSING);
        session.settler.released(delivery);
      },
    };
    this.blockedWorkers = blockedWorkers;
    this.strandedParents = new StrandedParents({ ...this.jobDeps, hasServed: options.hasServed });
    this.end = Promise.withResolvers();
    this.closed = this.end.promise;
    // Programs that ignore `closed` must not end with an unhandled rejection.
    this.closed.catch(() => {});
  }

  get running(): number {
    return this.jobs.size;
  }

  private get isFull(): boolean {
    return this.jobs.size - this.waitingHandlers.count >= this.concurrency;
  }

  requestCountsIfFull(): number[] {
    if (!this.isFull) return [];
    const withSlots = [...this.jobs.values()].filter(({ delivery }) => !this.waitingHandlers.has(delivery));
    return withSlots.map(({ requestCount }) => requestCount);
  }

  /** Subscribes. Rejects with the broker's refusal. */
  async attach(window: number, types: readonly string[], agent: string): Promise<void> {
    const spec = { mailbox: this.mailbox, window, types, listener: false, agent };
    const { attachment, attached } = this.session.attachments.attach(spec, this);
    this.attachment = attachment;
    // Handlers may start before `attached` resolves.
    this.blockedWorkers.add(this);
    const forget = (): void => this.blockedWorkers.remove(this);
    attached.then(() => this.closed).then(forget, forget);
    await attached;
  }

  deliver(deliveries: Delivery[]): void {
    for (const delivery of deliveries) this.queue.push(delivery);
    if (this.hold.isPending) return this.releaseQueue();
    this.pump();
    const waitsForAborted = this.abortedJobs > 0 && this.isFull;
    if (waitsForAborted || this.gate.isProbing) this.deferQueued();
    if (this.prefetch?.isAhead === true) this.watchForStall(this.prefetch);
  }

  aborted(delivery: Delivery, reason: string): void {
    const job = this.jobs.get(delivery);
    if (job !== undefined) {
      job.abort(new HubError('cancelled', reason));
      if (job.abortTimer !== undefined) return;
      job.abortTimer = this.clock.after(ABORT_GRACE_MS, () => this.abandon(delivery, reason));
      this.abortedJobs++;
      this.deferQueued();
      return;
    }
    const index = this.queue.indexOf(delivery);
    if (index >= 0) this.queue.splice(index, 1);
    this.session.settler.stopped(delivery);
  }

  lost(error: HubError): void {
    this.stall?.cancel();
    this.abortAll(error);
    // If only this attachment was lost, its tasks are still held. Release them without using an attempt.
    for (const delivery of [...this.queue.splice(0), ...this.heldJobs()])
      this.session.settler.released(delivery);
    if (this.closing === undefined) this.end.reject(error);
  }

  close(options: { readonly graceMs?: number | undefined } = {}): Promise<void> {
    const graceMs = graceOf(options, GRACE_MS, this.logger);
    this.jobDeps.grace.begin(this.clock.elapsed(), graceMs);
    this.closing ??= this.finish(graceMs);
    return this.closing;
  }

  private async finish(graceMs: number): Promise<void> {
    this.stall?.cancel();
    if (this.attachment !== undefined) this.session.attachments.detach(this.attachment);
    this.releaseQueue();
    for (const job of this.jobs.values()) job.workerStops();
    this.strandedParents.watch(this.jobs.values());
    if (this.jobs.size > 0)
      await withTimeout(this.clock, graceMs, new Promise<void>((resolve) => (this.finished = resolve)));
    this.strandedParents.stop();
    const late = this.heldJobs();
    if (late.length > 0 && graceMs > 0)
      this.logger.warn(
        {
          mailbox: this.mailbox,
          tasks: late.length,
          ids: late.map((one) => this.jobs.get(one)?.task?.id),
          graceMs,
        },
        late.every((one) => this.jobs.get(one)!.awaitedSubtasks.length > 0) ? LATE_PARENTS : LATE_TASKS,
      );
    this.abortAll(new HubError('cancelled', CLOSING));
    for (const delivery of late) this.session.settler.released(delivery);
    await this.session.settler.beforeClose(this.mailbox, graceMs);
    this.end.resolve();
  }

  private abortAll(why: HubError): void {
    for (const job of this.jobs.values()) {
      job.abort(why);
      job.abortTimer?.cancel();
    }
  }

  /** The running tasks that were not aborted. Aborted ones keep their slots until their handlers return. */
  private heldJobs(): Delivery[] {
    return [...this.jobs.keys()].filter(({ held }) => held);
  }

  private pump(): void {
    const { queue, gate, waitingHandlers } = this;
    while (!this.isFull && waitingHandlers.resumeNext());
    while (queue.length > 0 && !this.isFull && gate.admit()) this.begin(queue.shift()!);
    if (waitingHandlers.hasResumed && this.isFull) this.deferQueued();
  }

  private releaseQueue(): void {
    for (const delivery of this.queue.splice(0)) this.session.settler.released(delivery);
  }

  private deferQueued(): void {
    for (const delivery of this.queue) {
      if (this.deferred.has(delivery)) continue;
      this.deferred.add(delivery);
      this.session.leaseUpdates.extend(delivery, DEFERRED_MS);
    }
  }

  /** Requeues prefetched tasks when the handlers become slow. */
  private watchForStall(prefetch: Prefetch): void {
    if (this.queue.length === 0 || this.stall !== undefined) return;
    const { startedCount } = this;
    this.stall = this.clock.after(STALLED_MS, () => {
      this.stall = undefined;
      // Without a running handler, the process was only paused. A release would let later tasks overtake these.
      if (this.startedCount !== startedCount || this.jobs.size === 0) return this.watchForStall(prefetch);
      prefetch.reset();
      this.resize(prefetch.window);
      this.releaseQueue();
    });
  }

  private resize(window: number): void {
    if (this.attachment === undefined || this.closing !== undefined) return;
    this.session.attachments.resize(this.attachment, window);
  }

  private begin(delivery: Delivery): void {
    this.startedCount++;
    if (this.deferred.delete(delivery)) this.session.leaseUpdates.extend(delivery, 0);
    const job = new Job(this.jobDeps, delivery, this.blockedWorkers.requestCount);
    this.jobs.set(delivery, job);
    let value: unknown;
    try {
      const fields = this.reader.read(delivery.frame, delivery.start, delivery.end);
      const task = new ReceivedTask(fields, delivery.acceptedAtMs, this.session.transfers);
      job.task = task;
      job.mayHaveBudget = mayHaveBudget(fields.budget ?? 0, fields.parent);
      job.processing = this.traces?.process(task, delivery.attempt);
      const loading = fields.continuation && job.resume(fields.continuation);
      value = loading ? loading.then(() => this.callHandler(task, job)) : this.callHandler(task, job);
    } catch (error) {
      return this.handlerEnded(job, this.failed, error);
    }
    if (!isThenable(value)) return this.handlerEnded(job, this.completed, value);
    const finished = this.gate.suspended();
    value.then(
      (result) => {
        // An aborted handler may return partial output, which must not become the result.
        if (job.sawAbort) {
          discard(result);
          this.handlerEnded(job, this.failed, job.signal.reason);
        } else this.handlerEnded(job, this.completed, result);
        finished();
      },
      (error: unknown) => {
        this.handlerEnded(job, this.failed, error);
        finished();
      },
    );
  }

  private callHandler(task: ReceivedTask, job: Job): unknown {
    if (job.holdsForVersion()) return undefined;
    const { handler } = this;
    const { processing } = job;
    const run = (): unknown => logContext.run(job, runHandler, handler, task, job);
    return processing ? processing.run(run) : run();
  }

  /**
   * Settles the task with what the handler has returned or thrown, after its last write is acknowledged. A suspension
   * overrides that outcome, and missing output overrides both.
   */
  private handlerEnded(
    job: RunningTask,
    settle: (delivery: Delivery, outcome: unknown) => void | Promise<void>,
    outcome: unknown,
  ): void {
    // Even `instanceof` may throw for a thrown value, such as a revoked proxy.
    const returned = settle === this.failed ? undefined : outcome;
    if (job.isSettling) return discard(returned);
    const hidden = settle === this.failed ? undefined : job.failureBehind(outcome);
    if (hidden) return this.handlerEnded(job, this.failed, hidden.error);
    const { delivery } = job;
    const written = job.end(settle === this.failed ? { error: outcome } : undefined);
    if (written === undefined) return void settle(delivery, outcome);
    void written
      .then(
        () => (job.continuesLater ? this.continueLater(job) : settle(delivery, outcome)),
        (error: unknown) => this.failed(delivery, error),
      )
      .then(() => {
        discard(returned);
        this.pump();
      });
  }

  private continueLater({ delivery, heldReason, suspension, outageDelay }: RunningTask): void {
    const { settler } = this.session;
    if (heldReason !== undefined)
      settler.held(delivery, HOLD_DELAY_MS * (1 + this.jobDeps.random.float()), heldReason);
    else if (suspension !== undefined) settler.suspended(delivery, suspension);
    else settler.released(delivery, outageDelay?.afterMs, false, outageDelay?.error);
    this.done(delivery);
  }

  private readonly completed = (delivery: Delivery, returned: unknown): void | Promise<void> => {
    try {
      const value = forwarded(returned);
      if (value instanceof Upload) return this.uploadResult(delivery, value);
      const output = outputOf(value);
      if (output !== undefined && this.mustUpload(delivery, output))
        return this.uploadResult(delivery, upload(output.payload, { contentType: output.contentType }), {
          ...output.headers,
          ...AUTO_UPLOAD_HEADERS,
        });
      this.sendResult(delivery, output);
    } catch (error) {
      return this.failed(delivery, error);
    }
    this.done(delivery);
  };

  private mustUpload(delivery: Delivery, { payload }: TaskOutput): boolean {
    const { settler, transfers } = this.session;
    const limits = { taskBytes: settler.taskBytes, payloadBytes: transfers.payloadBytes };
    return needsUpload(delivery, payload.length, limits);
  }

  /** The task keeps its lease and its slot during the upload, which an abort stops. */
  private async uploadResult(
    delivery: Delivery,
    result: Upload,
    headers?: TaskOutput['headers'],
  ): Promise<void> {
    const job = this.jobs.get(delivery);
    if (job === undefined) return discard(result);
    try {
      const target = { mailbox: this.mailbox, isResult: true, parentMailbox: '' };
      const payloadRef = await this.session.transfers.upload(result, target, job.signal);
      const { contentType } = result;
      this.sendResult(delivery, { payload: new Uint8Array(0), payloadRef, contentType, headers });
      this.done(delivery);
    } catch (error) {
      this.failed(delivery, error);
    }
    this.pump();
  }

  private sendResult(delivery: Delivery, output: TaskOutput | undefined): void {
    const processing = this.jobs.get(delivery)?.processing;
    this.session.settler.completed(
      delivery,
      processing === undefined ? output : processing.withTraceHeaders(output),
    );
  }

  private readonly failed = (delivery: Delivery, error: unknown): void => {
    const job = this.jobs.get(delivery);
    job?.processing?.failed(error);
    const fields = { err: error, task: job?.task?.id, mailbox: this.mailbox, attempt: delivery.attempt };
    const failure = job?.failureOf(error) ?? failureOf(error);
    this.logFailure(delivery, failure, fields);
    const onExhausted = (): void => this.logger.error(fields, 'a task failed in its last attempt');
    if (failure.kind === 'later' && failure.holdMailbox) this.hold.release(delivery, failure.afterMs);
    else this.session.settler.threw(delivery, failure, onExhausted);
    this.done(delivery);
  };

  private logFailure({ held }: Delivery, failure: Failure, fields: LogFields): void {
    const { logger, limitedLog } = this.jobDeps;
    if (failure.kind === 'later') logger.debug(fields, 'a task is requeued with a delay');
    else if (!held) logger.debug(fields, 'an aborted handler has thrown');
    else if (failure.kind === 'permanent') logger.error(fields, 'a task failed permanently');
    else if (failure.outageMs !== undefined) limitedLog.log('warn', fields, 'a task has met an outage');
    else limitedLog.log('warn', fields, 'a task failed; it is retried if it has attempts left');
  }

  /** Frees the slot of an aborted handler that does not return. The broker frees its throttle slot at the same time. */
  private abandon(delivery: Delivery, reason: string): void {
    const job = this.jobs.get(delivery);
    this.logger.warn(
      { task: job?.task?.id, mailbox: this.mailbox, reason },
      'a handler ignores its aborted signal; its slot is given to the next task',
    );
    job?.processing?.failed(new HubError('cancelled', reason));
    this.done(delivery);
    this.pump();
  }

  private done(delivery: Delivery): void {
    const job = this.jobs.get(delivery);
    if (job?.abortTimer !== undefined) this.abortedJobs--;
    job?.abortTimer?.cancel();
    job?.processing?.end();
    this.jobs.delete(delivery);
    // The settlement has carried the cost.
    this.session.writes.costs.take(delivery);
    this.waitingHandlers.remove(delivery);
    if (this.prefetch?.finishedOne(this.session.maxWindow) === true) this.resize(this.prefetch.window);
    if (this.jobs.size === 0) this.finished?.();
  }
}

/** Closes the source of a result that is no longer needed. */
function discard(result: unknown): void {
  if (result instanceof Upload) result.source.close?.();
}
