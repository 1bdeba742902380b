import type { Owner } from '../../broker/owner/owner.ts';
import type { Sliced } from '../../std/slices.ts';

/** How many mailboxes are visited per slice. */
const SLICE_MAILBOXES = 10_000;

/** Visits the mailboxes for tasks and for dead letters of these owners. */
export function* visitMailboxes(
  owners: readonly Owner[],
  visit: (owner: Owner, mailbox: number) => void,
): Sliced<undefined> {
  let budget = SLICE_MAILBOXES;
  for (const owner of [...owners]) {
    const { mailboxes } = owner.state;
    for (let id = 0; id < mailboxes.end; id++) {
      if (mailboxes.has(id) && (mailboxes.isForTasks(id) || mailboxes.isForDeadLetters(id))) visit(owner, id);
      if (--budget > 0) continue;
      yield;
      budget = SLICE_MAILBOXES;
    }
  }
}
