import { capabilityMailbox } from '../../core/mailbox-name.ts';
import type { PendingReply } from '../../core/shard/pending-replies.ts';
import { bareName, broadcastMailboxFor, isIn } from '../../core/namespace.ts';
import { Outcome } from '../../core/shard/state.ts';
import { Kind } from '../../core/shard/task-table.ts';
import type { Failure } from '../owner/tasks/failure.ts';
import { fieldsOf, originOf } from '../owner/base/task-fields.ts';
import type { Owner } from '../owner/owner.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import { findTaskIn } from './views.ts';

/** The state of a task that an agent settles by id, without a lease. */
export type SettleTarget =
  /** It was delivered without a lease, and its final result is pending. */
  | { readonly state: 'awaited'; readonly owner: Owner; readonly awaited: PendingReply }
  /** It is queued or leased. */
  | { readonly state: 'live'; readonly owner: Owner; readonly slot: number }
  /** It has ended with this outcome; 0 if the outcome is unknown or uncommitted. */
  | { readonly state: 'ended'; readonly outcome: number };

/** The reply address of a task. */
export interface Requester {
  readonly requester: string;
  /** The session that published it, or ''. */
  readonly origin: string;
  /** Its mailbox. */
  readonly to: string;
  readonly type: string;
}

/** Finds the task that a result without a lease refers to. Returns `undefined` if the shard has no such task. */
export function findTarget(owner: Owner, mailbox: string, id: string): SettleTarget | undefined {
  const awaited = owner.tasks.replies.pendingReply(id, mailbox);
  if (awaited) return { state: 'awaited', owner, awaited };
  const uncommittedOutcome = owner.tasks.replies.uncommittedOutcome(id, mailbox);
  if (uncommittedOutcome !== undefined) return { state: 'ended', outcome: uncommittedOutcome };
  const found = findTaskIn([owner], mailbox, id);
  if (!found || !('slot' in found)) {
    const outcome = found?.outcome ?? 0;
    if (outcome !== 0 && outcome !== Outcome.delivered) return { state: 'ended', outcome };
    return owner.state.repliedTasks.get(id, mailbox) && { state: 'ended', outcome: 0 };
  }
  const { slot } = found;
  if (owner.state.tasks.kind[slot] !== Kind.task) return undefined;
  if (owner.log.uncommitted.transition[slot] === PendingTransition.migrating) return undefined;
  return owner.queues.leaseTable.hasEnded(slot)
    ? { state: 'ended', outcome: 0 }
    : { state: 'live', owner, slot };
}

/**
 * Whether a result from this executor ends the task in this mailbox. Every agent has its own copy of a broadcast, so a
 * result from an executor with another name does not identify the copy.
 */
export function endsTask(owner: Owner, mailbox: string, id: string, executor: string): boolean {
  return executor === bareName(mailbox) || !findTaskIn([owner], broadcastMailboxFor(mailbox), id);
}

/**
 * Ends a live task with a result that names it by id, and aborts its holder. Call `Owner.settled` afterwards. Returns
 * false if the task has already ended.
 */
export function settleById(
  owner: Owner,
  slot: number,
  succeeded: boolean,
  error: string,
  by: Failure,
  now: number,
): boolean {
  const { leaseTable } = owner.queues;
  const { transitions } = owner.tasks;
  if (leaseTable.hasEnded(slot)) return false;
  leaseTable.abort(slot, `answered by ${by.executor}`);
  if (succeeded) transitions.succeed(slot, by.executor, by.payload, now);
  else transitions.deadLetter(slot, 'rejected', error, now, { ...by, publicError: error });
  return true;
}

/** Where a task was delivered without a lease. */
export interface DeliveryLocation {
  readonly mailbox: string;
  /** Whether its result has arrived. */
  readonly hasResult: boolean;
}

/**
 * Finds where tasks with this id were delivered without a lease, in this namespace: all capabilities that await a result, or
 * else one mailbox, preferably one that awaits a result.
 */
export function findDeliveries(owners: readonly Owner[], namespace: string, id: string): DeliveryLocation[] {
  const matches = (mailbox: string): boolean => isIn(namespace, mailbox);
  const capabilities = new Set<string>();
  const isFurther = (mailbox: string): boolean =>
    matches(mailbox) && isCapability(mailbox) && !capabilities.has(mailbox);
  for (const { tasks } of owners) {
    for (let awaited; (awaited = tasks.replies.findPendingReply(id, isFurther));)
      capabilities.add(awaited.mailbox);
  }
  if (capabilities.size > 0) return [...capabilities].map((mailbox) => ({ mailbox, hasResult: false }));
  for (const { tasks } of owners) {
    const awaited = tasks.replies.findPendingReply(id, matches);
    if (awaited) return [{ mailbox: awaited.mailbox, hasResult: false }];
  }
  for (const { tasks } of owners) {
    const replied = tasks.replies.findReplied(id, matches);
    if (replied) return [{ mailbox: replied.mailbox, hasResult: true }];
  }
  return [];
}

/** Whether the mailbox is a capability, which never has copies of a broadcast. */
export function isCapability(mailbox: string): boolean {
  return mailbox.startsWith(capabilityMailbox(''));
}

/** The reply address of the task, unless it has ended. */
export function requesterOf(target: SettleTarget): Requester | undefined {
  if (target.state === 'awaited') {
    const { requester, mailbox, type } = target.awaited;
    const [agent = '', origin = ''] = requester.split('#');
    return { requester: agent, origin, to: mailbox, type };
  }
  if (target.state === 'ended') return undefined;
  const { owner, slot } = target;
  const { requester, type } = fieldsOf(owner.state, slot);
  const { tasks, mailboxes } = owner.state;
  return { requester, origin: originOf(owner.state, slot), to: mailboxes.name(tasks.mailbox[slot]!), type };
}
