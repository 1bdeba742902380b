import type { Owner } from '../../broker/owner/owner.ts';
import { TREE_MESSAGES_MAILBOX } from '../../core/namespace.ts';
import { Kind } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';

/** Totals over all mailboxes of a broker. */
export interface MailboxTotals {
  /** Queued tasks and results, without suspended tasks, dead letters and kept results. */
  queued: number;
  suspended: number;
  active: number;
  queuedBytes: number;
  /** The highest age among the tasks at the heads of their queues. */
  oldestSeconds: number;
  /** How many tasks are waiting although a worker has free credit. */
  backlog: number;
  mailboxes: number;
  /**
   * The number of tasks queued in mailboxes without attachments, and the number of such mailboxes. Results and dead
   * letters are excluded, because they normally wait.
   */
  unserved: number;
  unservedMailboxes: number;
  oldestUnservedSeconds: number;
  deadLetters: number;
}

type TickClock = Pick<Clock, 'now' | 'soon'>;

/**
 * Yields one owner per event loop tick, because counting blocks delivery and runs every few seconds. For the same
 * reason, the counts read no names and allocate nothing per mailbox.
 */
async function* onePerTick(owners: readonly Owner[], clock: TickClock): AsyncGenerator<Owner> {
  for (const owner of [...owners]) {
    await new Promise<void>((resolve) => clock.soon(resolve));
    yield owner;
  }
}

/** Computes the totals over all mailboxes of these owners. */
export async function mailboxTotals(owners: readonly Owner[], clock: TickClock): Promise<MailboxTotals> {
  const sum: MailboxTotals = {
    queued: 0,
    suspended: 0,
    active: 0,
    queuedBytes: 0,
    oldestSeconds: 0,
    backlog: 0,
    mailboxes: 0,
    unserved: 0,
    unservedMailboxes: 0,
    oldestUnservedSeconds: 0,
    deadLetters: 0,
  };
  for await (const owner of onePerTick(owners, clock)) addMailboxes(sum, owner, clock.now());
  return sum;
}

function addMailboxes(sum: MailboxTotals, { state, ready, subscriptions }: Owner, now: number): void {
  const { mailboxes } = state;
  sum.queuedBytes += state.bytes;
  sum.mailboxes += mailboxes.size;
  sum.deadLetters += state.deadLetters.size;
  sum.queued -= state.deadLetters.size;
  const treeMessages = mailboxes.find(TREE_MESSAGES_MAILBOX);
  for (let id = 0; id < mailboxes.end; id++) {
    if (id === treeMessages) continue;
    sum.queued += mailboxes.queued[id]! - mailboxes.suspended[id]!;
    sum.suspended += mailboxes.suspended[id]!;
    sum.active += mailboxes.leased[id]!;
    if (mailboxes.isKept(id)) sum.deadLetters -= mailboxes.queued[id]!;
    const count = ready.count(id);
    if (count === 0) continue;
    const age = (now - ready.oldest(id)) / 1000;
    sum.oldestSeconds = Math.max(sum.oldestSeconds, age);
    if (subscriptions.hasFreeWorker(id)) sum.backlog += count;
    if (mailboxes.isForReplies(id) || subscriptions.attachedTo(id)) continue;
    sum.unserved += count;
    sum.unservedMailboxes++;
    sum.oldestUnservedSeconds = Math.max(sum.oldestUnservedSeconds, age);
  }
}

/** The longest time that a worker has held a task, in seconds, for each label of the task types. */
export async function oldestHeld(
  owners: readonly Owner[],
  clock: TickClock,
  labelOf: (type: string) => string,
): Promise<ReadonlyMap<string, number>> {
  const oldest = new Map<string, number>();
  for await (const { state, leaseTable } of onePerTick(owners, clock)) {
    const { tasks, types } = state;
    const since = new Map<number, number>();
    leaseTable.forEach((slot) => {
      if (tasks.kind[slot] !== Kind.task) return;
      const type = tasks.type[slot]!;
      if (leaseTable.since(slot) < (since.get(type) ?? Infinity)) since.set(type, leaseTable.since(slot));
    });
    for (const [type, at] of since) {
      const label = labelOf(types.text(type));
      oldest.set(label, Math.max((clock.now() - at) / 1000, oldest.get(label) ?? 0));
    }
  }
  return oldest;
}

/** The attachments to the mailboxes of a broker, and the credit of its workers. */
export interface AttachmentTotals {
  workers: number;
  listeners: number;
  /** How many tasks the workers hold, and how many more they would take. */
  usedCredit: number;
  freeCredit: number;
}

/** Counts the attachments to all mailboxes of these owners. */
export async function attached(owners: readonly Owner[], clock: TickClock): Promise<AttachmentTotals> {
  const sum: AttachmentTotals = { workers: 0, listeners: 0, usedCredit: 0, freeCredit: 0 };
  for await (const { subscriptions } of onePerTick(owners, clock)) {
    subscriptions.forEach(({ listener, inFlight, free }) => {
      if (listener) sum.listeners++;
      else {
        sum.workers++;
        sum.usedCredit += inFlight;
        sum.freeCredit += free;
      }
    });
  }
  return sum;
}
