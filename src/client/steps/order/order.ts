/** Decides which outcome a scope gets next, so that each run repeats the order of the earlier runs. Pure. */
import { SlotHeap } from '../../../std/collections/heap.ts';
import type { Entry, HandOver } from '../journal/hand-overs.ts';
import type { Call } from './call.ts';

/** The ranks in the queue. Recorded outcomes have their event numbers, which are between the last two. */
const RANK = { entry: -(2 ** 41), cancelled: -(2 ** 40), inCallOrder: -(2 ** 39), live: 2 ** 40 };

/** The order of one execution of a handler or of a step's body. */
export class Order {
  /** The number of outcomes that the scope has got, without unrecorded errors. */
  handed = 0;
  /** The number of calls that the scope has made. */
  calls = 0;
  private readonly entries: readonly Entry[];
  /** The index of the next entry. */
  private cursor = 0;
  /** The entries that were neither called nor skipped, by id. */
  private readonly uncalled: Map<string, Entry>;
  private readonly skipped = new Set<string>();
  private readonly pending = new Map<number, Call>();
  private readonly byEntry = new Map<Entry, Call>();
  /** The pending calls that an earlier run may have handed over without an entry. */
  private readonly unlisted = new Set<Call>();
  private readonly unrecorded = new Set<Call>();
  /** The calls that have an outcome, or whose outcome is being prepared. */
  private readonly queue = new SlotHeap();
  private queued = 0;
  private last: Call | undefined;
  private skipsOptional = false;
  private hasUnrecorded = false;
  private hasConcurrentError = false;

  constructor(entries: readonly Entry[]) {
    this.entries = entries;
    this.uncalled = new Map(entries.map((entry) => [entry.id, entry]));
  }

  /** The next recorded hand-over; undefined once the scope has passed all of them. */
  get expected(): Entry | undefined {
    return this.entries[this.cursor];
  }

  /** Whether an outcome is ready or is being prepared. */
  get hasOutcomes(): boolean {
    return this.queue.size > 0;
  }

  /** Adds a call, whose `isConcurrent` and `recordedAt` are from its record. */
  add(call: Call): void {
    call.index = this.calls++;
    call.entry = this.uncalled.get(call.id);
    if (call.entry !== undefined) {
      this.uncalled.delete(call.id);
      this.byEntry.set(call.entry, call);
    } else if (this.expected && (!call.isConcurrent || this.skipped.has(call.id))) this.unlisted.add(call);
    // Example: branch A fails, and branch B then requests a sub-task, which is the only pending call. The next attempt
    // runs A again. The sub-task needs an entry, so that A's new outcome can't overtake it.
    if (call.entry !== undefined || (this.hasConcurrentError && call.kind === 'subtask'))
      call.isConcurrent = true;
    if (this.pending.size > 0) this.overlap(call, this.last!);
    this.pending.set(call.index, call);
    this.last = call;
    if (call.entry !== undefined) this.queue.push(call.index, RANK.entry + call.entry.number);
    else if (call.recordedAt !== undefined)
      this.queue.push(call.index, call.isInCallOrder ? RANK.inCallOrder + call.index : call.recordedAt);
  }

  /** Gives the call its place, as soon as it is certain to get an outcome. Call again when it has the outcome. */
  enqueue(call: Call): void {
    if (call.entry !== undefined) return;
    const kind = call.outcome?.kind;
    if (kind === 'unrecorded') this.unrecorded.add(call);
    if (kind === 'cancelled') {
      this.unlisted.delete(call);
      this.queue.push(call.index, RANK.cancelled + this.queued++);
    } else if (!this.queue.has(call.index)) this.queue.push(call.index, RANK.live + this.queued++);
  }

  /** Call if the expected outcome of the call can't be used, so that the call begins anew. */
  dequeue(call: Call): void {
    this.queue.remove(call.index);
    if (call.entry !== undefined) this.byEntry.delete(call.entry);
    call.entry = call.recordedAt = undefined;
  }

  /** Call for a sub-task that no earlier run has sent. Its result has not filled a gap in the recorded positions. */
  markNew(call: Call): void {
    if (call.isConcurrent) this.unlisted.delete(call);
  }

