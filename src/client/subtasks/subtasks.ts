import { AsyncLocalStorage } from 'node:async_hooks';
import type { Context } from '@opentelemetry/api';
import { HubError, toHubError } from '../../std/errors.ts';
import { SlotChange } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { checkIsTask, checkOptionNames, invalidField, name, optionNames } from '../base/checks.ts';
import { truncated } from '../base/text.ts';
import type { Delivery } from '../connection/delivery.ts';
import type { Contract } from '../contracts/contract.ts';
import { withValue } from '../contracts/results.ts';
import { storedFailures, TaskFailedError } from '../tasks/failures.ts';
import type { LeaseWriter } from '../session/lease-writer.ts';
import type { OutgoingTask, ReceivedTask, TaskInput, TaskResult } from '../tasks/messages.ts';
import { durabilityNumber } from '../tasks/messages.ts';
import type { PublishOptions, RetryPredicate, TaskHandle } from '../session/publisher.ts';
import type { RequestOptions } from '../publishing/request.ts';
import { abortError, PUBLISH_OPTION_NAMES, REQUEST_OPTION_NAMES } from '../publishing/request.ts';
import { downloaded, isAutoUploaded } from '../transfers/large-results.ts';
import { Upload } from '../values/upload.ts';
import { wellFormed } from '../values/payload.ts';
import type { CleanupOptions } from './cleanup.ts';
import { cleanupOutcomesOf } from './cleanup.ts';
import { SubtaskIds } from './subtask-ids.ts';
import type { WaitingHandlers } from './waiting-handlers.ts';
import type { IdDerivation } from '../publishing/task-sender.ts';
import { lateCallError } from '../tasks/late-call.ts';
import type { Processing } from '../tasks/traces.ts';

/** A sub-task. Its id is derived, and its parent is the running task. */
export type SubtaskInput = Omit<TaskInput, 'id' | 'parent' | 'repeat'>;

/** The options that `context.request` and `context.publish` add to those of the hub. */
export interface SubtaskOptions {
  /**
   * Identifies the sub-task among those of its parent in the same mailbox. Set it if the encoded payload may differ
   * between attempts. Default: the type and the encoded payload identify it, and equal calls are numbered.
   */
  readonly key?: string | undefined;
  /** The sub-task outlives even a failed parent, does not get its deadline, and is the root of its own sub-tasks. */
  readonly detached?: boolean | undefined;
  /** Whether a sub-task without a fairness key gets the key and the weight of its parent. Default: true. */
  readonly inheritFairnessKey?: boolean | undefined;
}

/** Options of `context.request`. A timeout or an abort ends only the wait. */
export interface SubtaskRequestOptions extends RequestOptions, SubtaskOptions {}

/** Options of `context.publish`. */
export interface SubtaskPublishOptions extends PublishOptions, SubtaskOptions {
  /** Whether temporary refusals are retried. Default: true. */
  readonly retry?: boolean | undefined;
}

/** What sub-tasks need of the connection. Spans are children of `trace`. */
export interface SubtaskSender {
  /** Validates a task that is only published, and gives it the id that `idOf` returns. */
  prepare(task: TaskInput, idOf: IdDerivation): OutgoingTask;
  /** The same for a task whose result is wanted, so that it gets a requester. The options are validated, too. */
  prepareRequest(task: TaskInput, options: RequestOptions, idOf: IdDerivation): OutgoingTask;
  /** The sub-task with this id, without its upload. The broker acknowledges it only as a duplicate. */
  duplicateOf(task: OutgoingTask, id: string): OutgoingTask;
  publish(
    task: OutgoingTask,
    durability: number,
    retry: RetryPredicate,
    trace?: Context,
    uploadSignal?: AbortSignal,
  ): Promise<TaskHandle>;
  request(
    task: OutgoingTask,
    options: RequestOptions,
    trace: Context | undefined,
    onPublish: (published: Promise<TaskHandle>) => void,
  ): Promise<TaskResult>;
}

