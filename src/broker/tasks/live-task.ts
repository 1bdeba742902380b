import { Kind } from '../../core/shard/task-table.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import type { TreeName } from '../../wire/records/tree-message.ts';
import type { Owner } from '../owner/owner.ts';
import { waitForAllEnds } from '../owner/log/read-barrier.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import { parentOf } from '../owner/base/task-fields.ts';
import { isInTree } from '../owner/base/membership.ts';
import type { TaskCall, TaskResponse } from './task-rpc.ts';
import { Presence } from './task-rpc.ts';
import { ledgerSlotOf } from './views.ts';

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

/**
 * Like {@link withLiveTask}, for a call about `member` to the root of its tree. For a survivor, that root may have ended.
 * The member has no namespace.
 */
export function withTree<Value>(
  call: TaskCall<unknown>,
  member: TaskName,
  done: Done<TaskResponse<Value>>,
  use: (owner: Owner, slot: number) => void,
): void {
  const found = call.find();
  const slot = found && ledgerSlotOf(found);
  if (!found || slot === undefined || !found.owner.queues.leaseTable.hasEnded(slot))
    return withLiveTask(call, done, use);
  const { owner } = found;
  const transition = owner.log.uncommitted.transition[slot];
  const node = owner.trees.writer.ledgerOfSurvivors(slot)?.find(member.mailbox, member.id);
  if (!node?.isSurvivor) withLiveTask(call, done, use);
  else if (transition === PendingTransition.migrating) done(undefined, { presence: Presence.moving });
  else if (transition === PendingTransition.none) use(owner, slot);
  else afterApplied(owner, () => withTree(call, member, done, use));
}

/**
 * Calls `use` if the task of the call is here, and belongs to a run of its tree that has ended. An attached sub-task is cancelled
 * first, if the root's message has not done that yet. Otherwise responds without a value.
 */
export function withEarlierRun<Value>(
  call: TaskCall<TreeName>,
  clock: Clock,
  done: Done<TaskResponse<Value>>,
  use: (owner: Owner, slot: number) => void,
): void {
  const inspect = (): void => {
    const found = call.find();
    if (!found || !('slot' in found))
      return done(undefined, { presence: found ? Presence.ended : Presence.unknown });
    const { owner, slot } = found;
    const parent = parentOf(owner.state, slot);
    if (!isInTree(parent, call.argument)) return done(undefined, { presence: Presence.here });
    if (!parent.detached)
      owner.tasks.transitions.cancel(slot, `its ancestor ${parent.rootId} has failed`, clock.now());
    if (owner.log.uncommitted.transition[slot]! > PendingTransition.leasing) afterApplied(owner, inspect);
    else use(owner, slot);
  };
  // A later run may be in the log, and not be applied yet.
  waitForAllEnds(call.owners, (error) => (error ? done(error, undefined) : inspect()));
}

/** Calls back when the owner's state has all that the owner has written so far. */
export function afterApplied({ log: { logWriter, readBarrier } }: Owner, callback: () => void): void {
  logWriter.after(() => readBarrier.waitFor(logWriter.written, callback));
}

/**
 * Like {@link afterApplied}, and only if no later owner exists. A report may come from another shard, and a later owner may
 * have added its sub-task, or replayed its root.
 */
export function afterConfirmed({ log: { logWriter, readBarrier } }: Owner, callback: () => void): void {
  logWriter.confirm(() => readBarrier.waitFor(logWriter.written, callback));
}
