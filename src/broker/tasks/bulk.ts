import { checkQualified } from '../../core/namespace.ts';
import { deadMailbox } from '../../core/mailbox-name.ts';
import { Kind, State } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Broker } from '../broker.ts';
import { fieldsOf } from '../owner/task-fields.ts';
import type { Owner } from '../owner/owner.ts';
import { findTaskIn, scanTasks } from './views.ts';

/** Number of tasks that one turn changes, before others have theirs. */
const SLICE = 5000;

/** Which tasks to change: those with these ids in the mailbox, or all if there are no ids. */
export interface BulkOperation {
  readonly mailbox: string;
  readonly taskIds: readonly string[];
}

/**
 * Deletes what is waiting in a mailbox: queued tasks, dead letters, or results, including those in its lanes. Nobody is
 * told, and what a worker holds stays, as does what repeats, unless it is named. `done` gets the number of deletions when
 * they are as durable as the log.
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
 * Puts dead letters back into the mailbox that they came from, in their old order, as if they were new. `done` gets
 * their number when that is as durable as the log.
 */
export function replay(
  broker: Broker,
  clock: Clock,
  { mailbox, taskIds }: BulkOperation,
  done: (count: number) => void,
): void {
  if (mailbox.startsWith(deadMailbox(''))) {
    throw new HubError('invalid', 'mailbox: name the mailbox they came from, without "dead:"', {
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
  // Results can't be looked up by the id of their task, so all of them are searched.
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
