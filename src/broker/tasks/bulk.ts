import { checkQualified } from '../../core/namespace.ts';
import { deadMailbox } from '../../core/mailbox-name.ts';
import { Kind, State } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Broker } from '../broker.ts';
import { fieldsOf } from '../owner/task-fields.ts';
import type { Owner } from '../owner/owner.ts';
import { findTaskIn, scanTasks } from './views.ts';

/** Number of tasks that one step changes before it yields. */
const SLICE = 5000;

/** Which tasks to change: those with these ids in the mailbox, or all if there are no ids. */
export interface BulkOperation {
  readonly mailbox: string;
  readonly taskIds: readonly string[];
}

/**
 * Deletes the queued tasks, dead letters or results of a mailbox, including its reply queues, without notifying
 * anybody. Leased tasks stay, and so do schedules unless they are named. `done` gets the number of deletions once they
 * are committed.
 */
export function purge(
  broker: Broker,
  clock: Clock,
  { mailbox, taskIds }: BulkOperation,
  done: (count: number) => void,
): void {
  checkQualified(mailbox, 'mailbox');
  sweep(broker, clock, mailbox, taskIds, (owner, slot) => owner.endings.purge(slot, clock.now()), done);
}

/**
 * Redrives dead letters to their original mailbox, in their original order, as if they were new. `done` gets their
 * number once that is committed.
 */
export function replay(
  broker: Broker,
  clock: Clock,
  { mailbox, taskIds }: BulkOperation,
  done: (count: number) => void,
): void {
  if (mailbox.startsWith(deadMailbox(''))) {
    throw new HubError('invalid', 'mailbox: name the original mailbox, without "dead:"', {
      field: 'mailbox',
    });
  }
  checkQualified(mailbox, 'mailbox');
  sweep(broker, clock, deadMailbox(mailbox), taskIds, (owner, slot) => owner.endings.redrive(slot), done);
}

function sweep(
  broker: Broker,
  clock: Clock,
  mailbox: string,
  taskIds: readonly string[],
  act: (owner: Owner, slot: number) => boolean,
  done: (count: number) => void,
): void {
  const owner = broker.servedHere(mailbox);
  const { state, journal } = owner;
  const { tasks, mailboxes } = state;
  const ids = new Set(taskIds);
  const lanes = `${mailbox}#`;
  const found: { slot: number; order: number; tag: number }[] = [];
  const visit = (_owner: Owner, slot: number): boolean => {
    const name = mailboxes.name(tasks.mailbox[slot]!);
    const here = name === mailbox || (name.startsWith(lanes) && mailbox.startsWith('reply:'));
    if (!here || tasks.state[slot] === State.leased) return true;
    if (ids.size === 0 ? tasks.kind[slot] === Kind.schedule : !ids.has(fieldsOf(owner.state, slot).id))
      return true;
    found.push({ slot, order: tasks.order[slot]!, tag: tasks.tag[slot]! });
    return true;
  };
  const sweepFound = (): void => {
    found.sort((a, b) => a.order - b.order);
    let count = 0;
    const step = (from: number): void => {
      for (const { slot, order, tag } of found.slice(from, from + SLICE)) {
        if (state.find(order, tag, slot) === slot && act(owner, slot)) count++;
      }
      if (from + SLICE < found.length) clock.soon(() => step(from + SLICE));
      else if (count === 0) done(0);
      else journal.after(() => done(count));
    };
    step(0);
  };
  // Results are not indexed by the id of their task, so scan all of them.
  if (ids.size === 0 || mailbox.startsWith('reply:')) {
    return scanTasks({ owners: [owner] }, clock, visit, sweepFound);
  }
  for (const id of ids) {
    const known = findTaskIn([owner], mailbox, id);
    const slot = known && ('slot' in known ? known.slot : known.kept);
    if (slot !== undefined) visit(owner, slot);
  }
  sweepFound();
}
