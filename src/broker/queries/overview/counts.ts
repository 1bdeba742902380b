import type { AffectedMailbox, Attention, Counts } from './messages.ts';

/** How many mailboxes are named for each reason. */
const TOP_MAILBOXES = 5;

/** The counts of a namespace without mailboxes. */
export function emptyCounts(): Counts {
  const none = (): Attention => ({ mailboxes: 0, tasks: 0, top: [] });
  return {
    totals: { mailboxes: 0, queued: 0, running: 0, suspended: 0, deadLetters: 0, workers: 0 },
    attention: {
      unserved: none(),
      unaccepted: none(),
      stopped: none(),
      outage: none(),
      growing: none(),
      paused: none(),
      deadLetters: none(),
      questions: none(),
      held: none(),
      setAside: none(),
      skipping: none(),
    },
  };
}

/** Counts a mailbox with so many affected tasks. `describe` is called only if it is among those with the most. */
export function addAffected(
  attention: Attention,
  tasks: number,
  describe: () => Omit<AffectedMailbox, 'tasks'>,
): void {
  attention.mailboxes++;
  attention.tasks += tasks;
  if (tasks > (attention.top[TOP_MAILBOXES - 1]?.tasks ?? -1))
    attention.top = largest([...attention.top, { ...describe(), tasks }]);
}

/** Sums the counts of disjoint sets of mailboxes. */
export function sumCounts(parts: readonly Counts[]): Counts {
  const sum = emptyCounts();
  for (const { totals, attention } of parts) {
    for (const name of keysOf(sum.totals)) sum.totals[name] += totals[name];
    for (const reason of keysOf(sum.attention)) {
      const [to, from] = [sum.attention[reason], attention[reason]];
      to.mailboxes += from.mailboxes;
      to.tasks += from.tasks;
      to.top = largest([...to.top, ...from.top]);
    }
  }
  return sum;
}

function largest(mailboxes: AffectedMailbox[]): AffectedMailbox[] {
  return mailboxes
    .sort((a, b) => b.tasks - a.tasks || (a.mailbox < b.mailbox ? -1 : 1))
    .slice(0, TOP_MAILBOXES);
}

function keysOf<T extends object>(object: T): (keyof T)[] {
  return Object.keys(object) as (keyof T)[];
}
