import type { TaskName } from '../../core/task-name.ts';
import type { History } from '../../history/history.ts';
import type { Done } from '../../std/done.ts';
import { onValue, whenSettled } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import type { TaskRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { RecordParts } from '../../wire/native/streams/task-record.ts';
import { readTaskRecord } from '../../wire/native/streams/task-record.ts';
import type { RpcMethod } from '../rpc/method.ts';
import { nothing, raw } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { MailboxLocator, TaskCall } from './task-rpc.ts';
import { Presence, TaskRpc } from './task-rpc.ts';

/** How many records are read from the store at a time. Each may have megabytes, and there may be thousands of readers. */
const MAX_READS = 32;

const GET_RECORD: RpcMethod<undefined, Uint8Array> = {
  name: 'GetRecord',
  request: nothing,
  response: raw,
};

/** What the caller of {@link RecordReader.chooseEnd} knows about an ended task. */
export interface KnownEnd {
  /** The record that the shard has not released to the history yet. */
  readonly pending?: RecordParts | undefined;
  /** Whether a shard has, or may have, more than a summary has: a kept result, a dead letter or a record. */
  readonly outranksSummary?: boolean;
  /** Whether the caller has read events of the task, which therefore is no plain task. */
  readonly hasEvents?: boolean;
}

/** The source of an ended task's result. Without a record and a summary, the source is the task's shard. */
export interface EndSource {
  readonly record?: RecordParts;
  readonly summary?: TaskRecord;
}

/** Finds the records of retained tasks: in their shard until the history has stored them, and then in the history. */
export class RecordReader {
  private readonly history: History;
  private readonly rpc: TaskRpc<undefined, Uint8Array>;
  private reading = 0;
  private readonly waiting: (() => void)[] = [];

  constructor(router: Router, broker: MailboxLocator, history: History) {
    this.history = history;
    this.rpc = new TaskRpc(router, broker, GET_RECORD, (call, done) => {
      loadPendingRecord(
        call,
        onValue(done, (value) => {
          const presence = value ? Presence.here : call.find() ? Presence.ended : Presence.unknown;
          done(undefined, { presence, value });
        }),
      );
    });
  }

  /** Reads the record of the last retained task with this id, if there is one. */
  get(task: TaskName, done: Done<RecordParts | undefined>): void {
    this.getPending(
      task,
      onValue(done, (pending) => (pending ? done(undefined, pending) : this.getStored(task, done))),
    );
  }

  /** Reads the record that the task's shard has not released to the history yet, if there is one. */
  getPending(task: TaskName, done: Done<RecordParts | undefined>): void {
    this.rpc.call(
      task,
      undefined,
      onValue(done, ({ value }) => (value ? parse(value, done) : done(undefined, undefined))),
    );
  }

  /**
   * Chooses where the result of an ended task comes from, for readers of events and for lookups:
   *
   * 1. the task's record, unless the search index has a later summary, because a plain task has reused the id;
   * 2. the shard, if it has more than a summary;
   * 3. the summary, whose payloads may be truncated;
   * 4. the shard, which may know the outcome.
   */
  chooseEnd(task: TaskName, { pending, outranksSummary, hasEvents }: KnownEnd, done: Done<EndSource>): void {
    const { index } = this.history;
    const choose = (record: RecordParts | undefined): void => {
      const fallback = record ? { record } : {};
      if (!index || (record ? hasEvents : outranksSummary)) return done(undefined, fallback);
      whenSettled(index.get(task.mailbox, task.id), (_, summary) => {
        const isLater = summary && Number(summary.result?.finishedAtMs ?? 0) > (record?.finishedAt ?? -1);
        done(undefined, isLater ? { summary } : fallback);
      });
    };
    if (pending) choose(pending);
    else this.getStored(task, onValue(done, choose));
  }

  /** Reads the record that the history has stored, if there is one. */
  getStored(task: TaskName, done: Done<RecordParts | undefined>): void {
    const { records } = this.history;
    if (!records) return done(undefined, undefined);
    if (this.reading === MAX_READS) return void this.waiting.push(() => this.getStored(task, done));
    this.reading++;
    records.get(task.mailbox, task.id, (error, record) => {
      this.reading--;
      this.waiting.shift()?.();
      if (error) done(error, undefined);
      else if (record) parse(record, done);
      else done(undefined, undefined);
    });
  }
}

function parse(record: Uint8Array, done: Done<RecordParts>): void {
  let parts: RecordParts;
  try {
    parts = readTaskRecord(record);
  } catch (cause) {
    return done(
      new HubError('corrupt', "the task's record in the history can't be read", { cause }),
      undefined,
    );
  }
  done(undefined, parts);
}

/** Reads the record of the task. If all owners have released it, calls `done` synchronously. */
export function loadPendingRecord(
  { owners, mailbox, id }: TaskCall<unknown>,
  done: Done<Uint8Array | undefined>,
): void {
  for (const { state, offload } of owners) {
    const record = state.records.get(mailbox, id);
    if (record) return offload.contents.loadRecord(record.bytes, done);
  }
  done(undefined, undefined);
}