/** The running body of a step that starts sub-tasks. */
export interface ParentStep {
  readonly id: string;
  readonly name: string;
  readonly isClosed: boolean;
  readonly span: Processing | undefined;
  subtaskIds: SubtaskIds | undefined;
}

/** The running task whose handler starts sub-tasks. */
export interface ParentJob {
  readonly task: ReceivedTask;
  readonly delivery: Delivery;
  readonly trace: Context | undefined;
  /** Fails or holds the task. */
  readonly mistake: (message: string) => void;
  /** Whether the mailbox is known to have no throttle. */
  readonly isUnthrottled: () => boolean;
  /** Whether an earlier delivery may have created sub-tasks, and the cluster supports `duplicateOnly`. */
  readonly mayHaveSubtasks: () => boolean;
  /** @throws HubError `precondition` if the handler has ended. */
  readonly checkRunning: (method: string) => void;
  readonly writer: () => LeaseWriter;
  /** The step that the caller is part of, if any. */
  readonly step: () => ParentStep | undefined;
}

/** A sub-task before its validation. */
interface Child {
  readonly input: TaskInput;
  readonly ids: SubtaskIds;
  readonly key: string;
  readonly trace: Context | undefined;
}

/** A validated sub-task. */
export interface PreparedSubtask {
  child: OutgoingTask;
  /** Undefined if it depends on an upload. */
  readonly id: string | undefined;
  /** The option `key`, or ''. */
  readonly key: string;
  readonly trace: Context | undefined;
  /** Whether it has a key and an upload, which an earlier delivery may have sent. */
  readonly mayExist: boolean;
  /** Gets the broker's answer to the publish before the handler does, and before the task is settled. */
  onAnswer?: (answer: TaskHandle | HubError) => unknown;
  /** Validates the result of a request. */
  readonly contract?: Contract | undefined;
  /** These two are for a publish. */
  readonly durability?: number;
  readonly retry?: boolean | undefined;
}

/** Between its two calls, a request only waits for its sub-task. */
export interface RequestObserver {
  readonly onAccepted: (handle: TaskHandle) => void;
  readonly onResult: () => void;
}

/** The accepted sub-task of a pending request. */
export interface RequestedSubtask {
  readonly mailbox: string;
  readonly id: string;
  /** The step that has made the request, if any. */
  readonly step: ParentStep | undefined;
  /** Whether the request has a timeout or a callback. */
  readonly needsWorker: boolean;
}

/** See `agenthub.v1.TaskParent.key`. The id derives from the whole key. */
const MAX_SHOWN_KEY_BYTES = 256;

const SUBTASK = optionNames<SubtaskOptions>({ key: true, detached: true, inheritFairnessKey: true });
const REQUEST = new Set([...REQUEST_OPTION_NAMES, ...SUBTASK]);
const PUBLISH = new Set([...PUBLISH_OPTION_NAMES, ...SUBTASK]);

/**
 * The sub-tasks of one delivery. While a request is pending, the handler has no slot, neither in the worker nor at the
 * broker. The request that ends last gets both back before the handler sees its outcome.
 */
export class Subtasks {
  private readonly job: ParentJob;
  private readonly sender: SubtaskSender;
  private readonly waitingHandlers: WaitingHandlers;
  private readonly ids: SubtaskIds;
  /** The pending requests, and the publishes that are retried. */
  private readonly requests = new Set<AbortController>();
  private readonly requested = new Map<AbortController, RequestedSubtask>();
  private readonly publishes = new Set<Promise<unknown>>();
  /** In a retry: whether each sub-task existed before this attempt, by id. */
  private readonly existedBefore = new Map<string, boolean>();
  /** Set while the last request waits for the slots. */
  private resumption: PromiseWithResolvers<void> | undefined;
  /** Why all waits have ended. */
  private stopReason: Error | undefined;
  private isAborted = false;
  private hasEnded = false;
  /** Stops the uploads of `publish` after an abort. */
  private uploads: AbortController | undefined;

  constructor(job: ParentJob, sender: SubtaskSender, waitingHandlers: WaitingHandlers) {
    this.job = job;
    this.sender = sender;
    this.waitingHandlers = waitingHandlers;
    this.ids = new SubtaskIds(job.task.mailbox, job.task.id, job.delivery.acceptedAtMs);
  }

