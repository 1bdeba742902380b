import { Kind } from '../../core/shard/task-table.ts';
import type { Done } from '../../std/done.ts';
import type { Owner } from '../owner/owner.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import type { TaskCall, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence } from '../tasks/task-rpc.ts';

/** Calls `use` if the task of the call is here and unfinished. Otherwise responds, once that fact is committed. */
export function withLiveTask<Value>(
  call: TaskCall<unknown>,
  done: Done<TaskResponse<Value>>,
  use: (owner: Owner, slot: number) => void,
): void {
  const respond = (presence: number): void => done(undefined, { presence });
  const found = call.find();
  if (!found || !('slot' in found)) return respond(found ? Presence.ended : Presence.unknown);
  const { owner, slot } = found;
  if (owner.log.uncommitted.transition[slot] === PendingTransition.migrating) respond(Presence.moving);
  else if (owner.state.tasks.kind[slot] !== Kind.task) respond(Presence.ended);
  // A pending end may never be committed.
  else if (owner.queues.leaseTable.hasEnded(slot)) owner.settled(() => respond(Presence.ended));
  else use(owner, slot);
}
