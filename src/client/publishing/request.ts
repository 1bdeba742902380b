import { GENERATED_NAME_PREFIX } from '../../core/generated-name.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import type { TaskInfo } from '../queries/task-query.ts';
import { hasEnded } from '../queries/task-query.ts';
import { optionNames } from '../base/checks.ts';
import { TaskFailedError } from '../tasks/failures.ts';
import { guarded } from '../async/guarded.ts';
import type { Expectation, Inbox } from './inbox.ts';
import type { Logger } from '../base/logger.ts';
import type { Cancellation, OutgoingTask, TaskProgress, TaskResult } from '../tasks/messages.ts';
import type { ProxyCutDetector } from '../connection/proxy-cuts.ts';
import type { PublishOptions, RetryPredicate, TaskHandle } from '../session/publisher.ts';
import type { QuestionHandler, QuestionResponder } from './question-responder.ts';
import type { ProgressReaders } from '../events/progress-readers.ts';
import type { TaskPoller } from '../events/task-poller.ts';
import type { Semaphore } from '../async/semaphore.ts';
import { LostResultDetector } from './lost-result-detector.ts';

export { GENERATED_NAME_PREFIX };

/** Options of `Hub.request`. */
export interface RequestOptions extends PublishOptions {
  /**
   * Milliseconds to wait for the result. After that the task is cancelled, unless its result is kept. Default: no
   * limit.
   */
  readonly timeoutMs?: number | undefined;
  /** Aborts the request, and cancels the task unless its result is kept. */
  readonly signal?: AbortSignal | undefined;
  /** Called with each progress report. */
  readonly onProgress?: ((progress: TaskProgress) => unknown) | undefined;
  /**
   * Called with each question of the task or of a descendant, one at a time. The return value is the answer. An error
   * rejects the request, and cancels the task unless its result is kept. Under a policy, a question without
   * answerers is such an error, unless the caller has `manage`.
   */
  readonly onQuestion?: QuestionHandler | undefined;
}

/** The names of the options of `Hub.publish`. */
export const PUBLISH_OPTION_NAMES: ReadonlySet<string> = new Set(['durability', 'retry']);

/** The names in {@link RequestOptions}. */
export const REQUEST_OPTION_NAMES = optionNames<RequestOptions>({
  durability: true,
  timeoutMs: true,
  signal: true,
  onProgress: true,
  onQuestion: true,
});

/** The dependencies of a {@link Request}. */
export interface RequestDependencies {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Where results for the requester arrive. */
  readonly inbox: Inbox;
  /** Publishes the task, and retries for as long as `retry` allows. */
  readonly publish: (retry: RetryPredicate) => Promise<TaskHandle>;
  readonly cancel: (why: string) => Promise<Cancellation>;
  readonly lookupLimit: Semaphore;
  readonly poller: TaskPoller;
  readonly progressReaders: ProgressReaders;
  readonly proxyCuts: ProxyCutDetector;
  readonly lookUp: (includeResult: boolean) => Promise<TaskInfo | undefined>;
  /** Why the task can't continue by itself, as a suffix for an error message; '' if it can or the reason is unknown. */
  readonly explainWait: () => Promise<string>;
  /** Set if the request has `onQuestion`. */
  readonly responder: QuestionResponder | undefined;
  /** Collects a promise for each abandoned request, which resolves when its late result has been discarded. */
  readonly abandoned: Set<Promise<void>>;
}

/** Publishes a task and waits for its result, across restarts of the broker and the worker. */
export class Request {
  /** Settles when the broker has accepted or refused the task. */
  readonly published: Promise<TaskHandle>;
  private readonly task: OutgoingTask;
  private readonly options: RequestOptions;
  private readonly deps: RequestDependencies;
  private readonly completion = Promise.withResolvers<TaskResult>();
  private readonly expectation: Expectation;
  private readonly lostResultDetector: LostResultDetector;
  private readonly onProgress: (progress: TaskProgress) => void;
  private polling: Timer | undefined;
  /** The timestamps of the last report that was passed to `onProgress`, and of the last polled report. */
  private reportedAtMs = -1;
  private polledAtMs = -1;
  private isWanted = true;
  private isAccepted = false;
  /** Whether this request has created the task, so that the broker will push the result here. */
  private awaitsPush = false;
  /** Whether the result may be kept: because this request asks for that, or the first publisher of its id may have. */
  private mayBeKept: boolean;
  /** The last temporary refusal, while the task is not yet accepted. */
  private refusal: HubError | undefined;