  /** The sub-tasks of the pending requests, in the order of their acceptance. */
  get pending(): RequestedSubtask[] {
    return [...this.requested.values()];
  }

  /** Ends all waits, because the delivery can't succeed. The sub-tasks continue, for the next delivery. */
  abort(reason: Error): void {
    this.isAborted = true;
    this.uploads?.abort(reason);
    // The handler runs again, to unwind.
    if (this.stopReason === undefined) this.waitingHandlers.remove(this.job.delivery);
    this.stop(reason);
  }

  /** Ends all waits, because the handler has ended. Resolves when the broker has answered all publishes. */
  async end(): Promise<void> {
    this.hasEnded = true;
    if (this.requests.size > 0 || this.resumption !== undefined)
      this.stop(new HubError('cancelled', 'the handler ended before its request'));
    await Promise.all(this.publishes);
  }

  /** Validates a request, and derives the id of its sub-task. */
  prepareRequest(task: SubtaskInput, options: SubtaskRequestOptions): PreparedSubtask {
    this.job.checkRunning('request');
    // With a writer, the result of an aborted handler is discarded, even if it catches the error below.
    this.job.writer();
    this.checkNotStopped();
    checkOptionNames(options, REQUEST);
    const given = this.childOf('request', task, options);
    const child = this.sender.prepareRequest({ ...given.input, keepResult: true }, options, this.idOf(given));
    const answersQuestions = options.onQuestion !== undefined;
    return this.preparedOf(
      { ...child, parent: { ...child.parent!, answersQuestions, privateId: true } },
      given,
    );
  }

  /** Like {@link prepareRequest}, for `publish`. */
  preparePublish(task: SubtaskInput, options: SubtaskPublishOptions): PreparedSubtask {
    this.job.checkRunning('publish');
    this.checkNotStopped();
    checkOptionNames(options, PUBLISH);
    const durability = durabilityNumber(options.durability);
    const given = this.childOf('publish', task, options);
    return {
      ...this.preparedOf(this.outgoingOf(given.input, this.idOf(given)), given),
      durability,
      retry: options.retry,
    };
  }

  /** Like {@link prepareRequest}, for `cleanup`. */
  prepareCleanup(task: SubtaskInput, options: CleanupOptions): PreparedSubtask {
    this.job.checkRunning('cleanup');
    this.checkNotStopped();
    const cleanupOn = cleanupOutcomesOf(options);
    const given = this.childOf('cleanup', task, { key: options.key, detached: true });
    if (task.payload instanceof Upload)
      throw invalidField('task.payload', "of a cleanup can't be an upload()");
    const child = this.outgoingOf(given.input, this.idOf(given, 'nextCleanup'));
    return this.preparedOf({ ...child, parent: { ...child.parent!, cleanupOn } }, given);
  }

  /** Publishes a sub-task, and waits for its result without a slot. */
  async sendRequest(
    prepared: PreparedSubtask,
    options: RequestOptions,
    observer?: RequestObserver,
  ): Promise<TaskResult> {
    const { child, trace, onAnswer, contract, mayExist } = prepared;
    const writer = this.job.writer();
    // The connection calls it, and what it emits must belong to the caller's step.
    const onProgress = options.onProgress && AsyncLocalStorage.bind(options.onProgress);
    const request = new AbortController();
    const signal = options.signal ? AbortSignal.any([request.signal, options.signal]) : request.signal;
    let isWaiting = true;
    const step = this.job.step();
    const needsWorker = (options.timeoutMs ?? options.onQuestion ?? onProgress) !== undefined;
    const onAccepted = (handle: TaskHandle): void => {
      if (!isWaiting) return;
      this.requested.set(request, { mailbox: child.to, id: handle.id, step, needsWorker });
      observer?.onAccepted(handle);
    };
    const onPublish = (published: Promise<TaskHandle>): void => this.track(published, onAnswer, onAccepted);
    this.beginWait(request, writer);
    let result: TaskResult;
    try {
      const sent = mayExist ? await this.withoutSentUpload(prepared) : child;
      if (mayExist && signal.aborted) {
        sent.upload?.source.close?.();
        throw abortError(signal, true);
      }
      result = await this.sender.request(sent, { ...options, signal, onProgress }, trace, onPublish);
    } catch (error) {
      if (error instanceof TaskFailedError && this.existedBefore.get(error.result.taskId))
        storedFailures.add(error);
      throw error;
    } finally {
      isWaiting = false;
      this.requested.delete(request);
      observer?.onResult();
      const slots = this.endWait(request, writer);
      if (slots) await slots;
      this.checkNotStopped();
    }
    return isAutoUploaded(result)
      ? downloaded(result, (whole) => withValue(whole, contract))
      : withValue(result, contract);
  }

