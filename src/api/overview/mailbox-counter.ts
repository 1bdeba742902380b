import type { Broker } from '../../broker/broker.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import { sourceMailbox } from '../../core/mailbox-name.ts';
import { bareName } from '../../core/namespace.ts';
import { parsePartition } from '../../core/placement/rules.ts';
import type { ShardState } from '../../core/shard/state.ts';
import { State } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import { promised } from '../../std/done.ts';
import { runSliced } from '../../std/slices.ts';
import { addAffected, emptyCounts } from './counts.ts';
import { visitMailboxes } from './mailbox-scan.ts';
import type { Counts } from './messages.ts';

/** Counts what the mailboxes of a broker hold, by namespace. It leaves `paused` and `growing` empty. */
export async function countMailboxes(
  { owners, shardMap }: Pick<Broker, 'owners' | 'shardMap'>,
  clock: Clock,
): Promise<ReadonlyMap<string, Counts>> {
  const counter = new MailboxCounter(clock.now(), !shardMap.neverHadRules);
  const scan = visitMailboxes(owners, (owner, id) => counter.add(owner, id));
  await promised<undefined>((done) => runSliced(clock, scan, done));
  return counter.byNamespace;
}

/** The age of something that began at `since`; `undefined` if that is `Infinity`, which stands for "nothing". */
export function ageOf(since: number, now: number): number | undefined {
  return since === Infinity ? undefined : Math.max(0, Math.floor(now - since));
}

/** Reads as few names as possible, because each one misses the CPU cache. */
class MailboxCounter {
  readonly byNamespace = new Map<string, Counts>();
  readonly #now: number;
  readonly #mayHavePartitions: boolean;
  /** Computed for a shard only if one of its mailboxes is among those with the most questions. */
  readonly #oldestQuestions = new Map<ShardState, Float64Array>();

  constructor(now: number, mayHavePartitions: boolean) {
    this.#now = now;
    this.#mayHavePartitions = mayHavePartitions;
  }

  add({ state, ready, subscriptions }: Owner, id: number): void {
    const { mailboxes } = state;
    const { totals, attention } = this.#countsOf(mailboxes.namespace(id));
    const waiting = mailboxes.queued[id]!;
    if (mailboxes.isForDeadLetters(id)) {
      totals.deadLetters += waiting;
      if (waiting > 0)
        addAffected(attention.deadLetters, waiting, () => ({
          mailbox: bareName(sourceMailbox(mailboxes.name(id))),
        }));
      return;
    }
    const suspended = mailboxes.suspended[id]!;
    totals.mailboxes++;
    totals.queued += waiting - suspended;
    totals.running += mailboxes.leased[id]!;
    totals.suspended += suspended;
    if (subscriptions.hasWorkers(id) && !(this.#mayHavePartitions && isLaterPartition(mailboxes.name(id))))
      totals.workers += subscriptions.workers(id).length;
    const due = ready.count(id) + ready.blockedCount(id);
    if (due > 0 && !subscriptions.attachedTo(id))
      addAffected(attention.unserved, due, () => ({
        mailbox: bareName(mailboxes.name(id)),
        oldestMs: ageOf(ready.oldest(id), this.#now),
      }));
    if (suspended > 0)
      addAffected(attention.questions, suspended, () => ({
        mailbox: bareName(mailboxes.name(id)),
        oldestMs: ageOf(this.#oldestQuestion(state, id), this.#now),
      }));
  }

  #countsOf(namespace: string): Counts {
    let counts = this.byNamespace.get(namespace);
    if (!counts) this.byNamespace.set(namespace, (counts = emptyCounts()));
    return counts;
  }

  #oldestQuestion(state: ShardState, mailbox: number): number {
    let oldest = this.#oldestQuestions.get(state);
    if (!oldest) this.#oldestQuestions.set(state, (oldest = oldestSuspensions(state)));
    return oldest[mailbox] ?? Infinity;
  }
}

/** A worker of a split capability is attached to every partition, and counts only in the first. */
function isLaterPartition(mailbox: string): boolean {
  return mailbox.includes('~') && (parsePartition(mailbox)?.number ?? 0) > 0;
}

/** The time of the earliest suspension in each mailbox, or `Infinity`. */
function oldestSuspensions({ tasks, mailboxes }: ShardState): Float64Array {
  const oldest = new Float64Array(mailboxes.end).fill(Infinity);
  const { state, mailbox, notBefore, end } = tasks;
  for (let slot = 0; slot < end; slot++) {
    if (state[slot] !== State.suspended) continue;
    const id = mailbox[slot]!;
    oldest[id] = Math.min(oldest[id]!, notBefore[slot]!);
  }
  return oldest;
}
