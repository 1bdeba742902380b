import { create } from '@bufbuild/protobuf';
import { checkGroupKey } from '../../../core/dead-letter-group.ts';
import type { Clock } from '../../../std/clock.ts';
import { promised, whenSettled } from '../../../std/done.ts';
import { HubError } from '../../../std/errors.ts';
import { awaitSliced } from '../../../std/slices.ts';
import type { ListTasksRequest, SearchTasksRequest } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  ListTasksRequestSchema,
  SearchTasksRequestSchema,
  TaskState,
  TaskStateSchema,
  TaskViewSchema,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { addresseeOf, offloadedPayloadBytes } from '../../owner/base/task-fields.ts';
import type { OwnerView } from '../../owner/view.ts';
import { message } from '../../rpc/method.ts';
import type { Router } from '../../rpc/router.ts';
import type { PartialResponses, ShardRpc } from '../../rpc/shard-rpc.ts';
import type { ProgressFanout } from '../../sessions/progress.ts';
import { completeView } from '../../tasks/task-content.ts';
import { viewSlot } from '../../tasks/views.ts';
import { causeOfHeld } from '../../tasks/wait-reason.ts';
import type { Migrations } from '../migrations.ts';
import type { Match } from './first-tasks.ts';
import { FirstTasks } from './first-tasks.ts';
import type { Position } from './order.ts';
import { listPartCodec, searchPartCodec } from './part-codecs.ts';
import type { PageEntry, Part } from './part.ts';
import { fillPart, mergeParts } from './part.ts';
import type { TasksRequest } from './reach.ts';
import { withReach } from './reach.ts';
import type { Selection } from './selection.ts';
import { listSelection, searchSelection } from './selection.ts';
import { MAX_TEXT_CANDIDATES, searchText } from './text-search.ts';

/** How much of each payload a search returns, in bytes. */
const PREVIEW_BYTES = 1024;

/** One page of the tasks in the shards. The page may be short although there are more tasks. */
export interface ShardPage {
  readonly tasks: readonly PageEntry[];
  /** Empty if there are no more tasks. */
  readonly nextPageToken: string;
  /** Pools without a live broker, whose tasks are missing. */
  readonly missingPools: string[];
  /** How many tasks the page leaves out although they may have the text in a part that was not searched. */
  readonly partlySearched: number;
}

interface Dependencies {
  readonly router: Router;
  readonly migrations: Migrations;
  readonly progress: ProgressFanout;
}

/**
 * Pages through the tasks in the shards of the whole cluster, without authorization. A list and a
 * search are two RPCs with different formats. Both become a {@link Selection}, and share all other steps.
 */
export class ShardTasks {
  private readonly broker: Dependencies;
  private readonly clock: Clock;
  private readonly listRpc: ShardRpc<TasksRequest<ListTasksRequest>, Part>;
  private readonly searchRpc: ShardRpc<TasksRequest<SearchTasksRequest>, Part>;

  constructor(broker: Dependencies, clock: Clock) {
    this.broker = broker;
    this.clock = clock;
    this.listRpc = broker.router.defineShardRpc(
      { name: 'ListTasks', request: withReach(message(ListTasksRequestSchema)), response: listPartCodec },
      true,
      (list, owners, done) => {
        const entryOf = (match: Match): Promise<PageEntry> => this.listEntry(match, list.request.includeTask);
        whenSettled(this.localPart(listSelection(list), owners, entryOf), done);
      },
    );
    this.searchRpc = broker.router.defineShardRpc(
      {
        name: 'SearchUnfinished',
        request: withReach(message(SearchTasksRequestSchema)),
        response: searchPartCodec,
      },
      true,
      (search, owners, done) =>
        whenSettled(
          this.localPart(searchSelection(search), owners, (match) => this.searchEntry(match)),
          done,
        ),
    );
  }