  /** Publishes a sub-task or a cleanup. */
  async sendPublish(prepared: PreparedSubtask): Promise<TaskHandle> {
    const { child, trace, onAnswer, mayExist, durability = 0, retry = true } = prepared;
    const signal = child.upload && AbortSignal.any([(this.uploads ??= new AbortController()).signal]);
    let wait: AbortController | undefined;
    const shouldRetry = (): boolean => {
      if (!retry || this.isAborted) return false;
      // The tasks that fill the mailbox may need this handler's slot.
      if (wait === undefined) this.beginWait((wait = new AbortController()), this.job.writer());
      return true;
    };
    const send = (task: OutgoingTask): Promise<TaskHandle> =>
      this.sender.publish(task, durability, shouldRetry, trace, signal);
    const published = mayExist ? this.withoutSentUpload(prepared).then(send) : send(child);
    this.track(published, onAnswer);
    try {
      return await published;
    } finally {
      if (wait !== undefined) await this.endWait(wait, this.job.writer());
    }
  }

  /** Gives up the slot as a request does, for a wait that ends by itself after an abort. */
  async withoutSlot(until: () => Promise<void>): Promise<void> {
    if (this.stopReason !== undefined || this.hasEnded) return until();
    const [wait, writer] = [new AbortController(), this.job.writer()];
    this.beginWait(wait, writer);
    await until().finally(() => this.endWait(wait, writer));
  }

  private beginWait(wait: AbortController, writer: LeaseWriter): void {
    if (this.requests.add(wait).size === 1) this.releaseSlot(writer);
  }

  /** After the last wait, returns a promise that resolves when the handler has its slots again. */
  private endWait(wait: AbortController, writer: LeaseWriter): Promise<void> | undefined {
    this.requests.delete(wait);
    const needsSlots = this.requests.size === 0 && this.stopReason === undefined && !this.hasEnded;
    return needsSlots ? this.acquireSlot(writer) : undefined;
  }

  private childOf(method: string, task: TaskInput, options: SubtaskOptions): Child {
    checkIsTask(task);
    if (task.id) throw invalidField('task.id', "can't be set for a sub-task; use the option key");
    if (task.parent) throw invalidField('task.parent', "can't be set here; the parent is the running task");
    if (task.repeat) throw invalidField('task.repeat', "can't be set for a sub-task");
    const key = name(options.key ?? '', 'key');
    const { mailbox, id, fairnessKey, fairnessWeight } = this.job.task;
    const inherits = options.inheritFairnessKey !== false && !task.fairnessKey;
    const step = this.job.step();
    if (step?.isClosed) throw lateCallError(method, this.job.task, step.name);
    const ids = step
      ? (step.subtaskIds ??= new SubtaskIds(mailbox, id, this.job.delivery.acceptedAtMs, step.id))
      : this.ids;
    return {
      input: {
        ...task,
        payload: wellFormed(task.payload),
        ...(inherits && { fairnessKey, fairnessWeight: task.fairnessWeight ?? fairnessWeight }),
        parent: { mailbox, id, detached: options.detached },
      },
      ids,
      key,
      trace: step ? step.span?.context : this.job.trace,
    };
  }

