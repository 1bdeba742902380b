import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../../auth/access-control.ts';
import type { Permissions } from '../../../auth/policy/permissions.ts';
import { requireFeature } from '../../../broker/base/feature-gate.ts';
import type { Broker } from '../../../broker/broker.ts';
import { pageSize } from '../../../broker/queries/page.ts';
import type { Reach } from '../../../broker/queries/tasks/reach.ts';
import type { ShardPage, ShardTasks } from '../../../broker/queries/tasks/shard-tasks.ts';
import { BROADCAST, deadMailbox, replyMailbox, sourceMailbox } from '../../../core/mailbox-name.ts';
import { bareName, checkQualified } from '../../../core/namespace.ts';
import type { SearchIndex } from '../../../history/history.ts';
import type { Clock } from '../../../std/clock.ts';
import { HubError, invalid } from '../../../std/errors.ts';
import { COST_ENTRY_LEVEL } from '../../../wire/feature-level.ts';
import type * as pb from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { ListTasksResponseSchema, TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { TextMatcher } from '../../../wire/native/search/text-matcher.ts';
import { END_STATES, UNFINISHED_STATES } from '../../../wire/native/tasks/task-state.ts';
import { maySeeDetails, redact } from '../lookup.ts';
import { mayReadOutput } from '../output-access.ts';
import { readerOf, redactRecord } from '../redaction.ts';
import {
  defaultRequesterOf,
  isRequestedBy,
  narrowToOwnTasks,
  requireListAccess,
  requireSearchAccess,
} from '../task-access.ts';
import { costPage } from './cost-report.ts';
import { readablePage } from './readable-page.ts';
import { withoutReplacedFailures } from './replaced-failures.ts';

/** How long a search by state goes on while it finds only replaced failures, in milliseconds. */
const REPLACED_PAGES_MS = 1000;

/** A task in a page of {@link TaskLists.searchUnfinished}. */
export type UnfinishedTask = ShardPage['tasks'][number];

/** What the {@link TaskLists} of all callers share. */
export interface TaskListServices {
  readonly broker: Pick<Broker, 'history' | 'metrics' | 'cluster' | 'finder'>;
  readonly shardTasks: ShardTasks;
  readonly clock: Clock;
}

/** The tasks in the shards and in the history, as far as one caller may read them. Names are unqualified. */
export class TaskLists {
  private readonly services: TaskListServices;
  private readonly caller: Caller;

  constructor(services: TaskListServices, caller: Caller) {
    this.services = services;
    this.caller = caller;
  }

  /** Whether a list of suspended tasks needs no mailbox, because it has all mailboxes that the caller may manage. */
  get listsQuestions(): boolean {
    return this.caller.currentPermissions().managedGlobs.length > 0;
  }

  /**
   * Returns one page of `ListTasks`. The caller must be allowed to read the mailbox, or to act as the requester in the
   * filter. Dead letters that the caller may not read are omitted, and a request that names their state is refused.
   * For a list of only suspended tasks, a `manage` rule is sufficient.
   */
  list(unqualified: pb.ListTasksRequest): Promise<pb.ListTasksResponse> {
    const { caller } = this;
    const { permissions, names } = caller;
    return names.call(unqualified, async (request) => {
      const { mailbox, states } = request;
      if (mailbox !== '') checkQualified(mailbox, 'mailbox');
      const reach = this.authorize(request);
      if (mailbox !== '' && !isRequestedBy(permissions, request)) {
        const readDead = { verb: 'read', resource: deadMailbox(sourceMailbox(mailbox)) } as const;
        if (states.includes(TaskState.DEAD)) caller.require(readDead, 'mailbox');
        else if (states.length === 0 && !permissions.may(readDead)) request.states = [...UNFINISHED_STATES];
      }
      const page = await this.services.shardTasks.list({ namespace: names.namespace, request, reach });
      // An owner of the previous release ignores this filter.
      const tasks = page.tasks
        .filter(({ view }) => request.fairnessKey === '' || view.fairnessKey === request.fairnessKey)
        .map(({ view }) => redactListed(view, permissions, reach));
      const { nextPageToken, missingPools } = page;
      return create(ListTasksResponseSchema, { tasks, nextPageToken, missingPools, held: request.held });
    });
  }

  /**
   * Returns one page of unfinished tasks, newest first. Authorized like {@link list} and, if the request has a text, also
   * like {@link searchEnded}.
   */
  async searchUnfinished(unqualified: pb.SearchTasksRequest): Promise<ShardPage> {
    const { caller } = this;
    const { names } = caller;
    const request = names.qualifyMessage(unqualified);
    if (request.mailbox !== '') checkQualified(request.mailbox, 'mailbox');
    const reach = this.authorize(request, request.text !== '' || Object.keys(request.headers).length > 0);
    if (request.text !== '') requireSearchAccess(caller, request);
    const page = await this.services.shardTasks.search({ namespace: names.namespace, request, reach });
    const permissions = caller.currentPermissions();
    const tasks = page.tasks
      .filter(({ view }) => !request.rootsOnly || view.task?.parent === undefined)
      .filter(
        ({ view }) => maySeeDetails(permissions, view) || (reach && permissions.hasManageRule(view.mailbox)),
      )
      .map(({ view, payloadBytes }) => ({
        view: names.unqualifyMessage(redactListed(view, permissions, reach)),
        payloadBytes,
      }));
    return { ...page, tasks };
  }

  /**
   * Returns one page of ended tasks, newest first, without the tasks whose output the caller may not read. A caller that
   * may not read all mailboxes must name a mailbox or a requester that it may read.
   */
  searchEnded(unqualified: pb.SearchTasksRequest): Promise<pb.SearchTasksResponse> {
    const { caller } = this;
    return caller.names.call(unqualified, (request) => {
      if (request.mailbox !== '') checkQualified(request.mailbox, 'mailbox');
      narrowToOwnTasks(caller, request);
      requireSearchAccess(caller, request);
      if (request.held) throw invalid('held', 'is not possible for ended tasks');
      if (!request.states.every((state) => END_STATES.includes(state)))
        throw invalid(
          'states',
          'the history has only succeeded, failed, cancelled, expired and delivered tasks',
        );
      return request.states.length > 0 ? this.searchByState(request) : this.searchIndex(request);
    });
  }

  /** Returns one page of `GetCost`. A sum can't leave tasks out unnoticed, so the caller must be allowed to read all matches. */
  sumCost(unqualified: pb.GetCostRequest): Promise<pb.GetCostResponse> {
    const { caller } = this;
    const { broker, clock } = this.services;
    return caller.names.call(unqualified, (request) => {
      if (request.mailbox !== '') checkQualified(request.mailbox, 'mailbox');
      narrowToOwnTasks(caller, request);
      const { mailbox, requester } = request;
      if (!mayReadAllMatches(caller.currentPermissions(), { mailbox, requester, text: '' }))
        caller.require(
          mailbox === '' ? { verb: 'read', resource: BROADCAST } : { verb: 'manage', resource: mailbox },
          'mailbox',
        );
      requireFeature(broker.cluster.level, COST_ENTRY_LEVEL, 'cost');
      return costPage(this.index, caller.names.namespace, request, clock.now());
    });
  }

  private get index(): SearchIndex {
    const { index } = this.services.broker.history;
    if (index) return index;
    throw new HubError(
      'precondition',
      'the history is turned off; see history.enabled and the log of the broker',
    );
  }

  /** Returns the reach of a list that needs one. Otherwise narrows the request, or audits and throws `permission`. */
  private authorize(
    request: pb.ListTasksRequest | pb.SearchTasksRequest,
    searchesContent = false,
  ): Reach | undefined {
    const reach = searchesContent ? undefined : this.reachOfQuestions(request);
    if (reach) return reach;
    narrowToOwnTasks(this.caller, request);
    requireListAccess(this.caller, request);
    return undefined;
  }

  private reachOfQuestions({
    mailbox,
    requester,
    states,
  }: pb.ListTasksRequest | pb.SearchTasksRequest): Reach | undefined {
    const { caller } = this;
    const permissions = caller.currentPermissions();
    const wantsQuestions = states.length > 0 && states.every((state) => state === TaskState.SUSPENDED);
    if (!wantsQuestions || requester !== '' || !this.listsQuestions) return undefined;
    if (permissions.may({ verb: 'read', resource: mailbox || BROADCAST })) return undefined;
    if (mailbox !== '' && !permissions.hasManageRule(mailbox)) return undefined;
    const own = caller.names.qualify(defaultRequesterOf(caller), 'requester');
    return { mailboxes: permissions.managedGlobs, requester: own };
  }

  private async searchByState(request: pb.SearchTasksRequest): Promise<pb.SearchTasksResponse> {
    const { broker, clock } = this.services;
    const sources = { finder: broker.finder, index: this.index, clock };
    const deadline = clock.elapsed() + REPLACED_PAGES_MS;
    let { pageToken } = request;
    let partlySearched = 0;
    for (;;) {
      const page = await this.searchIndex({ ...request, pageToken });
      const records = await withoutReplacedFailures(sources, page.records);
      const isEmptied = records.length === 0 && page.records.length > 0;
      if (page.partlySearched !== undefined) page.partlySearched = partlySearched += page.partlySearched;
      pageToken = page.nextPageToken;
      if (!isEmptied || pageToken === '' || clock.elapsed() >= deadline) return { ...page, records };
    }
  }

  private async searchIndex(request: pb.SearchTasksRequest): Promise<pb.SearchTasksResponse> {
    const { broker, clock } = this.services;
    const { index } = this;
    const permissions = this.caller.currentPermissions();
    const began = clock.elapsed();
    const search = (query: pb.SearchTasksRequest): Promise<pb.SearchTasksResponse> =>
      index.search(this.caller.names.namespace, query);
    const mayRead = (record: TaskRecord): boolean => redactFound(record, permissions, request);
    const page = mayReadAllMatches(permissions, request)
      ? await search({ ...request, pageSize: pageSize(request.pageSize) })
      : await readablePage(request, { search, mayRead, clock });
    broker.metrics.searchSeconds.observe((clock.elapsed() - began) / 1000);
    page.records = page.records.filter(mayRead);
    return page;
  }
}

/** A reach may include tasks whose question the principal may read, but not their payload and headers. */
function redactListed(view: pb.TaskView, permissions: Permissions, reach: Reach | undefined): pb.TaskView {
  if (reach && !maySeeDetails(permissions, view)) view.task = undefined;
  return redact(view, permissions);
}

/** Redacts a record that a search has found. Returns whether the principal may get it: an error that is hidden must not match. */
function redactFound(
  record: TaskRecord,
  permissions: Permissions,
  { text, ignoreCase }: pb.SearchTasksRequest,
): boolean {
  const { task, result } = record;
  if (!result || !mayReadOutput(permissions, result.to, result.requester)) return false;
  const reader = readerOf(permissions, result.to, result.requester);
  redactRecord(record, reader);
  if (text === '' || reader !== 'end user') return true;
  const matcher = new TextMatcher(text, ignoreCase);
  return [task?.payload, result.payload, Buffer.from(result.publicError)].some(
    (part) => part && matcher.matches(part),
  );
}

/** Whether the principal may read every ended task that passes these filters. */
function mayReadAllMatches(
  permissions: Permissions,
  { mailbox, requester, text }: Pick<pb.SearchTasksRequest, 'mailbox' | 'requester' | 'text'>,
): boolean {
  if (text !== '' && permissions.ownRequester !== '' && bareName(requester) === permissions.ownRequester)
    return false;
  return (
    permissions.may({ verb: 'read', resource: BROADCAST }) ||
    (requester !== '' && permissions.may({ verb: 'read', resource: replyMailbox(requester) })) ||
    (mailbox !== '' && permissions.may({ verb: 'manage', resource: mailbox }))
  );
}
