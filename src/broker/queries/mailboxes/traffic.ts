import type { StateView } from '../../../core/shard/state-view.ts';
import { sequenceOf } from '../../../core/shard/task-table.ts';
import { MailboxShares } from './shares.ts';

/** The part of a shard's owner that {@link MailboxTraffic} reads. */
export interface SampledShard {
  readonly state: Pick<StateView, 'tasks' | 'mailboxes' | 'sequence' | 'isDirect'>;
  /** The number of tasks and results that have arrived. */
  readonly arrivals: number;
}

/** The maximum number of tasks per sample, and of slots that are searched for them. */
const SAMPLE_TASKS = 64;
const SEARCHED_SLOTS = 1024;

/**
 * Estimates which mailbox of a shard receives the most tasks. It samples the newest slots of the task table, which keep
 * their mailbox after a task has ended, so accepting a task costs nothing extra.
 */
export class MailboxTraffic extends MailboxShares {
  #previous = { sequence: 0, arrivals: 0 };

  /** Attributes the arrivals since the previous call to the mailboxes of the newest tasks. `now` is monotonic, in ms. */
  sample({ state, arrivals }: SampledShard, now: number): void {
    const previous = this.#previous;
    this.#previous = { sequence: state.sequence, arrivals };
    const added = arrivals - previous.arrivals;
    let names = added > 0 ? newestMailboxes(state, previous.sequence) : [];
    // Only direct results have arrived, which belong to earlier tasks.
    if (added > 0 && names.length === 0) names = newestMailboxes(state, 0);
    const amounts = names.map((name) => [name, added / names.length] as const);
    // An empty sample says nothing about the shares.
    this.add(amounts, names.length > 0 ? added : 0, now);
  }
}

/**
 * The mailbox of each of the newest tasks that arrived after the record `afterSequence`. Direct results are omitted,
 * because they are in this shard only as long as their tasks are sent here.
 */
function newestMailboxes(state: SampledShard['state'], afterSequence: number): string[] {
  const { tasks, mailboxes } = state;
  const names: string[] = [];
  const { newest, end } = tasks;
  for (let age = 0; age < Math.min(end, SEARCHED_SLOTS) && names.length < SAMPLE_TASKS; age++) {
    const slot = (newest - age + end) % end;
    const mailbox = tasks.mailbox[slot]!;
    if (sequenceOf(tasks.order[slot]!) > afterSequence && mailboxes.has(mailbox) && !state.isDirect(slot))
      names.push(mailboxes.name(mailbox));
  }
  return names;
}
