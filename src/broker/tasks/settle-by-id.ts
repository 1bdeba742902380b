import type { Awaited } from '../../core/shard/pending-replies.ts';
import { bareName, broadcastBeside, isIn } from '../../core/namespace.ts';
import { Outcome } from '../../core/shard/state.ts';
import { Kind } from '../../core/shard/task-table.ts';
import type { Answer } from '../owner/transitions.ts';
import { fieldsOf, originOf } from '../owner/task-fields.ts';
import type { Owner } from '../owner/owner.ts';
import type { Serving } from './views.ts';
import { findTaskIn } from './views.ts';

/** The state of a task that an agent settles by id, without a lease. */
export type Asked =
  /** It was delivered without a lease, and its final result is pending. */
  | { readonly state: 'awaited'; readonly owner: Owner; readonly awaited: Awaited }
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

/**
 * Finds the task that a result without a lease refers to. The mailbox must be served here. Returns `undefined` if it
 * has no such task.
 */
export function askedIn(broker: Serving, mailbox: string, id: string): Asked | undefined {
  const owner = broker.servedHere(mailbox);
  const awaited = owner.endings.awaited(id, mailbox);
  if (awaited) return { state: 'awaited', owner, awaited };
  const coming = owner.endings.comingOutcome(id, mailbox);
  if (coming !== undefined) return { state: 'ended', outcome: coming };
  const found = findTaskIn([owner], mailbox, id);
  if (!found || !('slot' in found)) {
    const outcome = found?.outcome ?? 0;
    if (outcome !== 0 && outcome !== Outcome.delivered) return { state: 'ended', outcome };
    return owner.state.answered.get(id, mailbox) && { state: 'ended', outcome: 0 };
  }
  const { slot } = found;
  if (owner.state.tasks.kind[slot] !== Kind.task) return undefined;
  return owner.holders.isOver(slot) ? { state: 'ended', outcome: 0 } : { state: 'live', owner, slot };
}

/**
 * Whether a result from this executor ends the task in this mailbox. Every agent has its own copy of a broadcast, so a
 * result from an executor with another name does not identify the copy.
 */
export function endsTask(owner: Owner, mailbox: string, id: string, executor: string): boolean {
  return executor === bareName(mailbox) || !findTaskIn([owner], broadcastBeside(mailbox), id);
}

/**
 * Ends a live task with a result that names it by id, and aborts its holder. Call `Owner.settled` afterwards. Returns
 * false if the task has already ended.
 */
export function answer(
  { holders, endings }: Owner,
  slot: number,
  succeeded: boolean,
  error: string,
  by: Answer,
  now: number,
): boolean {
  if (holders.isOver(slot)) return false;
  holders.abort(slot, `answered by ${by.executor}`);
  if (succeeded) endings.succeed(slot, by.executor, by.payload, now);
  else endings.deadLetter(slot, 'rejected', error, now, by);
  return true;
}

/** Where a task was delivered without a lease. */
export interface Place {
  readonly mailbox: string;
  /** Whether its result has arrived. */
  readonly answered: boolean;
}

/**
 * Finds where a task with this id was delivered without a lease, in this namespace. Prefers one whose result is
 * pending.
 */
export function placeIn(owners: readonly Owner[], namespace: string, id: string): Place | undefined {
  const fits = (mailbox: string): boolean => isIn(namespace, mailbox);
  for (const { endings } of owners) {
    const awaited = endings.awaitedWhere(id, fits);
    if (awaited) return { mailbox: awaited.mailbox, answered: false };
  }
  for (const { endings } of owners) {
    const answered = endings.answeredWhere(id, fits);
    if (answered) return { mailbox: answered.mailbox, answered: true };
  }
  return undefined;
}

/** The reply address of the task, unless it has ended. */
export function requesterOf(asked: Asked): Requester | undefined {
  if (asked.state === 'awaited') {
    const { requester, mailbox, type } = asked.awaited;
    const [agent = '', origin = ''] = requester.split('#');
    return { requester: agent, origin, to: mailbox, type };
  }
  if (asked.state === 'ended') return undefined;
  const { owner, slot } = asked;
  const { requester, type } = fieldsOf(owner.state, slot);
  const { tasks, mailboxes } = owner.state;
  return { requester, origin: originOf(owner.state, slot), to: mailboxes.name(tasks.mailbox[slot]!), type };
}
