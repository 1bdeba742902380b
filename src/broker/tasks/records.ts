import type { TaskName } from '../../core/task-name.ts';
import type { History } from '../../history/history.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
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
    this.rpc.call(task, undefined, (error, response) => {
      if (error) done(error, undefined);
      else if (response.value) parse(response.value, done);
      else this.getStored(task, done);
    });
  }

  /** Like {@link get}, for a task whose shard has no pending record. */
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
