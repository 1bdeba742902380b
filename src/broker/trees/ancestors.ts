import { z } from 'zod';
import { Outcome } from '../../core/shard/state.ts';
import { State } from '../../core/shard/task-table.ts';
import { TreeLedger } from '../../core/shard/tree-ledger.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import type { RecordParts } from '../../wire/native/streams/task-record.ts';
import { readOutcome } from '../../wire/native/tasks/result.ts';
import type { TaskFields } from '../../wire/native/tasks/task-scan.ts';
import { readTaskFields } from '../../wire/native/tasks/task-scan.ts';
import { decodeLedger, encodeLedger } from '../../wire/records/tree-ledger.ts';
import { isFinalDeadLetter } from '../owner/base/task-fields.ts';
import { json, nothing } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { RecordReader } from '../tasks/records.ts';
import type { MailboxLocator, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import type { Found } from '../tasks/views.ts';
import { ledgerSlotOf } from '../tasks/views.ts';

const STANDING = z.object({
  /** Only an `ended` task never runs again. That includes a dead letter that can't be replayed. */
  state: z.enum(['unfinished', 'dead', 'cutOff', 'ended']),
  /** Of an ended task; 0 if it is not known. */
  outcome: z.number(),
  /** The ledger that the shard has of an ended task, in base64. */
  ledger: z.string(),
});
type Standing = z.infer<typeof STANDING>;

const UNKNOWN: Standing = { state: 'ended', outcome: 0, ledger: '' };

const GET_STANDING = {
  name: 'GetStanding',
  request: nothing,
  response: json('standing of a task', STANDING),
};

/** What has become of the root or the parent of a sub-task. */
export interface Ancestor extends Omit<Standing, 'ledger'> {
  /** The latest ledger of an ended task. */
  readonly ledger: TreeLedger | undefined;
  /** The task in its record, if the ledger is from there. */
  readonly recorded: Pick<TaskFields, 'cost' | 'budget'> | undefined;
}

/** Finds out whether a task may still run, and otherwise how its tree has ended: from its shard, and then from the history. */
export class Ancestors {
  private readonly records: RecordReader;
  private readonly rpc: TaskRpc<undefined, Standing>;

  constructor(router: Router, broker: MailboxLocator, records: RecordReader) {
    this.records = records;
    this.rpc = new TaskRpc(router, broker, GET_STANDING, (call, done) =>
      done(undefined, responseOf(call.find())),
    );
  }

  /** A task that nothing knows has ended with the outcome 0. */
  get(task: TaskName, done: Done<Ancestor>): void {
    const onResponse: Done<TaskResponse<Standing>> = (error, response) => {
      // An imported task may name an ancestor that can't exist.
      if (error)
        return error.code === 'invalid' ? done(undefined, ancestorOf(UNKNOWN)) : done(error, undefined);
      const standing = response.value ?? UNKNOWN;
      if (standing.state !== 'ended' || standing.ledger !== '') return done(undefined, ancestorOf(standing));
      this.records.get(
        task,
        onValue(done, (record) => done(undefined, ancestorOf(standing, record))),
      );
    };
    this.rpc.call(task, undefined, onResponse, { isExpected: true });
  }
}

/** Only committed state counts, because a pending end may be lost. */
function responseOf(found: Found | undefined): TaskResponse<Standing> {
  if (!found) return { presence: Presence.unknown };
  const { state } = found.owner;
  const here = (value: Partial<Standing>): TaskResponse<Standing> => ({
    presence: Presence.here,
    value: { ...UNKNOWN, ...value },
  });
  if ('slot' in found) {
    if (state.tasks.state[found.slot] !== State.dead) return here({ state: 'unfinished' });
    if (state.isCutOff(found.slot)) return here({ state: 'cutOff' });
    if (!isFinalDeadLetter(state, found.slot)) return here({ state: 'dead' });
  }
  const outcome = 'slot' in found ? Outcome.failed : found.outcome;
  const slot = ledgerSlotOf(found);
  const ledger = slot === undefined ? undefined : state.streams.get(slot)?.ledger;
  if (ledger) return here({ outcome, ledger: Buffer.from(encodeLedger(ledger)).toString('base64') });
  // A later task with this id may be in another shard.
  return { presence: Presence.ended, value: { ...UNKNOWN, outcome } };
}

function ancestorOf({ state, outcome, ledger }: Standing, record?: RecordParts): Ancestor {
  const encoded = ledger === '' ? record?.ledger : Buffer.from(ledger, 'base64');
  return {
    state,
    outcome: record ? readOutcome(record.result) : outcome,
    ledger: encoded && new TreeLedger().apply(decodeLedger(encoded)),
    recorded: record && readTaskFields(record.task),
  };
}
