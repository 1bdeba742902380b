import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import { requireFeature } from '../../broker/feature-gate.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import { addresseeOf, offloadedPayloadBytes } from '../../broker/owner/tasks/task-fields.ts';
import { pageSize } from '../../broker/queries/page.ts';
import type { Scoped } from '../../broker/rpc/method.ts';
import { message, scoped } from '../../broker/rpc/method.ts';
import type { PartialResponses, ShardRpc } from '../../broker/rpc/router.ts';
import type { Acceptance, Match } from '../../broker/tasks/newest-tasks.ts';
import { newestFirst, NewestTasks, stillMatches } from '../../broker/tasks/newest-tasks.ts';
import { completeView } from '../../broker/tasks/task-content.ts';
import { viewSlot } from '../../broker/tasks/views.ts';
import { checkQualified } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { promised } from '../../std/done.ts';
import { HubError, invalid, toHubError } from '../../std/errors.ts';
import { runSliced } from '../../std/slices.ts';
import type { SearchTasksRequest } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  SearchTasksRequestSchema,
  TaskState,
  TaskViewSchema,
  WaitCause,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { STREAMS_VERSION } from '../../wire/records/entry.ts';
import { maySeeDetails, redact } from './lookup.ts';
import { fillPage, mergePages } from './partial-pages.ts';
import { requireListAccess, requireSearchAccess } from './task-access.ts';
import { MAX_TEXT_CANDIDATES, searchText } from './text-search.ts';
import type { Part, Row, UnfinishedTask } from './unfinished-part.ts';
import { partCodec } from './unfinished-part.ts';

export type { UnfinishedTask };

/** How much of each payload a page has, in bytes. */
const PREVIEW_BYTES = 1024;

/** Searches the unfinished tasks of the whole cluster, newest first. */
export class UnfinishedTasks {
  private readonly broker: Broker;
  private readonly clock: Clock;
  private readonly rpc: ShardRpc<Scoped<SearchTasksRequest>, Part>;

  constructor(broker: Broker, clock: Clock) {
    this.broker = broker;
    this.clock = clock;
    this.rpc = broker.router.defineShardRpc(
      { name: 'SearchUnfinished', request: scoped(message(SearchTasksRequestSchema)), response: partCodec },
      true,
      (request, owners, done) => this.local(request, owners, done),
    );
  }

  /**
   * Returns one page. The times in the request are those of acceptance. Authorized like `ListTasks` and, if there is a
   * text, also like `SearchTasks`. Names in the request and the page are unqualified.
   */
  async search(request: SearchTasksRequest, caller: Caller): Promise<UnfinishedPage> {
    const { names } = caller;
    const size = pageSize(request.pageSize);
    parseToken(request.pageToken);
    const qualified = names.qualifyMessage(request);
    if (qualified.mailbox !== '') checkQualified(qualified.mailbox, 'mailbox');
    requireListAccess(caller, qualified);
    if (qualified.text !== '') requireSearchAccess(caller, qualified);
    requireFeature(this.broker.cluster.level, STREAMS_VERSION);
    const { responses, missingPools } = await promised<PartialResponses<Part>>((done) =>
      this.broker.migrations.callOwnersOf(
        qualified.mailbox,
        this.rpc,
        { namespace: names.namespace, request: qualified },
        done,
      ),
    );
    const { rows, until } = mergePages(responses, size, newestFirst);
    const permissions = caller.currentPermissions();
    const tasks = rows
      .filter(({ view }) => maySeeDetails(permissions, view))
      .map(({ view, payloadBytes }) => ({
        view: names.unqualifyMessage(redact(view, permissions)),
        payloadBytes,
      }));
    const partlySearched = countPartlySearched(responses, until, request);
    return { tasks, nextPageToken: until ? tokenOf(until) : '', missingPools, partlySearched };
  }