  private preparedOf(child: OutgoingTask, { ids, key, trace }: Child): PreparedSubtask {
    if (key === '') return { child, id: child.upload ? undefined : child.id, key, trace, mayExist: false };
    const id = child.upload ? ids.next(child, key) : child.id;
    // Only its checksum shows whether a second upload with the key is a mistake.
    const mayExist = child.upload !== undefined && !ids.hasCall(id) && this.job.mayHaveSubtasks();
    const parent = { ...child.parent!, hasKey: true, key: truncated(key, MAX_SHOWN_KEY_BYTES) };
    return { child: { ...child, parent }, id, key, trace, mayExist };
  }

  /** Resolves with the sub-task, which lacks its upload if the broker already has that sub-task. Never rejects. */
  private async withoutSentUpload({ child, id, trace }: PreparedSubtask): Promise<OutgoingTask> {
    const duplicate = this.sender.duplicateOf(child, id!);
    // A request changes nothing in the tree, while a publish lets the sub-task outlive its parent.
    const probe = { ...duplicate, parent: { ...duplicate.parent!, privateId: true } };
    try {
      await this.sender.publish(probe, 0, () => !this.isAborted, trace);
    } catch {
      return child;
    }
    child.upload!.source.close?.();
    return duplicate;
  }

  private outgoingOf(input: TaskInput, idOf: IdDerivation): OutgoingTask {
    // The broker keeps a result only for a requester.
    return input.keepResult
      ? this.sender.prepareRequest(input, {}, idOf)
      : this.sender.prepare({ ...input, requester: input.requester ?? '' }, idOf);
  }

  private idOf({ ids, key }: Child, method: 'next' | 'nextCleanup' = 'next'): IdDerivation {
    return (child) => {
      const id = ids[method](child, key);
      if (key !== '' && ids.conflicts(id, child))
        this.job.mistake(
          `key ${JSON.stringify(key)} is used by two different sub-tasks in ${JSON.stringify(child.to)}; give each its own key`,
        );
      return id;
    };
  }

  /** The broker refuses the sub-task of a task that has ended, so the settlement waits for this publish. */
  private track(
    published: Promise<TaskHandle>,
    onAnswer: PreparedSubtask['onAnswer'],
    onAccepted?: (handle: TaskHandle) => unknown,
  ): void {
    const answered: Promise<unknown> = published
      .then(
        (handle) => {
          this.accepted(handle);
          onAnswer?.(handle);
          onAccepted?.(handle);
        },
        (error: unknown) => onAnswer?.(toHubError(error)),
      )
      .then(() => this.publishes.delete(answered));
    this.publishes.add(answered);
  }

  private accepted({ id, duplicate }: TaskHandle): void {
    if (this.job.delivery.attempt > 1 && !this.existedBefore.has(id))
      this.existedBefore.set(id, duplicate === true);
  }

  private releaseSlot(writer: LeaseWriter): void {
    // A request that waits for the slots is no longer the last one, and continues without them.
    this.resume();
    this.waitingHandlers.add(this.job.delivery);
    writer.changeSlot(SlotChange.RELEASE).catch((error: Error) => this.abort(error));
  }

  private acquireSlot(writer: LeaseWriter): Promise<void> {
    const resumption = (this.resumption = Promise.withResolvers());
    const requestSlot = (): void => {
      if (this.resumption === resumption) this.waitingHandlers.requestSlot(this.job.delivery, this.resume);
    };
    const stored = writer.changeSlot(SlotChange.ACQUIRE);
    stored.catch((error: Error) => this.abort(error));
    // Only a throttle can refuse the slot.
    if (this.job.isUnthrottled() && !writer.hasStopped) requestSlot();
    else stored.then(requestSlot, () => {});
    return resumption.promise;
  }

  private readonly resume = (): void => {
    this.resumption?.resolve();
    this.resumption = undefined;
  };

  private stop(reason: Error): void {
    this.stopReason ??= reason;
    for (const request of this.requests) request.abort(reason);
    this.resume();
  }

  private checkNotStopped(): void {
    if (this.stopReason !== undefined) throw this.stopReason;
  }
}
