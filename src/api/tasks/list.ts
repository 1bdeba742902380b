import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import { requireFeature } from '../../broker/feature-gate.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import { fieldsOf } from '../../broker/owner/tasks/task-fields.ts';
import { pageSize } from '../../broker/queries/page.ts';
import { scanTasks } from '../../broker/queries/scan.ts';
import type { Codec, RpcMethod, Scoped } from '../../broker/rpc/method.ts';
import { message, scopedRpcMethodOf } from '../../broker/rpc/method.ts';
import type { PartialResponses, ShardRpc } from '../../broker/rpc/router.ts';
import { completeView } from '../../broker/tasks/task-content.ts';
import { stateOf, viewSlot } from '../../broker/tasks/views.ts';
import { checkGroupKey } from '../../core/dead-letter-group.ts';
import { deadMailbox, sourceMailbox } from '../../core/mailbox-name.ts';
import { checkQualified, isIn } from '../../core/namespace.ts';
import { parsePartition } from '../../core/placement/rules.ts';
import { Kind } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { promised } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import { runSliced } from '../../std/slices.ts';
import { BoundedReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import type { ListTasksRequest, ListTasksResponse, TaskView } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  Broker as BrokerDescriptor,
  ListTasksResponseSchema,
  TaskState,
  TaskStateSchema,
  TaskViewSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { UNFINISHED_STATES } from '../../wire/native/task-state.ts';
import { STREAMS_VERSION } from '../../wire/records/entry.ts';
import { redact } from './lookup.ts';
import type { PageOfShards } from './partial-pages.ts';
import { fillPage, mergePages } from './partial-pages.ts';
import { isRequestedBy, requireListAccess } from './task-access.ts';

/** The position of a task among all tasks of the cluster. */
interface Position {
  readonly shard: number;
  readonly order: number;
}

type Row = Position & { readonly view: TaskView };
type PartialPage = PageOfShards<Position, Row>;

/** Lists the tasks of the whole cluster, by shard and then in the order of their acceptance. */
export class TaskList {
  private readonly broker: Broker;
  private readonly clock: Clock;
  private readonly rpc: ShardRpc<Scoped<ListTasksRequest>, PartialPage>;

  constructor(broker: Broker, clock: Clock) {
    this.broker = broker;
    this.clock = clock;
    this.rpc = broker.router.defineShardRpc(LIST_RPC, true, (request, owners, done) =>
      this.local(request, owners, done),
    );
  }

  /**
   * Returns one page. The caller must be allowed to read the mailbox, or to act as the requester in the filter. Dead
   * letters that the caller may not read are omitted, unless the request names them, which is refused.
   */
  list(request: ListTasksRequest, caller: Caller, done: Done<ListTasksResponse>): void {
    const { broker, rpc } = this;
    const { mailbox, states } = request;
    const { permissions, names } = caller;
    const size = pageSize(request.pageSize);
    const { position, rulesVersion } = this.splitToken(request.pageToken);
    parseToken(position);
    // An older broker would ignore the filter.
    if (request.contextId !== '') requireFeature(broker.cluster.level, STREAMS_VERSION);
    if (request.deadLetterGroup !== '') {
      checkGroupKey(request.deadLetterGroup);
      requireFeature(broker.cluster.level, STREAMS_VERSION);
    }
    for (const state of states) {
      if (TaskStateSchema.value[state]) continue;
      throw new HubError('invalid', `states has the unknown state ${state}`, { field: 'states' });
    }
    const merged: Done<PartialResponses<PartialPage>> = (error, served) => {
      const { version } = broker.migrations;
      if (error) done(error, undefined);
      else if ((rulesVersion ?? version) !== version) done(rulesChanged(), undefined);
      else {
        const page = pageOf(served.responses, size);
        if (page.nextPageToken !== '' && version > 0 && !this.isUpgrading)
          page.nextPageToken += `.${version}`;
        page.missingPools = served.missingPools;
        for (const view of page.tasks) redact(view, permissions);
        done(undefined, page);
      }
    };
    if (mailbox !== '') checkQualified(mailbox, 'mailbox');
    requireListAccess(caller, request);
    if (mailbox !== '' && !isRequestedBy(permissions, request)) {
      const readDead = { verb: 'read', resource: deadMailbox(sourceMailbox(mailbox)) } as const;
      if (states.includes(TaskState.DEAD)) caller.require(readDead, 'mailbox');
      else if (states.length === 0 && !permissions.may(readDead)) request.states = [...UNFINISHED_STATES];
    }
    broker.migrations.callOwnersOf(
      mailbox,
      rpc,
      { namespace: names.namespace, request: { ...request, pageToken: position } },
      merged,
    );
  }

  /** A token ends with the version of the placement rules, unless that is 0, or older brokers would refuse the token. */
  private splitToken(token: string): { position: string; rulesVersion: number | undefined } {
    const [, position, version] = /^(\d+\.\d+)\.(\d+)$/.exec(token) ?? [];
    if (position !== undefined) return { position, rulesVersion: Number(version) };
    return { position: token, rulesVersion: token === '' || this.isUpgrading ? undefined : 0 };
  }

  private get isUpgrading(): boolean {
    return new Set(this.broker.cluster.members().map(({ version }) => version)).size > 1;
  }

  private local(
    { namespace, request }: Scoped<ListTasksRequest>,
    served: readonly Owner[],
    done: Done<PartialPage>,
  ): void {
    const { broker, clock } = this;
    const size = pageSize(request.pageSize);
    const after = parseToken(request.pageToken);
    const now = clock.now();
    const states = new Set(request.states);
    const owners = served.filter(({ shard }) => shard >= after.shard);
    const found: (Position & { readonly owner: Owner; readonly slot: number; readonly tag: number })[] = [];
    /** Tasks after this position belong to a later page. */
    let last: Position | undefined;
    const trim = (): void => {
      found.sort(compare);
      if (found.length <= size) return;
      found.length = size + 1;
      last = found.at(-1);
    };
    const wanted = (owner: Owner, slot: number): boolean => {
      const { tasks, mailboxes, types } = owner.state;
      if (tasks.kind[slot] === Kind.broadcast) return false;
      const isKept = owner.state.isKept(slot);
      if (isKept && states.size === 0) return false;
      const position = { shard: owner.shard, order: tasks.order[slot]! };
      if (compare(position, after) <= 0 || (last && compare(position, last) > 0)) return false;
      const name = mailboxes.name(tasks.mailbox[slot]!);
      if (request.mailbox === '' ? !isIn(namespace, name) : !belongsTo(name, request.mailbox)) return false;
      if (request.type !== '' && types.text(tasks.type[slot]!) !== request.type) return false;
      if (states.size > 0 && !states.has(stateOf(owner, slot, now))) return false;
      if (
        request.deadLetterGroup !== '' &&
        owner.tasks.deadLetterIndex.keyOf(slot) !== request.deadLetterGroup
      )
        return false;
      if (request.contextId !== '' && fieldsOf(owner.state, slot).contextId !== request.contextId)
        return false;
      return request.requester === '' || fieldsOf(owner.state, slot).requester === request.requester;
    };
    // The tasks of later shards come after a full page.
    const isFull = ({ shard }: Owner): boolean => found.length > size && shard > found.at(-1)!.shard;
    const visit = (owner: Owner, slot: number): void => {
      if (!wanted(owner, slot)) return;
      const { order, tag } = owner.state.tasks;
      found.push({ shard: owner.shard, order: order[slot]!, owner, slot, tag: tag[slot]! });
      if (found.length > 4 * (size + 1)) trim();
    };
    runSliced(clock, scanTasks(owners, visit, isFull), (error, _ended) => {
      if (error) return done(error, undefined);
      trim();
      const rowOf = async ({
        shard,
        order,
        owner,
        slot,
        tag,
      }: (typeof found)[number]): Promise<Row | undefined> => {
        if (owner.state.find(order, tag) !== slot) return undefined;
        const view = create(TaskViewSchema, viewSlot(broker, owner, slot, now, request.includeTask));
        await promised((completed) => completeView({ owner, slot }, view, completed));
        return { shard, order, view };
      };
      fillPage(found, size, rowOf, done);
    });
  }
}

function rulesChanged(): HubError {
  const message =
    'new placement rules may have moved tasks since the previous page; list again from the first page';
  return new HubError('precondition', message, { field: 'page_token' });
}

/** Merges the partial pages into one, and computes the token of the next page. */
function pageOf(parts: readonly PartialPage[], size: number): ListTasksResponse {
  const { rows: page, until: next } = mergePages(parts, size, compare);
  return create(ListTasksResponseSchema, {
    tasks: page.map(({ view }) => view),
    nextPageToken: next ? `${next.shard}.${next.order}` : '',
  });
}

function compare(a: Position, b: Position): number {
  return a.shard - b.shard || a.order - b.order;
}

function parseToken(token: string): Position {
  if (token === '') return { shard: -1, order: 0 };
  const match = /^(\d{1,5})\.(\d{1,16})$/.exec(token);
  if (!match) throw new HubError('invalid', 'page_token is invalid', { field: 'page_token' });
  return { shard: Number(match[1]), order: Number(match[2]) };
}

const tasks = message(ListTasksResponseSchema);

/** `u8 more | u16 shard | f64 order | u32 rows | f64 order … | ListTasksResponse`, little-endian. */
const part: Codec<PartialPage> = {
  write({ rows, until }) {
    const writer = new ByteWriter();
    writer.u8(until ? 1 : 0);
    writer.u16(until?.shard ?? 0);
    writer.f64(until?.order ?? 0);
    writer.u32(rows.length);
    for (const { order } of rows) writer.f64(order);
    const views = create(ListTasksResponseSchema, { tasks: rows.map(({ view }) => view) });
    writer.bytes(tasks.write(views));
    return writer.take();
  },
  read(bytes) {
    const reader = new BoundedReader('a task list from another broker');
    reader.open(bytes, 0, bytes.length);
    const more = reader.u8() === 1;
    const until = { shard: reader.u16(), order: reader.f64() };
    const orders: number[] = [];
    for (let left = reader.u32(); left > 0; left--) orders.push(reader.f64());
    const { tasks: views } = tasks.read(bytes.subarray(reader.at));
    if (views.length !== orders.length) throw reader.corrupt('has inconsistent lengths');
    const rows = views.map((view, index) => ({ shard: view.shard, order: orders[index]!, view }));
    return { rows, until: more ? until : undefined };
  },
};

const LIST_RPC: RpcMethod<Scoped<ListTasksRequest>, PartialPage> = {
  ...scopedRpcMethodOf(BrokerDescriptor.method.listTasks),
  response: part,
};

/** Whether `name` is the mailbox, or holds its dead letters or its kept results. */
function belongsTo(name: string, mailbox: string): boolean {
  return isPartitionOf(name, mailbox) || isPartitionOf(sourceMailbox(name), mailbox);
}

/** Whether `name` is the mailbox itself or one of its partitions. */
function isPartitionOf(name: string, mailbox: string): boolean {
  return name === mailbox || (name.startsWith(mailbox) && parsePartition(name)?.base === mailbox);
}
