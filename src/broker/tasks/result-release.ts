import { isUnreadResult } from '../../core/shard/unread-result.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import { nothing } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { RecordReader } from './records.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from './task-rpc.ts';
import { Presence, TaskRpc } from './task-rpc.ts';

const RELEASE_RESULT = { name: 'ReleaseResult', request: nothing, response: nothing };

/** Deletes the results that were kept until a reader has them, whichever broker owns their mailbox. */
export class ResultReleaser {
  private readonly clock: Clock;
  private readonly records: RecordReader;
  private readonly rpc: TaskRpc<undefined, undefined>;

  constructor(router: Router, broker: MailboxLocator, records: RecordReader) {
    this.clock = router.options.clock;
    this.records = records;
    this.rpc = new TaskRpc(router, broker, RELEASE_RESULT, (call, done) => this.releaseLocally(call, done));
  }

  /** Call when a client has got the result of the task. After an error, the result stays for its retention time. */
  release(task: TaskName): void {
    this.rpc.call(task, undefined, () => {}, { acceptsEnded: true });
  }

  /** The response may have got lost, so the result stays unless the task's record can repeat it. */
  private releaseLocally(call: TaskCall<undefined>, done: Done<TaskResponse<undefined>>): void {
    const found = call.find();
    done(undefined, { presence: found ? Presence.here : Presence.unknown });
    if (!found || 'slot' in found || found.kept === undefined || found.ledger !== undefined) return;
    const { owner, kept: slot } = found;
    const { state } = owner;
    if (!isUnreadResult(state, slot)) return;
    const [order, tag] = [state.tasks.order[slot]!, state.tasks.tag[slot]!];
    const drop = (): void => {
      const { logWriter, uncommitted } = owner.log;
      if (!owner.serving || state.find(order, tag) !== slot) return;
      if (uncommitted.transition[slot] !== PendingTransition.none) return;
      logWriter.defer().drop(order, tag, slot);
      owner.tasks.transitions.markPending(slot, PendingTransition.ending, this.clock.now());
    };
    if (state.records.get(call.mailbox, call.id)) return drop();
    this.records.getStored(call, (_error, record) => {
      if (record?.isResultComplete) drop();
    });
  }
}