  /** Publishes the task at once. */
  constructor(task: OutgoingTask, options: RequestOptions, deps: RequestDependencies) {
    const { clock, logger, inbox } = deps;
    const hasGeneratedId = !task.hasChosenId;
    this.task = task;
    this.mayBeKept = task.keepResult;
    this.options = options;
    this.deps = deps;
    this.onProgress = guarded(logger, 'onProgress', options.onProgress ?? (() => {}), task.id);
    this.expectation = {
      resolve: (result, isKept) => (isKept ? this.completion.resolve(result) : this.arrived(result)),
      reject: this.completion.reject,
      onProgress: (progress) => this.pushed(progress),
      isTentative: task.hasChosenId && task.parent === undefined,
    };
    this.lostResultDetector = new LostResultDetector(
      clock,
      hasGeneratedId,
      () => this.lookUp(),
      (state) => void this.fail(lostResultError(task, state)),
    );
    // A sub-task may run again under its id, so only the ack tells whether an earlier result is its own.
    inbox.expect(task.to, task.id, this.expectation, task.parent === undefined);
    const opened = inbox.open();
    this.published = deps.publish((error) => {
      this.refusal = error;
      return this.isWanted;
    });
    this.published.then(
      (handle) => this.accepted(handle),
      (error: HubError) => this.refused(error),
    );
    opened.catch((error: HubError) => {
      void this.fail(error);
      // The result could not be received.
      if (hasGeneratedId) this.cancel(error.message).catch(() => {});
    });
  }

  /** Waits for the result. Rejects as `Hub.request` does. */
  async result(): Promise<TaskResult> {
    const { timeoutMs, signal } = this.options;
    const abort = (): void => this.abandon(abortError(signal, this.task.keepResult));
    signal?.addEventListener('abort', abort, { once: true });
    const timer =
      timeoutMs === undefined ? undefined : this.deps.clock.after(timeoutMs, () => this.timeOut(timeoutMs));
    try {
      const result = await this.completion.promise;
      if (result.outcome !== 'succeeded' && result.outcome !== 'delivered') throw new TaskFailedError(result);
      return result;
    } finally {
      this.isWanted = false;
      timer?.cancel();
      this.lostResultDetector.cancel();
      this.polling?.cancel();
      this.deps.responder?.close();
      signal?.removeEventListener('abort', abort);
    }
  }

  /** Checks, a second after the publish, that the broker still knows the task. */
  verifyTask(): void {
    this.published.then(() => this.lostResultDetector.begin()).catch(() => {});
  }

  /** The broker pushes progress and the result only to the session that has created the task. Others poll. */
  private accepted({ duplicate }: TaskHandle): void {
    this.isAccepted = true;
    this.refusal = undefined;
    this.awaitsPush = duplicate === false;
    this.mayBeKept ||= duplicate === true;
    if (this.expectation.isTentative) this.deps.inbox.confirm(this.task.to, this.task.id, this.expectation);
    this.deps.responder?.run().catch((error: unknown) => this.answeringFailed(error));
    if (duplicate === false && this.task.hasChosenId) {
      // A sub-task is reported as new if its tree lacks it, although another task in its mailbox may have its id.
      const isSubtask = this.task.parent !== undefined;
      if (isSubtask && !this.task.hasDerivedId) this.lostResultDetector.begin();
      else this.lostResultDetector.beginLate(isSubtask);
    }
    if (duplicate === false || !this.isWanted) return;
    this.lostResultDetector.begin();
    if (this.task.parent !== undefined) this.deps.inbox.claim(this.task.to, this.task.id);
    // A kept result may be there already. If this fails, the next poll tries again.
    if (this.mayBeKept) this.lookUp().catch(() => {});
    if (this.mayBeKept || this.options.onProgress)
      this.polling = this.deps.poller.start((signal) => this.poll(signal));
  }

  /** A failure may have waited in the reply mailbox while its dead letter was replayed. */
  private arrived(result: TaskResult): void {
    const { keepResult, parent } = this.task;
    const isFailure = result.outcome === 'failed' || result.outcome === 'expired';
    if (isFailure && keepResult && parent === undefined && !this.awaitsPush)
      void this.resolveUnlessReplayed(result);
    else this.completion.resolve(result);
  }

  private async resolveUnlessReplayed(failure: TaskResult): Promise<void> {
    const { lookupLimit, lookUp, inbox } = this.deps;
    const info = await lookupLimit.run(() => lookUp(false)).catch(() => {});
    const wasReplayed = info !== undefined && (info.state === 'succeeded' || !hasEnded(info.state));
    if (!wasReplayed) this.completion.resolve(failure);
    else if (this.isWanted) inbox.expect(this.task.to, this.task.id, this.expectation, true);
  }

  private refused(error: HubError): void {
    // After a conflict of the id or the serial key, a result with that id belongs to another task.
    if (error.code === 'conflict') this.deps.inbox.withdraw(this.task.to, this.task.id, this.expectation);
    void this.fail(error);
  }

  /** Looks the task up, and then waits at the broker for its end, if possible. The next poll gets a kept result. */
  private async poll(signal: AbortSignal): Promise<boolean> {
    const before = this.polledAtMs;
    const info = await this.lookUp();
    if (info !== undefined && !hasEnded(info.state)) {
      const task = { mailbox: this.task.to, id: this.task.id };
      await this.deps.progressReaders.read(task, (progress) => this.polled(progress), signal);
    }
    return this.polledAtMs !== before;
  }