  /** Whether an unrecorded body or wait may start. During the replay, such a call may be the loser of a race. */
  mayStart(call: Call): boolean {
    return this.expected === undefined || !call.isConcurrent;
  }

  /** The call whose turn it is. It may lack its outcome still. */
  next(): Call | undefined {
    for (let entry = this.expected; entry !== undefined; entry = this.entries[++this.cursor]) {
      const call = this.nextFor(entry) ?? this.unrecorded.values().next().value;
      if (call !== undefined || !(entry.isOptional && this.skipsOptional && this.pending.size > 0))
        return call;
      this.uncalled.delete(entry.id);
      this.skipped.add(entry.id);
    }
    return this.pending.get(this.queue.peek());
  }

  /** Removes the {@link next} call, which has its outcome. Returns the hand-over if it must be recorded. */
  take(call: Call): HandOver | undefined {
    const { id, entry, isConcurrent } = call;
    const outcome = call.outcome!;
    const { expected } = this;
    this.remove(call);
    this.hasConcurrentError ||= isConcurrent && outcome.kind !== 'value';
    this.hasUnrecorded ||= outcome.kind === 'unrecorded';
    // The next run may get neither an unrecorded error nor the cancellations that it has caused. So they take no
    // position.
    if (entry === undefined && this.hasUnrecorded && outcome.kind !== 'value' && outcome.kind !== 'failure')
      return undefined;
    // With an entry, the call would be known, and the next run would start it.
    if (call.wasNeverAdmitted && outcome.kind === 'cancelled') return undefined;
    const position = this.handed++;
    if (entry !== undefined && entry === expected) this.cursor++;
    if (entry !== undefined || expected !== undefined) return undefined;
    if (outcome.kind === 'cancelled')
      return {
        id,
        position,
        calls: this.calls,
        cancelledAfterMs: outcome.afterMs,
        timedOut: outcome.timedOut,
      };
    return isConcurrent ? { id, position, calls: this.calls } : undefined;
  }

  /** Stops waiting for the expected entry. Unless that is optional, the counts of all further entries are ignored. */
  giveUp(): void {
    if (this.expected?.isOptional) this.skipsOptional = true;
    else this.cursor = this.entries.length;
  }

  private overlap(call: Call, previous: Call): void {
    call.isConcurrent = true;
    if (!this.pending.has(previous.index)) return;
    previous.isConcurrent = true;
    if (previous.batch !== call.batch) return;
    // Calls of one batch, as in `Promise.all([a(), b()])`, overlap in every run. So an earlier run can't have got their
    // outcomes without entries.
    for (const one of [previous, call]) if (one.recordedAt === undefined) this.unlisted.delete(one);
  }

  private nextFor(entry: Entry): Call | undefined {
    const called = this.byEntry.get(entry);
    const due = this.calls >= entry.calls || (entry.isOptional && this.skipsOptional) ? called : undefined;
    // Example: a handler awaits step A alone, and then races B and C. A has no entry, so the first entry has position
    // 1. A call without an entry must fill that gap first.
    if (!entry.isOptional) return this.handed < entry.position ? this.earliestUnlisted(true) : due;
    const unlisted = this.earliestUnlisted(false);
    return (unlisted?.recordedAt ?? Infinity) < entry.number ? unlisted : (due ?? unlisted);
  }

  /** The results of sub-tasks are not recorded, so only a gap in the positions shows that one was handed over. */
  private earliestUnlisted(hasGap: boolean): Call | undefined {
    let earliest: Call | undefined;
    for (const call of this.unlisted) {
      if (call.recordedAt !== undefined) {
        if (call.recordedAt < (earliest?.recordedAt ?? Infinity)) earliest = call;
      } else if (call.kind === 'subtask' ? hasGap || !call.isConcurrent : !call.isConcurrent && call.outcome)
        earliest ??= call;
    }
    return earliest;
  }

  private remove(call: Call): void {
    this.pending.delete(call.index);
    this.queue.remove(call.index);
    this.unlisted.delete(call);
    this.unrecorded.delete(call);
    if (call.entry !== undefined) this.byEntry.delete(call.entry);
  }
}
