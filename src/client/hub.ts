import type { DescMessage, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type { Context } from '@opentelemetry/api';
import { noBrokerMessage } from '../core/placement/pools.ts';
import { HubError, unless } from '../std/errors.ts';
import { BoundedCache } from '../std/collections/bounded-cache.ts';
import type { Progress } from '../wire/gen/agenthub/v1/task_pb.ts';
import { Admin } from '../wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../wire/gen/agenthub/v1/broker_pb.ts';
import { brand } from './brand.ts';
import type { AnswerOptions, AnswerOutcome } from './publishing/answer.ts';
import { sendInput } from './publishing/answer.ts';
import type { BatchHandler } from './workers/batch-worker.ts';
import { BatchWorker } from './workers/batch-worker.ts';
import { BlockedWorkers } from './workers/blocked-workers.ts';
import type { AgentCard } from './queries/card.ts';
import { cardOf } from './queries/card.ts';
import type { TaskQuery } from './queries/task-query.ts';
import { listAllTasks, QUERY, TaskInfo } from './queries/task-query.ts';
import {
  invalidField,
  checkHandler,
  checkIsTask,
  checkIsTaskRef,
  checkList,
  checkOptionNames,
  checkSignal,
  checkTimeout,
  name,
  optionNames,
} from './checks.ts';
import type { Throttle, ThrottleLimit } from './queries/controls.ts';
import { listThrottles, setThrottle } from './queries/controls.ts';
import type { EraseOptions, Erasure, ErasureSelector, ErasureWaitOptions } from './queries/erasures.ts';
import { ErasureClient } from './queries/erasures.ts';
import type { TaskRef } from './events/event-reader.ts';
import { isCancelledByCaller } from './failures.ts';
import { checkStreamsLevel, requestRefusal } from './connection/feature-level.ts';
import { guarded, ignorableIf } from './async/guarded.ts';
import { Inbox } from './publishing/inbox.ts';
import { Listener } from './workers/listener.ts';
import type { Transport, UnaryMethod } from './connection/link.ts';
import type { Mailbox } from './mailboxes.ts';
import { nameOf, taskMailboxName, typesOf } from './mailboxes.ts';
import type { Cancellation, OutgoingTask, Payload, ReceivedTask, TaskInput, TaskResult } from './messages.ts';
import { cancellationOf, durabilityNumber, checkSupported, fieldsOf, TaskProgress } from './messages.ts';
import type { BatchOutcome, RetryPredicate, TaskHandle } from './publishing/publisher.ts';
import { RegistryClient } from './queries/registry.ts';
import type { JsonSchema, Schema } from './values/schema.ts';
import type { SessionOptions, SessionState } from './connection/session.ts';
import { Session } from './connection/session.ts';
import type { PublishOptions, RequestOptions } from './publishing/request.ts';
import {
  abortError,
  GENERATED_NAME_PREFIX,
  PUBLISH_OPTION_NAMES,
  REQUEST_OPTION_NAMES,
} from './publishing/request.ts';
import { Requests } from './publishing/requests.ts';
import type { IdDerivation, SubtaskSender } from './workers/subtasks.ts';
import type { RunDependencies } from './steps/host.ts';
import { stepDefaultsOf } from './steps/retry-policy.ts';
import type { TaskStep } from './steps/task-steps.ts';
import { listSteps, wakeTask } from './steps/task-steps.ts';
import type { SearchFilters } from './queries/task-search.ts';
import { TaskSearch } from './queries/task-search.ts';
import type { EventsOptions, StreamOptions, TaskStreamDependencies } from './events/task-stream.ts';
import { EVENTS_OPTION_NAMES, STREAM_OPTION_NAMES, TaskStream } from './events/task-stream.ts';
import type { TaskTree } from './queries/task-tree.ts';
import { taskTreeOf } from './queries/task-tree.ts';
import { downloaded, isAutoUploaded } from './transfers/large-results.ts';
import { TaskUploads } from './transfers/task-uploads.ts';
import type { ClientTraces } from './traces.ts';
import type { TypedHandler } from './workers/typed-handler.ts';
import { withValidation } from './workers/typed-handler.ts';
import type { TaskEvent } from './events/watcher.ts';
import { WaitWarnings } from './publishing/wait-warnings.ts';
import { Watcher } from './events/watcher.ts';
import { withTimeout } from '../std/timeout.ts';
import type { Handler, Worker, WorkOptions } from './workers/worker.ts';
import { sizesOf, TaskWorker, WORK_OPTION_NAMES } from './workers/worker.ts';

/** How many caller-chosen task ids are remembered as published by this connection. */
const MAX_CHOSEN_IDS = 10_000;
/** Above this many requesters, idle ones are evicted, because a broker limits the agents of a session. */
const MAX_REQUESTERS = 1_000;

interface BatchOptions extends Pick<WorkOptions, 'window' | 'types' | 'agent'> {
  /** Whether the handler reads uploaded payloads. Default: false, so their tasks fail permanently. */
  readonly largePayloads?: boolean | undefined;
}

const PUBLISH_BATCH = optionNames<PublishOptions>({ durability: true });
const WORK_BATCH = optionNames<BatchOptions>({ window: true, types: true, agent: true, largePayloads: true });
const LISTEN = optionNames<Pick<WorkOptions, 'types' | 'agent'>>({ types: true, agent: true });
const WATCH = optionNames<Pick<WorkOptions, 'types'>>({ types: true });

/** Options of a {@link Hub}. */
export interface HubOptions
  extends Omit<SessionOptions, 'onProgress'>, Pick<RunDependencies, 'steps' | 'skipsRetryDelays'> {
  /** The default requester of tasks and name of workers; empty: none. */
  readonly agent: string;
  /** Timeout of unary calls, in milliseconds. */
  readonly callMs: number;
  /** Default: no tracing. */
  readonly traces?: ClientTraces | undefined;
}

const GRACE_MS = 10_000;
/** How long `close` waits for the results of cancelled requests, which would otherwise stay in the reply mailbox. */
const ABANDONED_WAIT_MS = 1_000;

/**
 * A connection to AgentHub, for any number of agents. Created by `connect`.
 *
 * It reconnects automatically; workers, requests and publishes continue on the new connection.
 */
export class Hub implements AsyncDisposable {
  private readonly options: HubOptions;
  private readonly session: Session;
  private readonly streamDeps: TaskStreamDependencies;
  private readonly registry: RegistryClient;
  private readonly erasures: ErasureClient;
  private readonly inboxes = new Map<string, Inbox>();
  private readonly workers = new Set<Worker | BatchWorker | Watcher>();
  /** The most recent caller-chosen task ids. */
  private readonly chosenIds = new BoundedCache<true>(MAX_CHOSEN_IDS);
  private readonly requests: Requests;
  private readonly uploads: TaskUploads;
  private readonly blockedWorkers: BlockedWorkers;
  private readonly subtaskSender: SubtaskSender = {
    prepare: (task, idOf) => this.prepareTask(task, idOf),
    prepareRequest: (task, options, idOf) => this.prepareRequest(task, options, idOf),
    publish: (task, durability, retry, trace, signal) => this.send(task, durability, retry, trace, signal),
    request: (task, options, trace, onPublish) => this.runRequest(task, options, trace, onPublish),
  };
  private closing: Promise<void> | undefined;

  constructor(transport: Transport, options: HubOptions) {
    this.options = options;
    const changed = guarded(options.logger, 'onStateChange', options.onStateChange);
    this.session = new Session(transport, {
      ...options,
      onStateChange: (state, why) => {
        // The broker may have lost the tasks of pending requests.
        if (state === 'connected') this.requests.verifyTasks();
        // An inbox that only reads progress has no attachment through which it would be notified.
        if (state === 'closed' && why) for (const inbox of this.inboxes.values()) inbox.lost(why);
        changed(state, why);
      },
      onProgress: (progress) => this.progressed(progress),
    });
    const { session } = this;
    const waitWarnings = new WaitWarnings({ ...options, session, lookUp: (task) => this.getTask(task) });
    this.streamDeps = { ...options, session, waitWarnings };
    this.requests = new Requests({
      ...this.streamDeps,
      inboxOf: (requester) => this.inbox(requester),
      publish: (task, durability, retry, parent) => this.send(task, durability, retry, parent),
      lookUp: ({ to, id }, includeResult) => this.getTask({ mailbox: to, id, includeResult }),
    });
    this.uploads = new TaskUploads(this.session.transfers, options.clock);
    this.blockedWorkers = new BlockedWorkers(options.clock, options.logger);
    this.registry = new RegistryClient(this.session, options);
    this.erasures = new ErasureClient(this, options.clock);
  }

  /** State of the connection. */
  get state(): SessionState {
    return this.session.state;
  }

  /** The feature level of the broker that was connected last. Streams, history and keys need level 3, and steps level 4. */
  get featureLevel(): number {
    return this.session.featureLevel;
  }

  /** The broker's limits in bytes: for a task or a result with its headers, and for an `upload` (0: it accepts none). */
  get limits(): { readonly taskBytes: number; readonly payloadBytes: number } {
    return { taskBytes: this.session.publisher.taskBytes, payloadBytes: this.session.transfers.payloadBytes };
  }

  /** Connects for the first time. `connect` calls this. */
  open(): Promise<void> {
    return this.session.open();
  }

  // ── Publishing and requests ──────────────────────────────────────────────────────────

  /**
   * Publishes a task. Resolves when the broker has stored it, with the durability that the handle reports.
   *
   * Temporary failures, such as a full mailbox or a lost connection, are retried; with `retry: false` a refusal is
   * final. Tasks for the same mailbox keep their order, unless one is retried or has an `upload`.
   *
   * @throws HubError `invalid` with the field; `exhausted` with the limit and a delay; `conflict` if `ifBusy` is
   * `reject` and the serial key is busy; `deadline` if there was no acknowledgement in time, in which case the task
   * may have been accepted.
   */
  async publish(
    task: TaskInput,
    options: PublishOptions & { readonly retry?: boolean | undefined } = {},
  ): Promise<TaskHandle> {
    checkOptionNames(options, PUBLISH_OPTION_NAMES);
    const { durability, retry = true } = options;
    return this.send(this.prepareTask(task), durabilityNumber(durability), () => retry);
  }

  /**
   * Publishes many tasks at once, much faster than one by one. Each has its own outcome, and none is retried.
   *
   * @throws HubError `invalid` if one of them is not valid, or the error of a failed upload; then none is published.
   */
  async publishBatch(tasks: readonly TaskInput[], options: PublishOptions = {}): Promise<BatchOutcome> {
    checkOptionNames(options, PUBLISH_BATCH);
    checkList(tasks, 'tasks', 'tasks');
    let outgoing = tasks.map((task) => this.prepareTask(task));
    const level = durabilityNumber(options.durability);
    if (outgoing.some(({ upload }) => upload !== undefined)) outgoing = await this.uploads.storeAll(outgoing);
    const send = (all: readonly OutgoingTask[]): Promise<BatchOutcome> =>
      this.session.publisher.publishBatch(all, level);
    const { traces } = this.options;
    return traces === undefined ? send(outgoing) : traces.publishBatch(outgoing, send);
  }

  /**
   * Publishes a task and waits for its result, even if the broker or the worker restarts meanwhile. With an `id` and
   * `keepResult`, a program that has crashed can ask again, and gets the same result. In a handler, use
   * `context.request` instead.
   *
   * @throws TaskFailedError with the result, if the task failed, expired or was cancelled; HubError as `publish`
   *   does, `deadline` after the timeout, `cancelled` after an abort, `conflict` if the result of a task with that
   *   id has already been delivered and is not kept, `aborted` if the broker has lost the task.
   */
  request(task: TaskInput, options: RequestOptions = {}): Promise<TaskResult> {
    // A cancelled handler with two pending requests awaits only the first.
    return ignorableIf(this.startRequest(task, options), isCancelledByCaller);
  }

  private async startRequest(task: TaskInput, options: RequestOptions): Promise<TaskResult> {
    checkOptionNames(options, REQUEST_OPTION_NAMES);
    const result = await this.blockedWorkers.observe(
      this.runRequest(this.prepareRequest(task, options), options),
    );
    return isAutoUploaded(result) ? downloaded(result) : result;
  }

  private prepareRequest(task: TaskInput, options: RequestOptions, idOf?: IdDerivation): OutgoingTask {
    checkIsTask(task);
    const { signal } = options;
    checkSignal(signal, 'signal');
    checkTimeout(options.timeoutMs, 'timeoutMs');
    if (options.onProgress) checkHandler(options.onProgress, 'onProgress');
    if (options.onQuestion !== undefined) {
      checkHandler(options.onQuestion, 'onQuestion');
      checkStreamsLevel(this.featureLevel, 'questions', 'onQuestion');
    }
    if (signal?.aborted) throw abortError(signal, false);
    if (task.keepResult && !task.id && idOf === undefined) {
      const message = 'task.id: a kept result needs an explicit id, to request it again';
      throw new HubError('invalid', message, { field: 'task.id' });
    }
    if (task.repeat) {
      const message = 'task.repeat: a task that repeats has many results; publish it and read results()';
      throw new HubError('invalid', message, { field: 'task.repeat' });
    }
    return this.prepareTask({ ...task, requester: this.requester(task.requester) }, idOf);
  }

  private runRequest(
    task: OutgoingTask,
    options: RequestOptions,
    trace?: Context,
    onPublish?: (published: Promise<TaskHandle>) => void,
  ): Promise<TaskResult> {
    if (task.upload !== undefined) {
      const { clock } = this.options;
      const start = clock.elapsed();
      return this.uploads.store(task, options).then((stored) => {
        const timeoutMs =
          options.timeoutMs && Math.max(1, Math.ceil(start + options.timeoutMs - clock.elapsed()));
        return this.runRequest(stored, { ...options, timeoutMs }, trace, onPublish);
      });
    }
    const { traces } = this.options;
    const run = (parent?: Context): Promise<TaskResult> =>
      this.requests.run(task, options, parent, onPublish);
    return traces === undefined ? run() : traces.request(task, run, trace);
  }

  /**
   * Iterates over the results for an agent that no `request` waits for. A result is acknowledged when you ask for the
   * next one, so after a crash it is redelivered.
   *
   * Results that stay unread may be returned to the broker, in case another connection waits for them. They are
   * redelivered within ten minutes.
   *
   * @throws HubError `invalid` if neither the argument nor the connection names an agent.
   */
  results(agent = this.defaultRequester): AsyncIterableIterator<TaskResult> {
    if (agent === '') {
      const message =
        'results() needs an agent: name one here or in connect(), and publish with it as the requester';
      throw new HubError('invalid', message, { field: 'agent' });
    }
    return this.inbox(agent).results();
  }

  /** Progress reports for tasks that this connection has published for the agent. Best effort. */
  progress(agent = this.options.agent): AsyncIterableIterator<TaskProgress> {
    const progress = this.inbox(this.requester(agent)).progress();
    const { ended } = this.session;
    if (ended !== undefined) progress.stop(ended);
    return progress;
  }

  /** Cancels a task, and aborts its handler if it is running, or its upload. */
  async cancel(task: {
    readonly mailbox?: string | undefined;
    readonly id: string;
    readonly reason?: string | undefined;
  }): Promise<Cancellation> {
    checkIsTaskRef(task);
    const { mailbox, reason = '' } = task;
    name(mailbox ?? '', 'mailbox');
    const id = name(task.id, 'id');
    const stopping = this.uploads.cancel(mailbox, id);
    const wasUploading = stopping !== undefined && (await stopping);
    const outcome = await this.cancelAtBroker(mailbox, id, reason);
    return wasUploading && outcome === 'not_found' ? 'cancelled' : outcome;
  }

  private async cancelAtBroker(
    mailbox: string | undefined,
    id: string,
    reason: string,
  ): Promise<Cancellation> {
    if (mailbox !== undefined) {
      // Send buffered publishes first, because the task may be among them.
      this.session.publisher.flush();
      return this.session.cancelCalls.cancel(mailbox, id, reason);
    }
    const { outcome } = await this.call(Broker.method.cancelTask, { taskId: id, reason });
    return cancellationOf(outcome);
  }

  /** Looks a task up; undefined if it is unknown. Without its mailbox, all shards are searched. */
  async getTask(task: {
    readonly mailbox?: string | undefined;
    readonly id: string;
    readonly includeTask?: boolean | undefined;
    /** Whether to include the result, if it is kept or the task is a dead letter. */
    readonly includeResult?: boolean | undefined;
    /** Whether to include the record of an ended task, if the broker's history has one. Needs `mailbox`. */
    readonly includeHistory?: boolean | undefined;
    /** Whether to include why the task has not ended, as `wait`. */
    readonly explain?: boolean | undefined;
  }): Promise<TaskInfo | undefined> {
    checkIsTaskRef(task);
    const { includeTask = false, includeResult = false, includeHistory = false } = task;
    const request = {
      taskId: name(task.id, 'id'),
      mailbox: name(task.mailbox ?? '', 'mailbox'),
      includeTask,
      includeResult,
      includeHistory,
      explain: task.explain === true,
    };
    const found = await unless(['not_found'], this.call(Broker.method.getTask, request));
    if (found?.task === undefined) return undefined;
    return new TaskInfo(found.task, found.result, found.record, found.wait, this.session.transfers);
  }

  /**
   * A task and its sub-tasks, with their states and costs; undefined if the task is unknown. A task that has ended is
   * only found with its mailbox.
   */
  async taskTree(task: {
    readonly mailbox?: string | undefined;
    readonly id: string;
  }): Promise<TaskTree | undefined> {
    checkStreamsLevel(this.featureLevel, 'sub-tasks');
    checkIsTaskRef(task);
    const request = { taskId: name(task.id, 'id'), mailbox: name(task.mailbox ?? '', 'mailbox') };
    return unless(['not_found'], this.call(Broker.method.getTaskTree, request).then(taskTreeOf));
  }

  /**
   * Unfinished tasks and dead letters, loaded page by page. If a pool has no broker, its tasks are missing, and a
   * warning is logged.
   */
  listTasks(query: TaskQuery = {}): AsyncIterableIterator<TaskInfo> {
    checkOptionNames(query, QUERY);
    const missing = (pools: readonly string[]): void =>
      this.options.logger.warn(
        { pools },
        `some tasks are not listed: ${pools.map(noBrokerMessage).join('; ')}`,
      );
    return listAllTasks(
      (request) => this.call(Broker.method.listTasks, request),
      query,
      missing,
      this.session.transfers,
    );
  }

  // ── Streams, questions and history ──────────────────────────────────────────────────────────

  /**
   * Publishes a task at once, and returns the stream of its events. The task is retained, and its result is the last
   * event instead of a reply. If the broker refuses the task, the loop throws as `publish` does.
   *
   * @throws HubError `invalid` with the field; `precondition` if the broker is too old.
   */
  stream(task: TaskInput, options: StreamOptions = {}): TaskStream {
    checkOptionNames(options, STREAM_OPTION_NAMES);
    checkStreamsLevel(this.featureLevel, 'task events');
    checkIsTask(task);
    if (task.repeat)
      throw invalidField('task.repeat', "can't be streamed, because each run has its own events");
    const durability = durabilityNumber(options.durability);
    const prepared = this.prepareTask({ ...task, requester: this.requester(task.requester), retain: true });
    const { signal } = options;
    const publish = (): Promise<TaskHandle> =>
      this.send(
        { ...prepared, noReply: true },
        durability,
        () => signal?.aborted !== true,
        undefined,
        signal,
      );
    return new TaskStream({ mailbox: prepared.to, id: prepared.id }, options, this.streamDeps, publish);
  }

  /**
   * The events of a task, while it runs or after it has ended. The loop throws HubError `not_found` if the task is
   * unknown, and `exhausted` if the broker has too many readers.
   */
  events(task: TaskRef, options: EventsOptions = {}): TaskStream {
    checkOptionNames(options, EVENTS_OPTION_NAMES);
    return new TaskStream(task, options, this.streamDeps);
  }

  /**
   * Answers the question of a suspended task or of a descendant, which is then delivered again. Temporary failures are
   * retried, and never answer twice.
   *
   * @throws HubError `precondition` if the task does not wait for this input; `invalid` if the answer does not match the
   * question's schema; `not_found` if the task is unknown.
   */
  answer(task: TaskRef, content: Payload, options: AnswerOptions = {}): Promise<AnswerOutcome> {
    return sendInput(task, content, options, this.streamDeps);
  }

  /** Ends the sleep of a task. @throws HubError `precondition` if the task does not sleep; `not_found`. */
  wake(task: TaskRef): Promise<void> {
    return wakeTask(task, this.streamDeps);
  }

  /** The steps and the waits of a task so far, with their results. @throws HubError `not_found`. */
  steps(task: TaskRef): Promise<TaskStep[]> {
    return listSteps(task, this.streamDeps);
  }

  /** Searches the history of ended tasks. @throws HubError `invalid`; `precondition` if the broker is too old. */
  search(filters: SearchFilters = {}): TaskSearch {
    checkStreamsLevel(this.featureLevel, 'searching the history');
    return new TaskSearch(
      filters,
      (request) => this.call(Broker.method.searchTasks, request),
      this.session.transfers,
    );
  }

  // ── Workers ──────────────────────────────────────────────────────────

  /**
   * Works on a mailbox: that of an agent, or that of a capability, whose tasks are shared among its workers. Options
   * that describe the worker replace the card of the mailbox first.
   *
   * @throws HubError `invalid` or `permission`, also for the card. If the card can't be stored for another reason, the
   * worker logs a warning and works without it.
   */
  async work<In extends Schema = JsonSchema, Out extends Schema = JsonSchema>(
    mailbox: Mailbox,
    handler: NoInfer<TypedHandler<In, Out>>,
    options: WorkOptions<In, Out> = {},
  ): Promise<Worker> {
    checkHandler(handler);
    checkOptionNames(options, WORK_OPTION_NAMES);
    const { concurrency, window, prefetch } = sizesOf(options);
    const [types, agent, card] = [typesOf(options), this.agentFor(options), cardOf(options)];
    const validating = withValidation(handler as Handler, options);
    const worker = new TaskWorker(taskMailboxName(mailbox), validating, {
      ...this.streamDeps,
      steps: stepDefaultsOf(options.steps, this.options.steps),
      concurrency,
      prefetch,
      traces: this.options.traces,
      subtaskSender: this.subtaskSender,
      blockedWorkers: this.blockedWorkers,
    });
    if (card !== undefined) await this.registry.register(worker.mailbox, card);
    await this.startWorker(worker, () => worker.attach(window, types, agent));
    return worker;
  }

  /** Works on a mailbox in batches of raw bytes, for the highest throughput. */
  async workBatch(mailbox: Mailbox, handler: BatchHandler, options: BatchOptions = {}): Promise<BatchWorker> {
    checkHandler(handler);
    checkOptionNames(options, WORK_BATCH);
    const { window } = sizesOf({ window: options.window ?? 0 });
    const settings = { ...this.options, largePayloads: options.largePayloads === true };
    const worker = new BatchWorker(this.session, nameOf(mailbox), handler, settings);
    await this.startWorker(worker, () => worker.attach(window, typesOf(options), this.agentFor(options)));
    return worker;
  }

  /**
   * Receives copies of the tasks of a mailbox, in addition to its workers. In a mailbox without workers, a task ends
   * without a result when its listeners have received it. To observe tasks without affecting them, use {@link watch}.
   */
  async listen(
    mailbox: Mailbox,
    handler: (task: ReceivedTask) => unknown,
    options: Pick<WorkOptions, 'types' | 'agent'> = {},
  ): Promise<Listener> {
    checkHandler(handler);
    checkOptionNames(options, LISTEN);
    const listener = new Listener(this.session, taskMailboxName(mailbox), handler, this.options);
    await listener.attach(typesOf(options), this.agentFor(options));
    return listener;
  }

  /**
   * Reports the task events of a mailbox, from the moment this resolves, without affecting the tasks. Best effort:
   * after a broker restart or under high load, events may be missing, which is logged.
   */
  async watch(
    mailbox: Mailbox,
    handler: (event: TaskEvent) => unknown,
    options: Pick<WorkOptions, 'types'> = {},
  ): Promise<Watcher> {
    checkHandler(handler);
    checkOptionNames(options, WATCH);
    const { clock, logger, callMs } = this.options;
    const types = typesOf(options);
    const watcher = new Watcher(this.session, nameOf(mailbox), handler, { types, clock, logger, callMs });
    await watcher.open();
    this.track(watcher);
    return watcher;
  }

  // ── Registry ──────────────────────────────────────────────────────────

  /**
   * The cards whose mailboxes start with `prefix`, sorted by mailbox and loaded page by page. If a pool has no broker,
   * its workers and tasks are not counted, and a warning is logged.
   */
  cards(prefix = ''): AsyncIterableIterator<AgentCard> {
    return this.registry.list(name(prefix, 'prefix'));
  }

  /** The card of a mailbox; undefined if there is none. */
  async getCard(mailbox: Mailbox): Promise<AgentCard | undefined> {
    return this.registry.get(nameOf(mailbox));
  }

  /** Deletes the card of a mailbox, and returns whether there was one. Tasks and workers are not affected. */
  async deleteCard(mailbox: Mailbox): Promise<boolean> {
    return this.registry.delete(nameOf(mailbox));
  }

  // ── Pauses and throttles ──────────────────────────────────────────────────────────

  /**
   * Stops the delivery of a mailbox's tasks on all brokers until {@link resume}, also across restarts. Tasks that workers
   * have received go on. Returns false if the mailbox was paused already.
   */
  async pause(mailbox: Mailbox): Promise<boolean> {
    this.checkControlsLevel();
    return (await this.call(Admin.method.pauseMailbox, { mailbox: nameOf(mailbox) })).changed;
  }

  /** Ends the pause of a mailbox, and returns whether there was one. */
  async resume(mailbox: Mailbox): Promise<boolean> {
    this.checkControlsLevel();
    return (await this.call(Admin.method.resumeMailbox, { mailbox: nameOf(mailbox) })).changed;
  }

  /** Limits each mailbox that matches a glob. The limits replace those that were set for the same glob. */
  async setThrottle(mailboxes: Mailbox, limits: ThrottleLimit | readonly ThrottleLimit[]): Promise<Throttle> {
    this.checkControlsLevel();
    return setThrottle(this, nameOf(mailboxes), limits, this.options.logger);
  }

  /** Removes the throttle that was set for exactly this glob, and returns whether there was one. */
  async removeThrottle(mailboxes: Mailbox): Promise<boolean> {
    this.checkControlsLevel();
    return (await this.call(Admin.method.removeThrottle, { mailboxes: nameOf(mailboxes) })).removed;
  }

  /** The throttles that were set at run time, sorted by glob. */
  async listThrottles(): Promise<Throttle[]> {
    this.checkControlsLevel();
    return listThrottles(this);
  }

  private checkControlsLevel(): void {
    checkStreamsLevel(this.featureLevel, 'pauses and throttles');
  }

  // ── Erasure ──────────────────────────────────────────────────────────

  /**
   * Erases tasks with their descendants, and cancels those that are unfinished. This can't be undone. By default it
   * resolves when no API returns their data; a dry run then has its count. Aborting ends only the wait.
   *
   * @throws HubError `invalid` with the field; `permission` without the `admin` grant `eraseTasks`; `precondition` if a
   * broker is too old; `cancelled` after an abort.
   */
  erase(selector: ErasureSelector, options: EraseOptions = {}): Promise<Erasure> {
    return this.erasures.erase(selector, options);
  }

  /** Waits for an erasure, by default until it is done, also while brokers restart. @throws HubError `not_found`. */
  waitForErasure(id: string, options: ErasureWaitOptions = {}): Promise<Erasure> {
    return this.erasures.wait(id, options);
  }

  /** The status of an erasure; undefined if it is unknown. */
  getErasure(id: string): Promise<Erasure | undefined> {
    return unless(['not_found'], this.erasures.get(id));
  }

  /** The erasures of the namespace, newest first, without dry runs. */
  listErasures(): Promise<Erasure[]> {
    return this.erasures.list();
  }

  // ── Unary calls and shutdown ──────────────────────────────────────────────────────────

  /** Calls a unary method of the broker, such as those of `Admin`. Rejects with HubError. */
  call<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageInitShape<I>,
  ): Promise<MessageShape<O>> {
    const message = create(method.input, request);
    const refusal = requestRefusal(this.featureLevel, message);
    return refusal ? Promise.reject(refusal) : this.session.call(method, message, this.options.callMs);
  }

  /**
   * Closes the connection: running handlers finish, and everything published and settled is acknowledged, for at
   * most `graceMs` (default: 10 s). Later calls reject with `cancelled`.
   */
  close({ graceMs = GRACE_MS }: { readonly graceMs?: number | undefined } = {}): Promise<void> {
    this.closing ??= this.finish(graceMs);
    return this.closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Attaches a worker. It is tracked first, because tasks and `close` may both come before the broker's confirmation. */
  private async startWorker(worker: Worker | BatchWorker, attach: () => Promise<void>): Promise<void> {
    if (this.closing !== undefined)
      throw this.session.ended ?? new HubError('cancelled', 'this client is closing');
    this.track(worker);
    try {
      await Promise.race([attach(), worker.closed]);
    } catch (error) {
      this.workers.delete(worker);
      throw error;
    }
  }

  /** Tracks a worker or a watcher until it is closed, so that `close` can close it. */
  private track(worker: Worker | BatchWorker | Watcher): void {
    this.workers.add(worker);
    worker.closed.catch(() => {}).finally(() => this.workers.delete(worker));
  }

  private async finish(graceMs: number): Promise<void> {
    const { clock } = this.options;
    const { publisher, settler, state } = this.session;
    if (state !== 'closed') {
      const workers = [...this.workers].map((worker) => worker.close({ graceMs }));
      const abandoned = withTimeout(
        clock,
        Math.min(graceMs, ABANDONED_WAIT_MS),
        this.requests.whenAbandonedEnded(),
      );
      // Handlers may still publish, so wait for the workers first.
      const done = Promise.all([...workers, abandoned])
        .then(() => this.uploads.whenIdle())
        .then(() => Promise.all([publisher.whenIdle(), settler.whenAcknowledged()]));
      await withTimeout(clock, graceMs, done);
    }
    await this.session.close();
  }

  /** Publishes a task; its span is a child of `parent`. */
  private send(
    outgoing: OutgoingTask,
    durability: number,
    retry: RetryPredicate,
    parent?: Context,
    uploadSignal?: AbortSignal,
  ): Promise<TaskHandle> {
    if (outgoing.upload !== undefined) {
      const stored = this.uploads.store(outgoing, { signal: uploadSignal });
      return stored.then((task) => this.send(task, durability, retry, parent));
    }
    const { traces } = this.options;
    const send = (task: OutgoingTask): Promise<TaskHandle> =>
      this.session.publisher.publish(task, durability, retry);
    const published = traces === undefined ? send(outgoing) : traces.publish(outgoing, send, parent);
    if (outgoing.parent !== undefined)
      this.inboxes.get(outgoing.requester)?.dropIfRecreated(outgoing.to, outgoing.id, published);
    return published;
  }

  private prepareTask(task: TaskInput, idOf?: IdDerivation): OutgoingTask {
    checkIsTask(task);
    if (task.id) this.chosenIds.set(task.id, true);
    const outgoing = fieldsOf(task, this.session.taskIds, this.defaultRequester);
    checkSupported(outgoing, this.featureLevel);
    if (idOf === undefined) return outgoing;
    if (outgoing.upload === undefined) return this.withDerivedId(outgoing, idOf);
    return { ...outgoing, deriveId: (stored) => this.withDerivedId(stored, idOf) };
  }

  private withDerivedId(outgoing: OutgoingTask, idOf: IdDerivation): OutgoingTask {
    const derivedId = idOf(outgoing);
    this.chosenIds.set(derivedId, true);
    return { ...outgoing, id: derivedId, hasChosenId: true, hasDerivedId: true };
  }

  private get defaultRequester(): string {
    return this.options.agent || this.session.ownRequester;
  }

  /** The agent that gets the results: the given one, that of the connection, or a name unique to the connection. */
  private requester(agent: string | undefined): string {
    return agent || this.defaultRequester || `${GENERATED_NAME_PREFIX}${this.session.taskIds.token}`;
  }

  private agentFor({ agent }: Pick<WorkOptions, 'agent'>): string {
    return name(agent ?? this.options.agent, 'agent');
  }

  private readonly isOwn = (taskId: string): boolean =>
    this.session.taskIds.isOwn(taskId) || this.chosenIds.get(taskId) === true;

  private inbox(agent: string): Inbox {
    let inbox = this.inboxes.get(agent);
    if (inbox === undefined) {
      for (const [former, one] of this.inboxes) {
        if (this.inboxes.size < MAX_REQUESTERS) break;
        if (one.detachIfUnused()) this.inboxes.delete(former);
      }
      inbox = new Inbox(this.session, name(agent, 'agent'), this.isOwn);
      this.inboxes.set(agent, inbox);
    }
    return inbox;
  }

  private progressed(progress: Progress): void {
    this.inboxes.get(progress.requester)?.progressed(new TaskProgress(progress));
  }
}

brand(Hub, 'Hub');
