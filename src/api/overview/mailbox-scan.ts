import type { Owner } from '../../broker/owner/owner.ts';
import type { Clock } from '../../std/clock.ts';

/** How many mailboxes are visited per turn of the event loop. */
const MAILBOXES_PER_TICK = 10_000;

/**
 * Visits the mailboxes for tasks and for dead letters of these owners, and yields to the event loop between slices. `done`
 * is called synchronously if there is only one slice.
 */
export function scanMailboxes(
  owners: readonly Owner[],
  clock: Pick<Clock, 'soon'>,
  visit: (owner: Owner, mailbox: number) => void,
  done: () => void,
): void {
  const remaining = [...owners];
  let next = 0;
  const step = (): void => {
    let budget = MAILBOXES_PER_TICK;
    for (let owner = remaining[0]; owner; owner = remaining[0]) {
      const { mailboxes } = owner.state;
      const end = Math.min(mailboxes.end, next + budget);
      for (let id = next; id < end; id++)
        if (mailboxes.has(id) && (mailboxes.isForTasks(id) || mailboxes.isForDeadLetters(id)))
          visit(owner, id);
      budget -= end - next;
      next = end;
      if (end < mailboxes.end) return clock.soon(step);
      remaining.shift();
      next = 0;
    }
    done();
  };
  step();
}
