import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Permissions } from '../../auth/policy/permissions.ts';
import type { Broker } from '../../broker/broker.ts';
import { BROADCAST, replyMailbox } from '../../core/mailbox-name.ts';
import { checkQualified } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import { promised } from '../../std/done.ts';
import { HubError, invalid } from '../../std/errors.ts';
import type * as pb from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskViewSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { RecordParts } from '../../wire/native/task-record.ts';
import { decodeRecord } from '../../wire/native/task-record.ts';
import { END_STATES, endedState, isUnfinished } from '../../wire/native/task-state.ts';
import { STREAMS_VERSION } from '../../wire/records/entry.ts';
import { pageSize } from '../../broker/queries/page.ts';
import { mayReadOutput } from './output-access.ts';
import type { TaskLookup } from './lookup.ts';
import { readablePage } from './readable-page.ts';
import { requireSearchAccess } from './task-access.ts';

/** Reads the history of ended tasks, within the caller's permissions. */
export class TaskHistory {
  private readonly broker: Broker;
  private readonly lookup: TaskLookup;
  private readonly clock: Clock;

  constructor(broker: Broker, lookup: TaskLookup, clock: Clock) {
    this.broker = broker;
    this.lookup = lookup;
    this.clock = clock;
  }

  /**
   * Like `TaskLookup.get`. If the request asks for it, adds the record of an ended task, and completes a view that has
   * only the outcome.
   */
  async get(request: pb.GetTaskRequest, caller: Caller): Promise<pb.GetTaskResponse> {
    const { mailbox, taskId, includeHistory } = request;
    const lookUp = (): Promise<pb.GetTaskResponse> =>
      promised((done) => this.lookup.get(request, caller, done));
    if (!includeHistory || mailbox === '') return lookUp();
    // The requester of a task that its shard has forgotten may not be allowed to read the mailbox.
    const response = await promised<pb.GetTaskResponse>((done) =>
      this.lookup.getVisible(request, caller, done),
    );
    const { task: view } = response;
    if (isUnfinished(view)) return response;
    const record = await this.find(mailbox, taskId).catch((error: unknown) => {
      // What the shard knows is still useful while the history is unavailable.
      if (!view) throw error;
    });
    const result = record?.result;
    if (!result || !mayReadOutput(caller.currentPermissions(), mailbox, result.requester))
      return view ? response : lookUp();
    response.record = record;
    if (view && view.acceptedAtMs > 0n) return response;
    const { type, requester, executor, attempts } = result;
    response.task = create(TaskViewSchema, {
      id: taskId,
      mailbox,
      state: endedState(result.outcome),
      type,
      requester,
      executor,
      attempts,
      priority: record.task?.priority ?? 0,
      acceptedAtMs: record.acceptedAtMs,
      shard: view?.shard ?? this.broker.shardOf(mailbox),
    });
    return response;
  }

  /**
   * Returns one page of a search, without the tasks whose output the caller may not read. The filters must name a
   * mailbox or a requester that the caller may read, unless it may read all mailboxes.
   */
  async search(request: pb.SearchTasksRequest, caller: Caller): Promise<pb.SearchTasksResponse> {
    const { broker, clock } = this;
    const { mailbox, states } = request;
    const permissions = caller.currentPermissions();
    if (mailbox !== '') checkQualified(mailbox, 'mailbox');
    requireSearchAccess(caller, request);
    if (!states.every((state) => END_STATES.includes(state)))
      throw invalid(
        'states',
        'the history has only succeeded, failed, cancelled, expired and delivered tasks',
      );
    const { index } = broker.history;
    if (!index)
      throw new HubError(
        'precondition',
        'the history is turned off; see history.enabled and the log of the broker',
      );
    const began = clock.elapsed();
    const search = (query: pb.SearchTasksRequest): Promise<pb.SearchTasksResponse> =>
      index.search(caller.names.namespace, query);
    const mayRead = ({ result }: TaskRecord): boolean =>
      result !== undefined && mayReadOutput(permissions, result.to, result.requester);
    const page = mayReadAllMatches(permissions, request)
      ? await search({ ...request, pageSize: pageSize(request.pageSize) })
      : await readablePage(request, { search, mayRead, clock });
    broker.metrics.searchSeconds.observe((clock.elapsed() - began) / 1000);
    page.records = page.records.filter(mayRead);
    return page;
  }

  /**
   * The latest record of a task, without its events, and without authorization. The index has the latest if a plain task
   * has reused the id.
   */
  async find(mailbox: string, id: string): Promise<TaskRecord | undefined> {
    const { records, history, cluster } = this.broker;
    const [stored, summary] = await Promise.all([
      cluster.level < STREAMS_VERSION
        ? undefined
        : promised<RecordParts | undefined>((done) => records.get({ mailbox, id }, done)),
      history.index?.get(mailbox, id).catch(() => undefined),
    ]);
    if (!stored) return summary;
    return Number(summary?.result?.finishedAtMs ?? 0) > stored.finishedAt ? summary : decodeRecord(stored);
  }
}

/** Whether the principal may read every task that passes these filters. */
function mayReadAllMatches(permissions: Permissions, { mailbox, requester }: pb.SearchTasksRequest): boolean {
  return (
    permissions.may({ verb: 'read', resource: BROADCAST }) ||
    (requester !== '' && permissions.may({ verb: 'read', resource: replyMailbox(requester) })) ||
    (mailbox !== '' && permissions.may({ verb: 'manage', resource: mailbox }))
  );
}
