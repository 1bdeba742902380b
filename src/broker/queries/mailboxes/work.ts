import type { StreamUse } from '../../../core/shard/stream-activity.ts';
import type { OwnerView } from '../../owner/view.ts';
import type { MailboxAmount } from './shares.ts';
import { MailboxShares } from './shares.ts';

/** Rough CPU times in microseconds. They only weigh shards and mailboxes against each other; CPU usage is measured. */
const RECORD_US = 40;
const ARRIVAL_US = 4;
const WRITE_US = 10;
const READ_US = 10;
const BYTE_US = 0.02;

interface Counts extends Readonly<StreamUse> {
  readonly records: number;
  readonly arrivals: number;
}

/** The work of a shard so far, in estimated microseconds of CPU time. */
export function workOf(owner: OwnerView): number {
  return weigh(countsOf(owner));
}

/** Estimates which mailboxes cause the work of a shard. */
export class MailboxWork extends MailboxShares {
  #previous: Counts | undefined;

  /** Attributes the work since the previous call. What streams have not caused is divided like the `arrivals`. */
  sample(owner: OwnerView, arrivals: MailboxShares, now: number): void {
    const { mailboxes, activity } = owner.state;
    const [previous, counts, uses] = [this.#previous, countsOf(owner), activity.takeByMailbox()];
    this.#previous = counts;
    // The first counts include the replay of the log.
    if (previous === undefined) return;
    const added = (of: keyof Counts): number => counts[of] - previous[of];
    const recordsPerWrite = added('records') / Math.max(1, added('writes') + added('arrivals'));
    const amounts: MailboxAmount[] = [];
    let ofStreams = 0;
    for (const [id, use] of uses) {
      const work = weigh({ ...use, records: use.writes * recordsPerWrite, arrivals: 0 });
      ofStreams += work;
      if (mailboxes.has(id)) amounts.push([mailboxes.name(id), work]);
    }
    const ofTasks = added('arrivals') === 0 ? 0 : Math.max(0, weigh(counts) - weigh(previous) - ofStreams);
    for (const { mailbox, share } of arrivals.shares()) amounts.push([mailbox, share * ofTasks]);
    this.add(amounts, ofStreams + ofTasks, now);
  }
}

function countsOf({ state, tasks, log }: OwnerView): Counts {
  return {
    ...state.activity.total,
    records: state.sequence,
    arrivals: tasks.arrivals,
    bytes: log.appliedBytes,
  };
}

function weigh({ records, arrivals, writes, reads, bytes }: Counts): number {
  return records * RECORD_US + arrivals * ARRIVAL_US + writes * WRITE_US + reads * READ_US + bytes * BYTE_US;
}
