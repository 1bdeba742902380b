import { create } from '@bufbuild/protobuf';
import type { Caller } from '../auth/access-control.ts';
import type { ClusterInfo } from '../broker/queries/cluster/cluster-info.ts';
import type { ClusterGroupList, DeadLetterGroups } from '../broker/queries/dead-letters/groups.ts';
import type { MailboxDemand } from '../broker/queries/mailboxes/demand.ts';
import type { TaskWatch } from '../broker/queries/mailboxes/watch.ts';
import type { ClusterOverview } from '../broker/queries/overview/overview.ts';
import type { ShardPage } from '../broker/queries/tasks/shard-tasks.ts';
import { taskNotFound } from '../broker/tasks/views.ts';
import type { Hub } from '../client/hub/hub.ts';
import type { Standing } from '../core/answerers.ts';
import type { TaskName } from '../core/task-name.ts';
import type { Clock } from '../std/clock.ts';
import { promised } from '../std/done.ts';
import type { Tenant } from '../core/overload/fair-shares.ts';
import type { ProgressReport, ResultReport } from '../wire/eventbus/reports.ts';
import type * as pb from '../wire/gen/agenthub/v1/broker_pb.ts';
import {
  CancelTaskResponseSchema,
  ReadEventsRequestSchema,
  WakeTaskResponseSchema,
} from '../wire/gen/agenthub/v1/broker_pb.ts';
import type { CancelOutcome } from '../wire/gen/agenthub/v1/session_pb.ts';
import type { PayloadRef, Task } from '../wire/gen/agenthub/v1/task_pb.ts';
import type { EventPage } from '../wire/native/streams/event-page.ts';
import type { AdminServices } from './admin.ts';
import { AdminClient } from './admin.ts';
import { CallerAccess } from './caller-access.ts';
import type { NoticeServices } from './notices/client.ts';
import { NoticeClient } from './notices/client.ts';
import { OverviewClient } from './overview.ts';
import type { Download, Payloads, Upload } from './payloads/payloads.ts';
import { describeCluster, getDemand, listDeadLetterGroups, locate, watchTasks } from './queries.ts';
import type { RegistryServices } from './registry/registry.ts';
import { RegistryClient } from './registry/registry.ts';
import type { SessionAcceptor } from './sessions/acceptor.ts';
import type { Backpressure, PausableTransport, SessionStream } from './sessions/backpressure.ts';
import type { LocalHubDependencies, LocalHubOptions } from './sessions/local-hub.ts';
import type { StreamSink } from './sessions/subscription.ts';
import type { SubscriptionRequest, Subscriptions } from './sessions/subscriptions.ts';
import type { TaskToken, TaskTokenRequest, TaskTokens } from './task-tokens/task-tokens.ts';
import type { TaskAction } from './tasks/actions.ts';
import { taskActions } from './tasks/actions.ts';
import { markAnswerer, senderOf } from './tasks/answers.ts';
import type { TaskEvents } from './tasks/events.ts';
import type { FollowOptions } from './tasks/follow.ts';
import { resuming } from './tasks/follow.ts';
import type { TaskHistory } from './tasks/history.ts';
import type { TaskLookup } from './tasks/lookup.ts';
import { mayReadOutput, requireOutputAccess } from './tasks/output-access.ts';
import type { PublishedTask, PublishTaskOptions } from './tasks/publish-task.ts';
import { publishTask } from './tasks/publish-task.ts';
import type { Batch, Publisher, PublishOutcome } from './tasks/publisher.ts';
import type { TaskPage, TaskQuery } from './tasks/query/find-tasks.ts';
import { findTasks } from './tasks/query/find-tasks.ts';
import type { TaskListServices } from './tasks/query/task-lists.ts';
import { TaskLists } from './tasks/query/task-lists.ts';
import type { KnownTask, RerunRequest, RerunServices } from './tasks/rerun.ts';
import { rerunTask } from './tasks/rerun.ts';
import type { RunScheduleServices } from './tasks/run-schedule.ts';
import { runSchedule } from './tasks/run-schedule.ts';
import type { SettleById } from './tasks/settle-by-id.ts';
import type { TaskSteps } from './tasks/steps.ts';
import { defaultRequesterOf, standingOf } from './tasks/task-access.ts';
import type { TaskTrees } from './trees/task-trees.ts';
import type { WebhookClient } from './webhooks/webhook-client.ts';

