import type { TaskName } from '../../core/task-name.ts';
import type { Done } from '../../std/done.ts';
import { decode } from '../../wire/codec/decode.ts';
import type { TreeLedger } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { TreeLedgerSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { encodeLedger } from '../../wire/records/tree-ledger.ts';
import type { RpcMethod } from '../rpc/method.ts';
import { nothing, raw } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { RecordReader } from '../tasks/records.ts';
import type { MailboxLocator } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import { ledgerSlotOf } from '../tasks/views.ts';

const GET_LEDGER: RpcMethod<undefined, Uint8Array> = {
  name: 'GetLedger',
  request: nothing,
  response: raw,
};

/** Finds the ledger of a task: in its shard, or in its record once it has ended. */
export class LedgerReader {
  private readonly records: RecordReader;
  private readonly rpc: TaskRpc<undefined, Uint8Array>;

  constructor(router: Router, broker: MailboxLocator, records: RecordReader) {
    this.records = records;
    this.rpc = new TaskRpc(router, broker, GET_LEDGER, (call, done) => {
      const found = call.find();
      const slot = found && ledgerSlotOf(found);
      if (!found || slot === undefined)
        return done(undefined, { presence: found ? Presence.ended : Presence.unknown });
      const ledger = found.owner.trees.writer.ledgerOf(slot);
      done(undefined, { presence: Presence.here, value: ledger && encodeLedger(ledger) });
    });
  }

  /** Reads the ledger of a task, if it has sub-tasks or a reported cost. */
  ledger(task: TaskName, done: Done<TreeLedger | undefined>): void {
    const respond = (bytes: Uint8Array | undefined): void =>
      done(undefined, bytes && decode(TreeLedgerSchema, bytes));
    this.rpc.call(task, undefined, (error, response) => {
      if (error) return done(error, undefined);
      if (response.presence === Presence.here) return respond(response.value);
      this.records.get(task, (recordError, record) =>
        recordError ? done(recordError, undefined) : respond(record?.ledger),
      );
    });
  }
}
