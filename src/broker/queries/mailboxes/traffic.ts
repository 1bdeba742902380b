import type { StateView } from '../../../core/shard/state-view.ts';
import { sequenceOf } from '../../../core/shard/task-table.ts';

/** The part of a shard's owner that {@link MailboxTraffic} reads. */
export interface SampledShard {
  readonly state: Pick<StateView, 'tasks' | 'mailboxes' | 'sequence' | 'isDirect'>;
  /** The number of tasks and results that have arrived. */
  readonly arrivals: number;
}

/** The maximum number of tasks per sample, and of slots that are searched for them. */
const SAMPLE_TASKS = 64;
const SEARCHED_SLOTS = 1024;
/** The time constant of the moving average, in milliseconds, as for the rates in the capacity report. */
const WINDOW_MS = 10_000;
/** Mailboxes with a smaller share of the arrivals are forgotten, which bounds the memory. */
const MIN_TRACKED_SHARE = 0.01;
/** The share of the arrivals from which a mailbox is reported. */
const MIN_BUSIEST_SHARE = 0.25;

/**
 * Estimates which mailbox of a shard receives the most tasks. It samples the newest slots of the task table, which keep
 * their mailbox after a task has ended, so accepting a task costs nothing extra.
 */
export class MailboxTraffic {
  /** Estimated recent arrivals, by mailbox and in total. */
  readonly #arrivals = new Map<string, number>();
  #total = 0;
  #previous = { time: 0, sequence: 0, arrivals: 0 };

  /** Attributes the arrivals since the previous call to the mailboxes of the newest tasks. `now` is monotonic, in ms. */
  sample({ state, arrivals }: SampledShard, now: number): void {
    const previous = this.#previous;
    this.#previous = { time: now, sequence: state.sequence, arrivals };
    const retained = Math.exp((previous.time - now) / WINDOW_MS);
    const added = arrivals - previous.arrivals;
    for (const [name, count] of this.#arrivals) this.#arrivals.set(name, count * retained);
    let names = added > 0 ? newestMailboxes(state, previous.sequence) : [];
    // Only direct results have arrived, which belong to earlier tasks.
    if (added > 0 && names.length === 0) names = newestMailboxes(state, 0);
    // An empty sample says nothing about the shares.
    this.#total = this.#total * retained + (names.length > 0 ? added : 0);
    for (const name of names)
      this.#arrivals.set(name, (this.#arrivals.get(name) ?? 0) + added / names.length);
    const min = Math.max(1, this.#total) * MIN_TRACKED_SHARE;
    for (const [name, count] of this.#arrivals) if (count < min) this.#arrivals.delete(name);
  }

  /** The mailbox with the most recent arrivals; undefined if there are none, or they are spread over many mailboxes. */
  busiest(): string | undefined {
    let busiest: string | undefined;
    let max = this.#total * MIN_BUSIEST_SHARE;
    for (const [name, count] of this.#arrivals) if (count > max) [busiest, max] = [name, count];
    return busiest;
  }

  /** The mailboxes with recent arrivals, each with its share of them. */
  shares(): { readonly mailbox: string; readonly share: number }[] {
    return [...this.#arrivals].map(([mailbox, count]) => ({
      mailbox,
      share: Math.min(1, count / this.#total),
    }));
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