/**
 * The broker as one caller may use it. Every method authorizes the caller, charges its quotas and audits refusals.
 * Names in requests, responses and errors are relative to the caller's namespace. All errors are HubErrors.
 */
export class Client {
  readonly #services: ClientServices;
  readonly #caller: Caller;

  constructor(services: ClientServices, caller: Caller) {
    this.#services = services;
    this.#caller = caller;
  }

  /** Whose share of a port's buffers and connections the call uses. */
  get tenant(): Tenant {
    return this.#caller.tenant;
  }

  /** The administrative operations. */
  get admin(): AdminClient {
    return new AdminClient(this.#services.admin, this.#caller);
  }

  /** Summaries of the caller's namespace. */
  get overview(): OverviewClient {
    return new OverviewClient(this.#services.overview, this.#caller);
  }

  /** Who the caller is, and what it may do. */
  get access(): CallerAccess {
    return new CallerAccess(this.#caller);
  }

  /** The cards that describe agents. */
  get registry(): RegistryClient {
    return new RegistryClient(this.#services.registry, this.#caller);
  }

  /** Best-effort events and reports between brokers. */
  get notices(): NoticeClient {
    return new NoticeClient(this.#services.notices, this.#caller);
  }

  /** The webhooks of tasks. */
  get webhooks(): WebhookClient {
    return this.#services.webhooks.of(this.#caller);
  }

  /**
   * The requester for tasks whose publisher names none, but wants to read them later: the principal itself, if a policy
   * limits it and lets it be that agent. Otherwise ''.
   */
  get defaultRequester(): string {
    return defaultRequesterOf(this.#caller);
  }

  /** The requester that `be: ['#caller']` gives the caller, or ''. */
  get ownRequester(): string {
    return this.#caller.permissions.ownRequester;
  }

  /**
   * Publishes a batch, and calls `done` when every task is durable or refused. The batch must not change until then.
   *
   * @throws HubError `precondition` if the log can't provide the durability that the batch requires.
   */
  publish(batch: Batch, done: (outcome: PublishOutcome) => void): void {
    this.#services.publisher.publish(this.#caller, batch, done);
  }

  /** Publishes one task. Resolves when the task is durable, and rejects with its refusal. */
  publishTask(task: Task, options: PublishTaskOptions = {}): Promise<PublishedTask> {
    return publishTask((batch, done) => this.publish(batch, done), task, options);
  }

  /**
   * Makes the id that a front end has generated name a suggested partition, if the mailbox is split. The id must start
   * with 12 random hexadecimal digits.
   *
   * @throws HubError `invalid` if no task can be published to that name.
   */
  namePartition(mailbox: string, generatedId: string): string {
    return this.#services.publisher.namePartition(this.#caller, mailbox, generatedId);
  }

  /** Stores a large payload, and resolves when it is durable. It is deleted unless a task or a result refers to it soon. */
  uploadPayload(upload: Upload): Promise<PayloadRef> {
    return this.#services.payloads.upload(upload, this.#caller).catch((error) => this.#rethrow(error));
  }

  /** Reads a large payload. Rejects with `not_found` if it was deleted, and with `corrupt` before a damaged chunk. */
  downloadPayload(download: Download): Promise<void> {
    return this.#services.payloads.download(download, this.#caller).catch((error) => this.#rethrow(error));
  }

  /**
   * Opens a session inside this broker, for a front end that holds leases. The hub can work, publish and cancel, but
   * not look tasks up or read events. The caller must close it.
   */
  async connect(options: LocalHubOptions): Promise<Hub> {
    // Most brokers never need the SDK.
    const { connectLocally } = await import('./sessions/local-hub.ts');
    return connectLocally((transport) => this.openSession(transport), options, this.#services.localHubs);
  }

  /** Accepts a connection whose first frame opens or resumes a session. */
  openSession(transport: PausableTransport): SessionStream {
    const { sessions, backpressure } = this.#services;
    return backpressure.apply(sessions.accept(transport, this.#caller), transport);
  }

  /** Sends copies of tasks, results or progress to `sink` until it closes. For protocols without acknowledgements. */
  subscribe(request: SubscriptionRequest, sink: StreamSink): void {
    try {
      this.#services.subscriptions.open(request, this.#caller, sink);
    } catch (error) {
      throw this.#caller.names.error(error);
    }
  }

  /** Returns one task. Rejects with `not_found` if there is none that the caller may see. */
  getTask(request: pb.GetTaskRequest): Promise<pb.GetTaskResponse> {
    return this.#caller.names.call(request, async (qualified) => {
      const response = await this.#services.history.get(qualified, this.#caller);
      if (!response.task) throw taskNotFound(qualified);
      if (response.wait) await this.#services.trees.explain(qualified.taskId, response.wait, this.#caller);
      if (request.answerers.length > 0) {
        const permissions = this.#caller.currentPermissions();
        const asEndUser = request.forEndUser && permissions.hasPolicy && { lacksManage: true };
        const standing = { ...standingOf(permissions, response.task), ...asEndUser };
        markAnswerer(response, request.answerers, senderOf(this.#caller, standing));
      }
      return response;
    });
  }

  /**
   * Says that the caller has got the whole result of a task, so that a result which was kept until then may be deleted.
   * Call it only after an authorized read of that result.
   */
  releaseResult(task: TaskName): void {
    this.#services.history.release(task, this.#caller);
  }

  /** Returns a task and its descendants. Authorized like {@link getTask}. */
  getTaskTree(request: pb.GetTaskTreeRequest): Promise<pb.GetTaskTreeResponse> {
    return this.#caller.names.call(request, (qualified) => this.#services.trees.get(qualified, this.#caller));
  }

  /** See {@link TaskLists.listsQuestions}. */
  get listsQuestions(): boolean {
    return this.#taskLists.listsQuestions;
  }

  /** Returns one page of unfinished and ended tasks. Authorized like {@link listTasks} and {@link searchTasks}. */
  findTasks(query: TaskQuery): Promise<TaskPage> {
    return findTasks(this.#taskLists, query);
  }

  /** Returns one page of the tasks, dead letters and results in the shards. */
  listTasks(request: pb.ListTasksRequest): Promise<pb.ListTasksResponse> {
    return this.#taskLists.list(request);
  }

  /** Returns one page of unfinished tasks, newest first. The times in the request are those of acceptance. */
  searchUnfinishedTasks(request: pb.SearchTasksRequest): Promise<ShardPage> {
    return this.#taskLists.searchUnfinished(request).catch((error) => this.#rethrow(error));
  }

  /** Returns one page of ended tasks, newest first. */
  searchTasks(request: pb.SearchTasksRequest): Promise<pb.SearchTasksResponse> {
    return this.#taskLists.searchEnded(request);
  }

  /** Returns one page of the sums of a period. */
  getCost(request: pb.GetCostRequest): Promise<pb.GetCostResponse> {
    return this.#taskLists.sumCost(request);
  }

  /** Returns the largest groups of dead letters of a mailbox, or of all if it is ''. Authorized like listing them. */
  listDeadLetterGroups(mailbox: string): Promise<ClusterGroupList> {
    return listDeadLetterGroups(this.#services.deadLetterGroups, mailbox, this.#caller).catch((error) =>
      this.#rethrow(error),
    );
  }

  /** Returns how many tasks of a mailbox run or could start now. Authorized like reading the mailbox's card. */
  getDemand(mailbox: string): Promise<number> {
    return getDemand(this.#services.demand, mailbox, this.#caller).catch((error) => this.#rethrow(error));
  }

  /** Cancels a task that the caller has requested, or whose mailbox the caller may manage. */
  cancelTask(request: pb.CancelTaskRequest): Promise<pb.CancelTaskResponse> {
    return this.#caller.names.call(request, async (qualified) => {
      const outcome = await promised<CancelOutcome>((done) =>
        this.#services.lookup.cancel(qualified, this.#caller, done),
      );
      return create(CancelTaskResponseSchema, { outcome });
    });
  }

  /**
   * Waits for a task: iterates over its events until the end event, or until the signal aborts. The first page comes at
   * once, and an empty one at least every five seconds. After a temporary error, such as a failover or a migration, the
   * iteration resumes without a gap or a duplicate.
   *
   * @throws HubError `not_found`, `permission`, or `exhausted` if the broker has too many readers.
   */
  follow({ mailbox, id: taskId }: TaskName, options: FollowOptions): AsyncIterable<EventPage> {
    const { events, clock } = this.#services;
    const read = (after: number): AsyncIterable<EventPage> =>
      events.read(
        create(ReadEventsRequestSchema, { mailbox, taskId, after }),
        this.#caller,
        options.signal,
        options,
      );
    return resuming(read, clock, options);
  }

  /**
   * Like {@link follow}, but throws temporary errors, too. For a reader that keeps its own cursor, and can resume at
   * another broker. No page comes if the cursor is at the end.
   */
  events(request: pb.ReadEventsRequest, signal: AbortSignal): AsyncIterable<EventPage> {
    return this.#services.events.read(request, this.#caller, signal);
  }

  /** Iterates over the pages of events that exist now, without waiting. Rejects like {@link events}. */
  storedEvents(request: pb.ReadEventsRequest): AsyncGenerator<EventPage> {
    return this.#services.events.read(request, this.#caller, undefined);
  }

  /**
   * Returns one page of events with the results of steps, without waiting. The caller needs the task's lease, or the
   * permissions to read both its events and its mailbox. With `omitResults`, the permission for the events suffices.
   */
  readJournal(request: pb.ReadJournalRequest): Promise<EventPage> {
    return this.#services.steps.readJournal(request, this.#caller).catch((error) => this.#rethrow(error));
  }

  /** Reserves the estimated cost of a step of a task that the caller holds. */
  reserveCost(request: pb.ReserveCostRequest): Promise<pb.ReserveCostResponse> {
    return this.#caller.names.call(request, (qualified) =>
      this.#services.steps.reserveCost(qualified, this.#caller),
    );
  }

  /** Returns the ended waits of a task that the caller holds. If there are none, waits a few seconds. */
  readWaitEnds(request: pb.ReadWaitEndsRequest): Promise<pb.ReadWaitEndsResponse> {
    return this.#caller.names.call(request, (qualified) =>
      this.#services.steps.readWaitEnds(qualified, this.#caller),
    );
  }

  /** Ends the sleep of a task, or tries a held one. The caller must be allowed to manage its mailbox. */
  wakeTask(request: pb.WakeTaskRequest): Promise<pb.WakeTaskResponse> {
    return this.#caller.names.call(request, async (qualified) => {
      await this.#services.steps.wake(qualified, this.#caller);
      return create(WakeTaskResponseSchema);
    });
  }

  /** @throws HubError `permission` unless the caller could read the events of a new task with this requester. */
  requireOutputAccess(mailbox: string, requester: string): void {
    const { names } = this.#caller;
    requireOutputAccess(
      this.#caller,
      names.qualify(mailbox, 'mailbox'),
      names.qualify(requester, 'requester'),
    );
  }

  /** Whether the caller may read the events and the result of a task with this requester. */
  mayReadOutput(mailbox: string, requester: string): boolean {
    const { names } = this.#caller;
    return mayReadOutput(
      this.#caller.currentPermissions(),
      names.qualify(mailbox, 'mailbox'),
      names.qualify(requester, 'requester'),
    );
  }

  /**
   * Answers the question of a task, or sends it an input with a name. Authorized like {@link cancelTask}, and then by the
   * answerers of the wait.
   *
   * @param standing only for a task token: that of its creator
   */
  sendInput(request: pb.SendInputRequest, standing?: Standing): Promise<pb.SendInputResponse> {
    return this.#caller.names.call(request, (qualified) =>
      promised<pb.SendInputResponse>((done) =>
        this.#services.lookup.sendInput(qualified, this.#caller, done, standing),
      ),
    );
  }

  /**
   * Creates a short-lived token for a task that is unfinished or in the history. Rejects with `permission` unless the
   * caller itself may do everything that the token would allow.
   */
  createTaskToken(request: TaskTokenRequest): Promise<TaskToken> {
    return this.#services.taskTokens.create(request, this.#caller).catch((error) => this.#rethrow(error));
  }

  /** What the caller may do with a task that it has read. To offer a rerun, a view must include the task. */
  taskActions(known: KnownTask): TaskAction[] {
    return taskActions(this.#caller, known);
  }

  /** Publishes a copy of an ended task whose payload the caller may read. Resolves when the copy is durable. */
  rerunTask(request: RerunRequest): Promise<{ id: string; mailbox: string }> {
    return rerunTask(this.#services, request, this.#caller);
  }

  /**
   * Creates a run of a schedule now. The caller must be allowed to cancel the schedule, and to publish its type. With
   * `acceptedAtMs`, rejects with `precondition` unless the schedule still has that time, which each run changes.
   */
  runSchedule(request: pb.RunScheduleRequest, acceptedAtMs?: bigint): Promise<pb.RunScheduleResponse> {
    return this.#caller.names.call(request, (qualified) =>
      runSchedule(this.#services, qualified, this.#caller, acceptedAtMs),
    );
  }

  /** Returns the task events of a mailbox after the request's cursor. */
  watchTasks(request: pb.WatchTasksRequest): Promise<pb.WatchTasksResponse> {
    return this.#caller.names.call(request, (qualified) =>
      watchTasks(this.#services.watch, qualified, this.#caller),
    );
  }

  /** Settles a task by its id instead of a lease. Resolves with false if the task has already ended differently. */
  settleById(report: ResultReport): Promise<boolean> {
    return this.#services.settleById.result(report, this.#caller).catch((error) => this.#rethrow(error));
  }

  /** Reports the progress of a task by its id instead of a lease. */
  progressById(report: ProgressReport): Promise<void> {
    return this.#services.settleById.progress(report, this.#caller).catch((error) => this.#rethrow(error));
  }

  /** Returns the shard and the owner of a mailbox. */
  locate(request: pb.LocateRequest): Promise<pb.LocateResponse> {
    return this.#caller.names.call(request, ({ mailbox }) =>
      locate(this.#services.cluster, mailbox, this.#caller),
    );
  }

  /** Describes the log and the brokers of the cluster. */
  describeCluster(request: pb.DescribeClusterRequest): Promise<pb.DescribeClusterResponse> {
    return this.#caller.names.call(request, () => describeCluster(this.#services.cluster, this.#caller));
  }

  get #taskLists(): TaskLists {
    return new TaskLists(this.#services.taskLists, this.#caller);
  }

  #rethrow(error: unknown): never {
    throw this.#caller.names.error(error);
  }
}

/** The operations on one task, which a task token can allow. */
export type TaskClient = Pick<
  Client,
  | 'tenant'
  | 'getTask'
  | 'releaseResult'
  | 'mayReadOutput'
  | 'taskActions'
  | 'events'
  | 'readJournal'
  | 'sendInput'
  | 'cancelTask'
  | 'downloadPayload'
>;

/** What all clients of a broker share. */
export interface ClientServices extends RerunServices, RunScheduleServices {
  readonly clock: Clock;
  readonly publisher: Publisher;
  readonly payloads: Payloads;
  readonly sessions: SessionAcceptor;
  readonly backpressure: Backpressure;
  readonly localHubs: LocalHubDependencies;
  readonly subscriptions: Subscriptions;
  readonly lookup: TaskLookup;
  readonly events: TaskEvents;
  readonly steps: TaskSteps;
  readonly history: TaskHistory;
  readonly trees: TaskTrees;
  readonly taskTokens: TaskTokens;
  readonly taskLists: TaskListServices;
  readonly deadLetterGroups: DeadLetterGroups;
  readonly demand: MailboxDemand;
  readonly watch: TaskWatch;
  readonly settleById: SettleById;
  readonly cluster: ClusterInfo;
  readonly registry: RegistryServices;
  readonly notices: NoticeServices;
  readonly overview: ClusterOverview;
  readonly webhooks: { of(caller: Caller): WebhookClient };
  readonly admin: AdminServices;
}
