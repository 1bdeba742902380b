import type { DescMessage, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { HubError, unless } from '../../std/errors.ts';
import { withTimeout } from '../../std/timeout.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { guarded, ignorableIf } from '../async/guarded.ts';
import { brand } from '../base/brand.ts';
import { invalidField, checkIsTask, checkList, checkOptionNames, name, optionNames } from '../base/checks.ts';
import type { Transport, UnaryMethod } from '../connection/link.ts';
import type { SessionState } from '../connection/connector.ts';
import type { SessionOptions } from '../session/session.ts';
import { Session } from '../session/session.ts';
import type { CostQuery, CostReport } from '../queries/cost-report.ts';
import { loadCostReport } from '../queries/cost-report.ts';
import type { ContractTask, GivenTask } from '../contracts/contract.ts';
import { Contract, contractOf, plainTask, withSchemas } from '../contracts/contract.ts';
import type { ContractResult } from '../contracts/results.ts';
import { withValue } from '../contracts/results.ts';
import { ContractStream } from '../contracts/stream.ts';
import type { EventsOptions, StreamOptions, TaskStreamDependencies } from '../events/task-stream.ts';
import { EVENTS_OPTION_NAMES, STREAM_OPTION_NAMES, TaskStream } from '../events/task-stream.ts';
import type { TaskEvent, Watcher } from '../events/watcher.ts';
import { isCancelledByCaller } from '../tasks/failures.ts';
import type { Mailbox } from '../tasks/mailboxes.ts';
import { nameOf } from '../tasks/mailboxes.ts';
import type {
  Cancellation,
  Payload,
  ReceivedTask,
  TaskInput,
  TaskResult,
  TaskProgress,
} from '../tasks/messages.ts';
import { durabilityNumber } from '../tasks/messages.ts';
import type { AnswerOptions, AnswerOutcome } from '../publishing/answer.ts';
import { sendInput } from '../publishing/answer.ts';
import { Inboxes } from '../publishing/inboxes.ts';
import type { BatchOutcome, PublishOptions, TaskHandle } from '../session/publisher.ts';
import type { RequestOptions } from '../publishing/request.ts';
import { PUBLISH_OPTION_NAMES, REQUEST_OPTION_NAMES } from '../publishing/request.ts';
import { TaskSender } from '../publishing/task-sender.ts';
import { WaitWarnings } from '../queries/wait-warnings.ts';
import type { AgentCard } from '../queries/card.ts';
import type { Throttle, ThrottleLimit } from '../queries/controls.ts';
import { listThrottles, setThrottle } from '../queries/controls.ts';
import type { DeadLetterIds, ReplayOptions, ReplayResult } from '../queries/dead-letters.ts';
import { deleteDeadLetters, replayDeadLetters } from '../queries/dead-letters.ts';
import type { CancelTasksOptions } from '../queries/cancel-tasks.ts';
import { cancelTasks } from '../queries/cancel-tasks.ts';
import type { EraseOptions, Erasure, ErasureSelector, ErasureWaitOptions } from '../queries/erasures.ts';
import { ErasureClient } from '../queries/erasures.ts';
import { RegistryClient } from '../queries/registry.ts';
import { TaskLookups } from '../queries/task-lookups.ts';
import type { TaskQuery, TaskInfo } from '../queries/task-query.ts';
import type { SearchFilters } from '../queries/task-search.ts';
import { TaskSearch } from '../queries/task-search.ts';
import type { TaskTree } from '../queries/task-tree.ts';
import type { HandlerOptions } from '../steps/handler-options.ts';
import type { RunDependencies } from '../steps/host.ts';
import type { TaskStep } from '../steps/task-steps.ts';
import { listSteps, wakeTask } from '../steps/task-steps.ts';
import type { TaskAddress, TaskSelector } from '../tasks/task-address.ts';
import { taskRefOf } from '../tasks/task-address.ts';
import type { ClientTraces } from '../tasks/traces.ts';
import { downloaded, isAutoUploaded } from '../transfers/large-results.ts';
import type { JsonSchema, Schema } from '../values/schema.ts';
import type { BatchHandler, BatchWorker } from '../workers/batch-worker.ts';
import { BlockedWorkers } from '../workers/blocked-workers.ts';
import { graceOf } from '../workers/close-options.ts';
import { guardInHandler } from '../workers/hub-calls.ts';
import type { Listener } from '../workers/listener.ts';
import type { TypedHandler } from '../workers/typed-handler.ts';
import { TEXT_FIRST } from '../workers/typed-handler.ts';
import type { Worker, WorkOptions } from '../workers/worker.ts';
import type { BatchOptions, ListenOptions } from '../workers/workers.ts';
import { Workers } from '../workers/workers.ts';

/** Options of a {@link Hub}. */
export interface HubOptions
  extends
    Omit<SessionOptions, 'onProgress'>,
    HandlerOptions,
    Pick<RunDependencies, 'skipsRetryDelays' | 'observer'> {
  /** The default requester of tasks and name of workers; empty: none. */
  readonly agent: string;
  /** Timeout of unary calls, in milliseconds. */
  readonly callMs: number;
  /** Default: no tracing. */
  readonly traces?: ClientTraces | undefined;
}

const PUBLISH_BATCH = optionNames<PublishOptions>({ durability: true });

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
  private readonly inboxes: Inboxes;
  private readonly lookups: TaskLookups;
  private readonly sender: TaskSender;
  private readonly workers: Workers;
  private readonly blockedWorkers: BlockedWorkers;
  private closing: Promise<void> | undefined;

  constructor(transport: Transport, options: HubOptions) {
    this.options = options;
    const changed = guarded(options.logger, 'onStateChange', options.onStateChange);
    this.session = new Session(transport, {
      ...options,
      onStateChange: (state, why) => {
        // The broker may have lost the tasks of pending requests.
        if (state === 'connected') this.sender.requests.verifyTasks();
        // An inbox that only reads progress has no attachment through which it would be notified.
        if (state === 'closed' && why) for (const inbox of this.inboxes.values()) inbox.lost(why);
        changed(state, why);
      },
      onProgress: (progress) => this.inboxes.progressed(progress),
    });
    const { session } = this;
    const waitWarnings = new WaitWarnings({ ...options, session, lookUp: (task) => this.getTask(task) });
    this.streamDeps = { ...options, session, waitWarnings };
    this.inboxes = new Inboxes(session);
    this.lookups = new TaskLookups(this, session, options.logger);
    this.sender = new TaskSender({
      ...this.streamDeps,
      agent: options.agent,
      traces: options.traces,
      broker: this,
      inboxes: this.inboxes,
      lookups: this.lookups,
    });
    this.blockedWorkers = new BlockedWorkers(options.clock, options.logger);
    this.registry = new RegistryClient(session, options);
    this.workers = new Workers({
      ...options,
      session,
      traces: options.traces,
      subtaskSender: this.sender,
      blockedWorkers: this.blockedWorkers,
      registry: this.registry,
    });
    this.erasures = new ErasureClient(this, options.clock);
  }

  /** State of the connection. */
  get state(): SessionState {
    return this.session.state;
  }

  /** The feature level of the broker that was connected last. */
  get featureLevel(): number {
    return this.session.featureLevel;
  }

  /** @internal The namespace that the broker has given the session; empty for the default one. */
  get namespace(): string {
    return this.session.namespace;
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

  /** Publishes a task whose payload has the type of a contract's input. */
  publish<In extends Schema, Out extends Schema>(
    task: ContractTask<In, Out>,
    options?: PublishOptions & { readonly retry?: boolean | undefined },
  ): Promise<TaskHandle>;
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
  publish(
    task: TaskInput,
    options?: PublishOptions & { readonly retry?: boolean | undefined },
  ): Promise<TaskHandle>;
  publish(
    task: GivenTask,
    options: PublishOptions & { readonly retry?: boolean | undefined } = {},
  ): Promise<TaskHandle> {
    return this.guard('publish', this.startPublish(plainTask(task), options));
  }

  private async startPublish(
    task: TaskInput,
    options: PublishOptions & { readonly retry?: boolean | undefined },
  ): Promise<TaskHandle> {
    checkOptionNames(options, PUBLISH_OPTION_NAMES);
    const { durability, retry = true } = options;
    return this.sender.publish(this.sender.prepare(task), durabilityNumber(durability), () => retry);
  }

  /**
   * Publishes many tasks at once, much faster than one by one. Each has its own outcome, and none is retried.
   *
   * @throws HubError `invalid` if one of them is not valid, or the error of a failed upload; then none is published.
   */
  publishBatch(tasks: readonly TaskInput[], options: PublishOptions = {}): Promise<BatchOutcome> {
    return this.guard('publishBatch', this.startBatch(tasks, options));
  }

  private async startBatch(tasks: readonly TaskInput[], options: PublishOptions): Promise<BatchOutcome> {
    checkOptionNames(options, PUBLISH_BATCH);
    checkList(tasks, 'tasks', 'tasks');
    const outgoing = tasks.map((task) => this.sender.prepare(task));
    return this.sender.publishBatch(outgoing, durabilityNumber(options.durability));
  }

  /**
   * Requests a task with the types of a contract. The result has the validated payload as `value`.
   *
   * @throws what a request without a contract throws; HubError `invalid` with the field `output` if the result does not match.
   */
  request<In extends Schema, Out extends Schema>(
    task: ContractTask<In, Out>,
    options?: RequestOptions,
  ): Promise<ContractResult<Out>>;
  /**
   * Publishes a task and waits for its result, even if the broker or the worker restarts meanwhile. With an `id` and
   * `keepResult`, a program that has crashed can ask again, and gets the same result. In a handler, use
   * `context.request` instead.
   *
   * @throws TaskFailedError with the result, if the task failed, expired or was cancelled; HubError as `publish`
   *   does, `deadline` after the timeout, `cancelled` after an abort, `conflict` if the result of a task with that
   *   id has already been delivered and is not kept, `aborted` if the broker has lost the task.
   */
  request(task: TaskInput, options?: RequestOptions): Promise<TaskResult>;
  request(task: GivenTask, options: RequestOptions = {}): Promise<TaskResult> {
    // A cancelled handler with two pending requests awaits only the first.
    return ignorableIf(this.guard('request', this.startRequest(task, options)), isCancelledByCaller);
  }

  private async startRequest(task: GivenTask, options: RequestOptions): Promise<TaskResult> {
    checkOptionNames(options, REQUEST_OPTION_NAMES);
    const contract = contractOf(task);
    const result = await this.blockedWorkers.observe(
      this.sender.request(this.sender.prepareRequest(plainTask(task), options), options),
    );
    return isAutoUploaded(result)
      ? downloaded(result, (whole) => withValue(whole, contract))
      : withValue(result, contract);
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
  results(agent = this.sender.defaultRequester): AsyncIterableIterator<TaskResult> {
    if (agent === '') {
      const message =
        'results() needs an agent: name one here or in connect(), and publish with it as the requester';
      throw new HubError('invalid', message, { field: 'agent' });
    }
    return this.inboxes.of(agent).results();
  }

  /** Progress reports for tasks that this connection has published for the agent. Best effort. */
  progress(agent = this.options.agent): AsyncIterableIterator<TaskProgress> {
    const progress = this.inboxes.of(this.sender.requester(agent)).progress();
    const { ended } = this.session;
    if (ended !== undefined) progress.stop(ended);
    return progress;
  }

  /** Cancels a task, and aborts its handler if it is running, or its upload. Without a mailbox, the id must match only one task. */
  cancel(
    task: TaskSelector & {
      readonly reason?: string | undefined;
    },
  ): Promise<Cancellation> {
    return this.guard('cancel', this.sender.cancel(task));
  }

  /** Cancels the unfinished tasks of a mailbox that have a fairness key, also running ones, and returns their number. */
  async cancelTasks(mailbox: Mailbox, options: CancelTasksOptions): Promise<number> {
    return cancelTasks(this, nameOf(mailbox), options);
  }

  /** Looks a task up; undefined if it is unknown. Without a mailbox, the id must match only one unfinished task. */
  getTask(
    task: TaskSelector & {
      readonly includeTask?: boolean | undefined;
      /** Whether to include the result, if it is kept or the task is a dead letter. */
      readonly includeResult?: boolean | undefined;
      /** Whether to include the record of an ended task, if the broker's history has one. Needs the mailbox. */
      readonly includeHistory?: boolean | undefined;
      /** Whether to include why the task has not ended, as `wait`. */
      readonly explain?: boolean | undefined;
    },
  ): Promise<TaskInfo | undefined> {
    return this.guard('getTask', this.lookups.get(task));
  }

  /**
   * A task and its sub-tasks, with their states and costs; undefined if the task is unknown. A task that has ended is
   * only found with its mailbox.
   */
  taskTree(task: TaskSelector): Promise<TaskTree | undefined> {
    return this.lookups.tree(task);
  }

  /**
   * Unfinished tasks and dead letters, loaded page by page. If a pool has no broker, its tasks are missing, and a
   * warning is logged.
   */
  listTasks(query: TaskQuery = {}): AsyncIterableIterator<TaskInfo> {
    return this.lookups.list(query);
  }

  // ── Streams, questions and history ──────────────────────────────────────────────────────────

  /** Streams a task with the types of a contract. If it succeeds, the result of its last event has a validated `value`. */
  stream<In extends Schema, Out extends Schema>(
    task: ContractTask<In, Out>,
    options?: StreamOptions,
  ): ContractStream<Out>;
  /**
   * Publishes a task at once, and returns the stream of its events. The task is retained, and its result is the last
   * event instead of a reply. If the broker refuses the task, the loop throws as `publish` does.
   *
   * @throws HubError `invalid` with the field.
   */
  stream(task: TaskInput, options?: StreamOptions): TaskStream;
  stream(task: GivenTask, options: StreamOptions = {}): TaskStream {
    checkOptionNames(options, STREAM_OPTION_NAMES);
    checkIsTask(task);
    if (task.repeat)
      throw invalidField('task.repeat', "can't be streamed, because each run has its own events");
    const durability = durabilityNumber(options.durability);
    const prepared = this.sender.prepare({
      ...plainTask(task),
      requester: this.sender.requester(task.requester),
      retain: true,
    });
    const { signal } = options;
    const publish = (): Promise<TaskHandle> =>
      this.sender.publish(
        { ...prepared, noReply: true },
        durability,
        () => signal?.aborted !== true,
        undefined,
        signal,
      );
    const [address, contract] = [{ mailbox: prepared.to, id: prepared.id }, contractOf(task)];
    return contract === undefined
      ? new TaskStream(address, options, this.streamDeps, publish)
      : new ContractStream(contract, address, options, this.streamDeps, publish);
  }

  /**
   * The events of a task, while it runs or after it has ended. The loop throws HubError `not_found` if the task is
   * unknown, and `exhausted` if the broker has too many readers.
   */
  events(task: TaskAddress, options: EventsOptions = {}): TaskStream {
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
  answer(task: TaskAddress, content: Payload, options: AnswerOptions = {}): Promise<AnswerOutcome> {
    return this.guard('answer', sendInput(task, content, options, this.streamDeps));
  }

  /** Ends the sleep of a task. @throws HubError `precondition` if the task does not sleep; `not_found`. */
  wake(task: TaskAddress): Promise<void> {
    return wakeTask(task, this.streamDeps);
  }

  /** The steps and the waits of a task so far, with their results. @throws HubError `not_found`. */
  steps(task: TaskAddress): Promise<TaskStep[]> {
    return listSteps(task, this.streamDeps);
  }

  /** Searches the history of ended tasks. @throws HubError `invalid`. */
  search(filters: SearchFilters = {}): TaskSearch {
    return new TaskSearch(
      filters,
      (request) => this.call(Broker.method.searchTasks, request),
      this.session.transfers,
    );
  }

  /** Sums the tasks, failures and reported cost of a period, by fairness key or by mailbox. Check the `gaps` of the result. */
  cost(query: CostQuery = {}): Promise<CostReport> {
    return loadCostReport(query, (request) => this.call(Broker.method.getCost, request));
  }

  // ── Workers ──────────────────────────────────────────────────────────

  /** Works on the mailbox of a contract, whose schemas are the worker's `input` and `output`. */
  work<In extends Schema, Out extends Schema>(
    contract: Contract<In, Out>,
    handler: NoInfer<TypedHandler<In, Out>>,
    options?: Omit<WorkOptions, 'input' | 'output'>,
  ): Promise<Worker>;
  /**
   * Works on a mailbox: that of an agent, or that of a capability, whose tasks are shared among its workers. Options
   * that describe the worker replace the card of the mailbox first.
   *
   * @throws HubError `invalid` or `permission`, also for the card. If the card can't be stored for another reason, the
   * worker logs a warning and works without it.
   */
  work<In extends Schema = JsonSchema, Out extends Schema = JsonSchema>(
    mailbox: Mailbox,
    handler: NoInfer<TypedHandler<In, Out>>,
    options?: WorkOptions<In, Out>,
  ): Promise<Worker>;
  work(mailbox: Mailbox | Contract, handler: TypedHandler, options: WorkOptions = {}): Promise<Worker> {
    return mailbox instanceof Contract
      ? this.workOnContract(mailbox, handler, options)
      : this.workers.work(mailbox, handler, options);
  }

  private async workOnContract(
    contract: Contract,
    handler: TypedHandler,
    options: WorkOptions,
  ): Promise<Worker> {
    const typed = { ...withSchemas(contract, options), [TEXT_FIRST]: true };
    return this.workers.work(contract.to, handler, typed);
  }

  /** Works on a mailbox in batches of raw bytes, for the highest throughput. */
  workBatch(mailbox: Mailbox, handler: BatchHandler, options: BatchOptions = {}): Promise<BatchWorker> {
    return this.workers.workBatch(mailbox, handler, options);
  }

  /**
   * Receives a copy of each task of a mailbox when a worker first gets the task. Without the option `consume`, that does
   * not affect the tasks: they wait for a worker.
   */
  listen(
    mailbox: Mailbox,
    handler: (task: ReceivedTask) => unknown,
    options: ListenOptions = {},
  ): Promise<Listener> {
    return this.workers.listen(mailbox, handler, options);
  }

  /**
   * Reports the task events of a mailbox, from the moment this resolves, without affecting the tasks. Best effort:
   * after a broker restart or under high load, events may be missing, which is logged.
   */
  watch(
    mailbox: Mailbox,
    handler: (event: TaskEvent) => unknown,
    options: Pick<WorkOptions, 'types'> = {},
  ): Promise<Watcher> {
    return this.workers.watch(mailbox, handler, options);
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
    return (await this.call(Admin.method.pauseMailbox, { mailbox: nameOf(mailbox) })).changed;
  }

  /** Ends the pause of a mailbox, and returns whether there was one. */
  async resume(mailbox: Mailbox): Promise<boolean> {
    return (await this.call(Admin.method.resumeMailbox, { mailbox: nameOf(mailbox) })).changed;
  }

  /** Limits each mailbox that matches a glob. The limits replace those that were set for the same glob. */
  async setThrottle(mailboxes: Mailbox, limits: ThrottleLimit | readonly ThrottleLimit[]): Promise<Throttle> {
    return setThrottle(this, nameOf(mailboxes), limits);
  }

  /** Removes the throttle that was set for exactly this glob, and returns whether there was one. */
  async removeThrottle(mailboxes: Mailbox): Promise<boolean> {
    return (await this.call(Admin.method.removeThrottle, { mailboxes: nameOf(mailboxes) })).removed;
  }

  /** The throttles that were set at run time, sorted by glob. */
  async listThrottles(): Promise<Throttle[]> {
    return listThrottles(this);
  }

  // ── Dead letters and schedules ──────────────────────────────────────────────────────────

  /** The dead letters of a mailbox, or of all mailboxes. They are loaded as in {@link listTasks}. */
  listDeadLetters(
    mailbox?: Mailbox,
    filters: Pick<TaskQuery, 'fairnessKey'> = {},
  ): AsyncIterableIterator<TaskInfo> {
    return this.lookups.list({ ...filters, mailbox: mailbox && nameOf(mailbox), states: ['dead'] });
  }

  /**
   * Puts dead letters back into their mailbox, with new attempts. Ids that name no dead letter are ignored.
   *
   * @throws HubError `precondition` with the field `confirm` or `budget` if some tasks need a confirmation, or can't get
   * the budget. The others have been replayed, and the message has both counts and a reason.
   */
  async replayDeadLetters(
    mailbox: Mailbox,
    ids: DeadLetterIds,
    options: ReplayOptions = {},
  ): Promise<ReplayResult> {
    return replayDeadLetters(this, nameOf(mailbox), ids, options);
  }

  /** Deletes dead letters of a mailbox permanently, and returns their number. */
  async deleteDeadLetters(mailbox: Mailbox, ids: DeadLetterIds): Promise<number> {
    return deleteDeadLetters(this, nameOf(mailbox), ids);
  }

  /** The schedules of a mailbox, or of all mailboxes. Each is next due at its `notBeforeMs`. */
  listSchedules(mailbox?: Mailbox): AsyncIterableIterator<TaskInfo> {
    return this.lookups.list({ mailbox: mailbox && nameOf(mailbox) }, { schedules: true });
  }

  /**
   * Creates a task of a schedule now, and returns its id. The next occurrence stays.
   *
   * @throws HubError `precondition` if the previous scheduled task has not ended, or this is no schedule; `not_found`.
   */
  async runSchedule(schedule: TaskAddress): Promise<string> {
    const { mailbox, id } = taskRefOf(schedule);
    return (await this.call(Broker.method.runSchedule, { mailbox, taskId: id })).id;
  }

  // ── Erasure ──────────────────────────────────────────────────────────

  /**
   * Erases tasks with their descendants, and cancels those that are unfinished. This can't be undone. By default it
   * resolves when no API returns their data; a dry run then has its count. Aborting ends only the wait.
   *
   * @throws HubError `invalid` with the field; `permission` without the `admin` grant `eraseTasks`; `cancelled` after
   * an abort.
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
    return this.session.call(method, create(method.input, request), this.options.callMs);
  }

  /**
   * Closes the connection: running handlers finish, and everything published and settled is acknowledged, for at
   * most `graceMs` (default: 10 s). Later calls reject with `cancelled`.
   */
  close(options: { readonly graceMs?: number | undefined } = {}): Promise<void> {
    this.closing ??= this.finish(graceOf(options, GRACE_MS, this.options.logger));
    return this.closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  private guard<T>(method: string, promise: Promise<T>): Promise<T> {
    return guardInHandler(method, promise, this.options.logger, this.session);
  }

  private async finish(graceMs: number): Promise<void> {
    const { clock } = this.options;
    const { publisher, settler, state } = this.session;
    this.workers.stopStarting();
    if (state !== 'closed') {
      const workers = this.workers.close(graceMs);
      const abandoned = withTimeout(
        clock,
        Math.min(graceMs, ABANDONED_WAIT_MS),
        this.sender.requests.whenAbandonedEnded(),
      );
      // Handlers may still publish, so wait for the workers first.
      const done = Promise.all([workers, abandoned])
        .then(() => this.sender.uploads.whenIdle())
        .then(() => Promise.all([publisher.whenIdle(), settler.whenAcknowledged()]));
      await withTimeout(clock, graceMs, done);
    }
    await this.session.close();
  }
}

brand(Hub, 'Hub');
