import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import type { EndSource } from '../../broker/tasks/records.ts';
import type { TaskName } from '../../core/task-name.ts';
import { promised } from '../../std/done.ts';
import type * as pb from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskViewSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { RecordParts } from '../../wire/native/streams/task-record.ts';
import { decodeRecord } from '../../wire/native/streams/task-record.ts';
import { endedState, isUnfinished } from '../../wire/native/tasks/task-state.ts';
import type { TaskLookup } from './lookup.ts';
import { mayReadOutput } from './output-access.ts';
import { readerOf, redactRecord } from './redaction.ts';

type HistoryBroker = Pick<Broker, 'records' | 'releaser' | 'shardOf'>;

/** Reads the history of ended tasks, within the caller's permissions. */
export class TaskHistory {
  private readonly broker: HistoryBroker;
  private readonly lookup: TaskLookup;

  constructor(broker: HistoryBroker, lookup: TaskLookup) {
    this.broker = broker;
    this.lookup = lookup;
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
    const permissions = caller.currentPermissions();
    if (!result || !mayReadOutput(permissions, mailbox, result.requester)) return view ? response : lookUp();
    redactRecord(record, readerOf(permissions, mailbox, result.requester));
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

  /** See `Client.releaseResult`. */
  release({ mailbox, id }: TaskName, { names }: Caller): void {
    this.broker.releaser.release({ mailbox: names.qualify(mailbox, 'mailbox'), id });
  }

  /** The latest record or summary of a task, without its events, and without authorization. */
  async find(mailbox: string, id: string): Promise<TaskRecord | undefined> {
    const { records } = this.broker;
    const task = { mailbox, id };
    const pending = await promised<RecordParts | undefined>((done) => records.getPending(task, done));
    const { record, summary } = await promised<EndSource>((done) =>
      records.chooseEnd(task, { pending }, done),
    );
    return record ? decodeRecord(record) : summary;
  }
}