  /**
   * Lists tasks, dead letters and results, by shard and then in the order of their acceptance. Rejects with
   * `precondition` if the placement rules have changed since the previous page.
   */
  async list({ namespace, request, reach }: TasksRequest<ListTasksRequest>): Promise<ShardPage> {
    const { migrations } = this.broker;
    checkList(request);
    // A token ends with the version of the placement rules, unless that is 0.
    const [, position = request.pageToken, suffix] = /^(\d+\.\d+)\.(\d+)$/.exec(request.pageToken) ?? [];
    const list = { namespace, reach, request: { ...request, pageToken: position } };
    const page = await this.clusterPage(this.listRpc, list, listSelection(list));
    const { version } = migrations;
    if (position !== '' && Number(suffix ?? 0) !== version) throw rulesChanged();
    if (page.nextPageToken === '' || version === 0) return page;
    return { ...page, nextPageToken: `${page.nextPageToken}.${version}` };
  }

  /**
   * Searches the unfinished tasks, newest first. Each view has `waitsFor` in every state, and the task with the beginning
   * of its payload.
   */
  async search(search: TasksRequest<SearchTasksRequest>): Promise<ShardPage> {
    return await this.clusterPage(this.searchRpc, search, searchSelection(search));
  }

  private async clusterPage<Request>(
    rpc: ShardRpc<Request, Part>,
    request: Request,
    selection: Selection,
  ): Promise<ShardPage> {
    const { responses, missingPools } = await promised<PartialResponses<Part>>((done) =>
      this.broker.migrations.callOwnersOf(selection.mailbox, rpc, request, done),
    );
    const { rows, until } = mergeParts(responses, selection);
    return {
      tasks: rows,
      nextPageToken: until ? selection.order.tokenOf(until) : '',
      missingPools,
      partlySearched: countPartlySearched(responses, until, selection),
    };
  }

  private async localPart(
    selection: Selection,
    owners: readonly OwnerView[],
    entryOf: (match: Match) => Promise<PageEntry>,
  ): Promise<Part> {
    const { clock } = this;
    const { text, pageSize } = selection;
    const limit = text === '' ? pageSize + 1 : MAX_TEXT_CANDIDATES;
    const candidates = await awaitSliced(clock, new FirstTasks(selection, limit, clock).scan(owners));
    if (text === '') return fillPart(candidates, pageSize, entryOf);
    const found = await searchText(candidates, pageSize, clock);
    const { rows, until } = await fillPart(found.matches, pageSize, entryOf);
    return { rows, until: until ?? found.until, partlySearched: found.partlySearched };
  }

  private async listEntry({ owner, slot }: Match, includeTask: boolean): Promise<PageEntry> {
    const view = create(TaskViewSchema, viewSlot(this.broker, owner, slot, this.clock.now(), includeTask));
    await promised((done) => completeView({ owner, slot }, view, done));
    return { view, payloadBytes: 0 };
  }

  private async searchEntry({ owner, slot }: Match): Promise<PageEntry> {
    const view = create(TaskViewSchema, viewSlot(this.broker, owner, slot, this.clock.now(), true));
    // The name of a partition would not find the task after it has ended.
    view.mailbox = addresseeOf(owner.state, slot);
    if (view.state === TaskState.RUNNING) view.waitsFor = causeOfHeld(owner, slot);
    if (view.progress) view.progress = { ...view.progress, payload: new Uint8Array(0) };
    const task = view.task!;
    const payloadBytes = offloadedPayloadBytes(owner.state, slot) || task.payload.length;
    await promised((done) => completeView({ owner, slot }, view, done));
    // The preview is a copy, because a subarray would keep the whole payload in memory.
    view.task = { ...task, payload: Buffer.from((view.task ?? task).payload.subarray(0, PREVIEW_BYTES)) };
    return { view, payloadBytes };
  }
}

function checkList({ states, deadLetterGroup }: ListTasksRequest): void {
  if (deadLetterGroup !== '') checkGroupKey(deadLetterGroup);
  const unknown = states.find((state) => !TaskStateSchema.value[state]);
  if (unknown !== undefined)
    throw new HubError('invalid', `states has the unknown state ${unknown}`, { field: 'states' });
}

function rulesChanged(): HubError {
  const problem =
    'new placement rules may have moved tasks since the previous page; list again from the first page';
  return new HubError('precondition', problem, { field: 'page_token' });
}

/** Counts the partly searched tasks up to the end of a page. */
function countPartlySearched(
  parts: readonly Part[],
  until: Position | undefined,
  { order }: Selection,
): number {
  const positions = parts.flatMap(({ partlySearched = [] }) => partlySearched);
  return positions.filter((position) => !until || order.compare(position, until) <= 0).length;
}