  private pushed(progress: TaskProgress): void {
    // A poll has overtaken this report.
    if (progress.updatedAtMs <= this.polledAtMs) return;
    this.reportedAtMs = progress.updatedAtMs;
    this.onProgress(progress);
  }

  private polled(progress: TaskProgress): void {
    if (progress.updatedAtMs <= this.reportedAtMs || !this.isWanted) return;
    this.reportedAtMs = this.polledAtMs = progress.updatedAtMs;
    this.onProgress(progress);
  }

  private async lookUp(): Promise<TaskInfo | undefined> {
    const { lookupLimit, lookUp } = this.deps;
    const info = await lookupLimit.run(async () => (this.isWanted ? lookUp(this.mayBeKept) : undefined));
    if (info?.progress) this.polled(info.progress);
    // A dead letter's stored result lacks the payload of the pushed one, so wait for the push until the next lookup.
    if (info?.state === 'dead' && this.awaitsPush) this.awaitsPush = false;
    else if (info?.result) this.deps.inbox.resolveKept(info.result);
    return info;
  }

  private answeringFailed(error: unknown): void {
    if (!this.isWanted) return;
    this.completion.reject(error);
    this.abandon(new HubError('cancelled', `the requester can't answer questions: ${messageOf(error)}`));
  }

  private timeOut(ms: number): void {
    if (this.refusal !== undefined) return this.abandon(notAccepted(this.task, ms, this.refusal));
    const cut = this.isAccepted ? undefined : this.deps.proxyCuts.causeWithin(ms);
    if (cut !== undefined) return this.abandon(timeoutError(this.task, ms, ` (${cut})`));
    void this.deps.explainWait().then((why) => this.abandon(timeoutError(this.task, ms, why)));
  }

  /** Ends the wait. Cancels the task unless its result is kept, in which case it may be requested again. */
  private abandon(error: HubError): void {
    const dropped = this.fail(error);
    if (dropped === undefined || this.task.keepResult) return;
    const { abandoned } = this.deps;
    const cancelled = this.cancel(error.message).then((outcome) =>
      outcome === 'not_found' ? undefined : dropped,
    );
    const ended = Promise.race([cancelled, dropped])
      .catch(() => {})
      .finally(() => abandoned.delete(ended));
    abandoned.add(ended);
  }

  /** Ends the wait. Resolves when a late result has arrived and was dropped; undefined if there will be none. */
  private fail(error: HubError): Promise<void> | undefined {
    const { to, id, requester } = this.task;
    this.completion.reject(
      requester.startsWith(GENERATED_NAME_PREFIX) ? withAdvice(error, requester) : error,
    );
    return this.deps.inbox.forget(to, id, this.expectation);
  }

  /**
   * Waits for the publish to settle first. Even after a failed publish, the task may have been accepted. After a
   * conflict, the id is another task's.
   */
  private cancel(why: string): Promise<Cancellation> {
    return this.published.then(
      () => this.deps.cancel(why),
      (error: HubError) => (error.code === 'conflict' ? 'not_found' : this.deps.cancel(why)),
    );
  }
}

/** The error of a request that was aborted by its signal. */
export function abortError(signal: AbortSignal | undefined, taskContinues: boolean): HubError {
  const then = taskContinues ? 'continues' : 'is being cancelled';
  return new HubError('cancelled', `the request was aborted, and its task ${then}`, {
    cause: signal?.reason as unknown,
  });
}

/** If a policy refuses the generated requester name, adds the advice to set a name. */
function withAdvice(error: HubError, requester: string): HubError {
  const { code, message } = error;
  if (code !== 'permission' || !message.includes(requester)) return error;
  const advice = 'name the requester: --requester, --agent for mcp, or the option agent in the SDK';
  return new HubError(code, `${advice} (${message})`, { field: 'task.requester', cause: error });
}

function notAccepted({ id, to }: OutgoingTask, ms: number, refusal: HubError): HubError {
  const { message, limit } = refusal;
  const text = `task ${id} for ${to} was not accepted within ${ms} ms: ${message}`;
  return new HubError('deadline', text, { limit, cause: refusal });
}

function timeoutError({ id, to, keepResult }: OutgoingTask, ms: number, why: string): HubError {
  const then = keepResult ? 'the task continues, so request it again' : 'its task is being cancelled';
  return new HubError('deadline', `task ${id} for ${to} had no result within ${ms} ms${why}; ${then}`);
}

function lostResultError({ id, to, keepResult }: OutgoingTask, state: string | undefined): HubError {
  if (state === undefined) {
    return new HubError(
      'aborted',
      `task ${id} for ${to} is lost: the broker no longer knows it; request it again`,
    );
  }
  const advice = keepResult
    ? 'use a new id only if the task may run again'
    : 'set keepResult on requests that you may repeat, because a new id runs the task again';
  return new HubError(
    'conflict',
    `task ${id} for ${to} has ended (${state}), and its result is not kept; ${advice}`,
    {
      field: 'task.id',
    },
  );
}