  private local(search: Scoped<SearchTasksRequest>, owners: readonly Owner[], done: Done<Part>): void {
    const size = pageSize(search.request.pageSize);
    const after = parseToken(search.request.pageToken);
    const hasText = search.request.text !== '';
    const limit = hasText ? MAX_TEXT_CANDIDATES : size + 1;
    const scan = new NewestTasks({ ...search, after, limit }, this.clock).scan(owners);
    runSliced(this.clock, scan, (error, candidates) => {
      if (error) return done(error, undefined);
      this.partOf(candidates, size, hasText).then(
        (part) => done(undefined, part),
        (cause: unknown) => done(toHubError(cause), undefined),
      );
    });
  }

  private async partOf(candidates: readonly Match[], size: number, hasText: boolean): Promise<Part> {
    const { matches, partlySearched, until } = hasText
      ? await searchText(candidates, size, this.clock)
      : { matches: candidates, partlySearched: [], until: undefined };
    const page = await promised<Omit<Part, 'partlySearched'>>((done) =>
      fillPage(matches, size, (match) => this.rowOf(match), done),
    );
    return { rows: page.rows, until: page.until ?? until, partlySearched };
  }

  private async rowOf(match: Match): Promise<Row | undefined> {
    if (!stillMatches(match)) return undefined;
    const { owner, slot, acceptedAt, shard, order } = match;
    const view = create(TaskViewSchema, viewSlot(this.broker, owner, slot, this.clock.now(), true));
    // The name of a partition would not find the task after it has ended.
    view.mailbox = addresseeOf(owner.state, slot);
    if (view.state === TaskState.RUNNING)
      view.waitsFor = owner.queues.leaseTable.windows.isWaiting(slot) ? WaitCause.SUBTASKS : WaitCause.WORK;
    if (view.progress) view.progress = { ...view.progress, payload: new Uint8Array(0) };
    const task = view.task!;
    const payloadBytes = offloadedPayloadBytes(owner.state, slot) || task.payload.length;
    await promised((done) => completeView({ owner, slot }, view, done));
    // A view would keep the whole payload in memory.
    view.task = { ...task, payload: Buffer.from((view.task ?? task).payload.subarray(0, PREVIEW_BYTES)) };
    return { acceptedAt, shard, order, view, payloadBytes };
  }
}

/** One page of unfinished tasks. It may be short although there are more. */
export interface UnfinishedPage {
  readonly tasks: readonly UnfinishedTask[];
  /** Empty if there are no more tasks. */
  readonly nextPageToken: string;
  /** Pools without a live broker, whose tasks are missing. */
  readonly missingPools: string[];
  /** How many tasks the page leaves out although they may have the text in a part that was not searched. */
  readonly partlySearched: number;
}

/**
 * Counts the partly searched tasks up to the end of a page. A broker of release 0.2.0 doesn't report its own, and counts
 * as one, so that the page doesn't claim to be complete.
 */
function countPartlySearched(
  parts: readonly Part[],
  until: Acceptance | undefined,
  request: SearchTasksRequest,
): number {
  if (request.text === '') return 0;
  if (request.ignoreCase && parts.some(({ partlySearched }) => !partlySearched)) {
    const problem = 'ignore_case: some brokers of the cluster have an earlier version; update them first';
    throw new HubError('precondition', problem, { field: 'ignore_case' });
  }
  const isInPage = (position: Acceptance): boolean => !until || newestFirst(position, until) <= 0;
  return parts.reduce((sum, { partlySearched }) => sum + (partlySearched?.filter(isInPage).length ?? 1), 0);
}

function tokenOf({ acceptedAt, shard, order }: Acceptance): string {
  return `${acceptedAt}-${shard}-${order}`;
}

function parseToken(token: string): Acceptance | undefined {
  if (token === '') return undefined;
  const match = /^(\d{1,16}(?:\.\d{1,20})?)-(\d{1,5})-(\d{1,16})$/.exec(token);
  if (!match) throw invalid('page_token', 'is not a token from an earlier page of this search');
  return { acceptedAt: Number(match[1]), shard: Number(match[2]), order: Number(match[3]) };
}
