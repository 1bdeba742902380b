import type { History } from '../../history/history.ts';
import type { Done } from '../../std/done.ts';
import type { RpcMethod } from '../rpc/method.ts';
import { nothing } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { MailboxLocator } from './cancel.ts';
import type { TaskCall, TaskName } from './task-rpc.ts';
import { Presence, TaskRpc } from './task-rpc.ts';

const GET_RECORD: RpcMethod<undefined, Uint8Array> = {
  name: 'GetRecord',
  request: nothing,
  response: { write: (record) => record, read: (bytes) => bytes },
};

/** Finds the records of retained tasks: in their shard until the history has stored them, and then in the history. */
export class RecordReader {
  private readonly history: History;
  private readonly rpc: TaskRpc<undefined, Uint8Array>;

  constructor(router: Router, broker: MailboxLocator, history: History) {
    this.history = history;
    this.rpc = new TaskRpc(router, broker, GET_RECORD, (call, done) => {
      const value = pendingRecord(call);
      const presence = value ? Presence.here : call.find() ? Presence.ended : Presence.unknown;
      done(undefined, { presence, value });
    });
  }

  /** Reads the serialized `agenthub.v1.TaskRecord` of the last retained task with this id, if there is one. */
  get(task: TaskName, done: Done<Uint8Array | undefined>): void {
    const { records } = this.history;
    this.rpc.call(task, undefined, (error, response) => {
      if (error) done(error, undefined);
      else if (response.value || !records) done(undefined, response.value);
      else records.get(task.mailbox, task.id, done);
    });
  }
}

/** The record of the task, if one of the owners has not released it yet. */
export function pendingRecord({ owners, mailbox, id }: TaskCall<unknown>): Uint8Array | undefined {
  return owners.map(({ state }) => state.records.get(mailbox, id)).find((record) => record)?.bytes;
}
