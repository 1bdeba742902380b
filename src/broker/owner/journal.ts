import type { Epoch } from '../../core/shard/state.ts';
import type { Timer } from '../../std/clock.ts';
import type { FencedAppendsOptions } from './fenced-appends.ts';
import { FencedAppends } from './fenced-appends.ts';
import type { DecidedLease } from './pending-leases.ts';
import { PendingLeases } from './pending-leases.ts';
import type { GroupCommitWindow } from './group-commit.ts';
import { OwnerRecordWriter } from '../../wire/records/owner-record.ts';

/** When a record has reached about this size, another one is begun, in bytes. */
const RECORD_BYTES = 192 * 1024;
/** Leases are written when they are this old, in milliseconds. Most tasks have ended by then. */
const LEASE_MS = 20;
/** Writers that are kept to be used again. */
const SPARE = 2;
/**
 * Leases and prologues share a record with decisions only up to this size, in bytes. Logs accept 8 MiB, and each part
 * alone is smaller, see `limits.taskBytes`.
 */
const JOINT_BYTES = 6 * 1024 * 1024;
/** Maximum number of leases in one record. */
const LEASES = 16_384;
/** Maximum number of copies of broadcasts in one record. A record can name a few more. */
const FANNED_TASKS = 8000;

/** Called when a decision is as durable as the log, or when it is known that it never will be. */
export type Waiter = () => void;

/** Options of {@link Journal}. */
export interface JournalOptions extends FencedAppendsOptions {
  /** Under load, decisions gather until its end. */
  readonly tick: GroupCommitWindow;
  /** Returns the tag of the task if the lease still holds. */
  readonly leaseTag: (lease: DecidedLease) => number | undefined;
  /** Returns the sequence number of the last owner record that was applied. */
  readonly applied: () => number;
}

interface Batch {
  readonly record: OwnerRecordWriter;
  readonly waiters: Waiter[];
  /** Called if another owner prevents the write. */
  readonly losers: Waiter[];
}

/** Writes the decisions of an owner to its shard's log. While one record is in flight, the next one gathers. */
export class Journal {
  private readonly options: JournalOptions;
  private readonly appends: FencedAppends;
  private batch: Batch = { record: new OwnerRecordWriter(), waiters: [], losers: [] };
  /** Full records that wait for the one in flight. */
  private readonly sealed: Batch[] = [];
  private readonly spare: OwnerRecordWriter[] = [];
  private readonly leases = new PendingLeases();
  private leasesInFlight: { slot: number; session: string }[] = [];
  private prologues: { write: (record: OwnerRecordWriter) => void; done: Waiter }[] = [];
  private fannedOut = 0;
  /** About how many decisions were made since the last record was sent, and whether that one had many. */
  private decisions = 0;
  private isBusy = false;
  /** Called if the record in flight is refused. */
  private losing: readonly Waiter[] = [];
  private closed = false;
  private urgent = false;
  /** Whether the next record is written even if it is empty. */
  private proving = false;
  private timer: Timer | undefined;
  /** Called when nothing is left to write. */
  private finished: Waiter | undefined;

  constructor(options: JournalOptions) {
    this.options = options;
    this.appends = new FencedAppends({
      ...options,
      fenced: (error) => {
        this.close();
        options.fenced(error);
      },
    });
  }

  /** Decisions are written here. Call {@link touch} after each complete one, which may begin another record. */
  get record(): OwnerRecordWriter {
    return this.batch.record;
  }

  /** Whether nothing is being written or waiting to be. */
  get idle(): boolean {
    const waiting = this.sealed.length + this.leases.size + this.prologues.length + this.batch.waiters.length;
    return !this.appends.inFlight && waiting === 0 && this.batch.record.empty;
  }

  /** How long the record in flight has been without an answer, in milliseconds. */
  unanswered(now: number): number {
    return this.appends.inFlight ? now - this.appends.sentAt : 0;
  }

  /** Sequence number of the last record that the log has accepted. */
  get written(): number {
    return this.appends.last;
  }

  /** When the last accepted record was first sent. This owner was still the owner then, or later. */
  get confirmedAt(): number {
    return this.appends.confirmedAt;
  }

  /** Begins an epoch: appends its first record unconditionally, and then what has been decided. */
  open(epoch: Epoch, done: Waiter): void {
    this.appends.begin(epoch, new OwnerRecordWriter(), () => this.taken([done]));
  }

  /** Notes a lease, which is written a little later if it still holds. */
  lease(slot: number, order: number, delivery: number, session: string, now: number): void {
    this.leases.push(slot, order, delivery, session, now);
    this.touchIn(LEASE_MS);
  }

  /** Slots of the session's leases that are not in the log yet. */
  pendingLeases(session: string): number[] {
    const inFlight = this.leasesInFlight.filter((lease) => lease.session === session);
    return [...inFlight.map(({ slot }) => slot), ...this.leases.slotsOf(session)];
  }

  /** Makes room for this many copies of a broadcast. A record can only have so many, and so many bytes. */
  reserve(copies: number): void {
    if (this.fannedOut + copies > FANNED_TASKS || this.batch.record.length > RECORD_BYTES) this.seal();
    this.fannedOut += copies;
  }

  /**
   * Calls `waiter` when everything decided so far is as durable as the log, or `lost` if another owner has prevented
   * that.
   */
  after(waiter: Waiter, lost?: Waiter): void {
    this.batch.waiters.push(waiter);
    if (lost) this.batch.losers.push(lost);
    this.touch();
  }

  /** Has the log confirm that nobody else is the owner, with an empty record if necessary. */
  prove(proved: Waiter): void {
    this.proving = true;
    this.after(proved);
  }

  /**
   * Calls `write` when the next record begins and the state matches the log up to there. What it writes comes before
   * all decisions in that record.
   */
  prologue(write: (record: OwnerRecordWriter) => void, done: Waiter): void {
    this.prologues.push({ write, done });
    this.touch();
  }

  /** Call this after an owner record was applied. The state may match the log now, as a {@link prologue} needs it. */
  caughtUp(): void {
    if (this.prologues.length > 0 && this.level) this.touch();
  }

  /** Call this when a decision is complete, so that it gets written. */
  touch(): void {
    this.decisions++;
    if (this.batch.record.length > RECORD_BYTES) this.seal();
    if (this.appends.inFlight || this.closed || this.urgent) return;
    this.timer?.cancel();
    this.timer = undefined;
    this.urgent = true;
    if (this.gathers) this.options.tick.atEnd(() => this.flush());
    else this.options.clock.soon(() => this.flush());
  }

  /** Whether decisions wait for more. Those of a quiet shard don't, however busy the others are. */
  private get gathers(): boolean {
    return this.isBusy && this.options.tick.runs;
  }

  /** Schedules a write that is not urgent. */
  private touchIn(ms: number): void {
    if (this.timer || this.urgent || this.appends.inFlight || this.closed) return;
    this.timer = this.options.clock.after(ms, () => this.flush());
  }

  /** Writes everything now, including the youngest leases. `done` is called when nothing is left. */
  writeOut(done: Waiter): void {
    this.finished = done;
    if (this.idle) this.closing();
    else this.touch();
  }

  /**
   * Closes because another owner has taken over, and tells those who want to know that their decisions are not written.
   */
  lose(): void {
    this.close();
    for (const lost of [this.losing, ...this.sealed.map(({ losers }) => losers), this.batch.losers].flat())
      lost();
  }

  /** Stops writing. Nobody is told. */
  close(): void {
    this.closed = true;
    this.appends.close();
    this.timer?.cancel();
  }

  private seal(): void {
    this.fannedOut = 0;
    if (this.batch.record.empty && this.batch.waiters.length === 0) return;
    this.sealed.push(this.batch);
    this.batch = { record: this.spare.pop() ?? new OwnerRecordWriter(), waiters: [], losers: [] };
  }

  private flush(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.urgent = false;
    if (this.closed || this.appends.inFlight) return;
    const head = this.spare.pop() ?? new OwnerRecordWriter();
    const waiters: Waiter[] = [];
    if (this.prologues.length > 0 && this.level) this.writePrologues(head, waiters);
    this.leasesInFlight = [];
    this.leases.take(this.dueUntil(), LEASES, (lease) => {
      const tag = this.options.leaseTag(lease);
      if (tag === undefined) return;
      head.lease(lease.session, lease.order, tag, lease.slot, false);
      this.leasesInFlight.push({ slot: lease.slot, session: lease.session });
    });
    // Otherwise a timer would wake the broker, only to find that they have ended.
    this.leases.forget((lease) => this.options.leaseTag(lease) === undefined);
    if (this.sealed.length === 0) this.seal();
    const next = this.sealed[0]?.record.length ?? 0;
    const batch = head.empty || head.length + next <= JOINT_BYTES ? this.sealed.shift() : undefined;
    if (batch) {
      head.append(batch.record);
      batch.record.reset();
      this.keep(batch.record);
      for (const waiter of batch.waiters) waiters.push(waiter);
    }
    this.losing = batch?.losers ?? [];
    if (head.empty && !this.proving) {
      this.keep(head);
      this.losing = [];
      for (const waiter of waiters) waiter();
      this.touchAgain();
      return;
    }
    this.proving = false;
    this.appends.append(head, () => this.taken(waiters));
    this.isBusy = this.options.tick.written(this.decisions);
    this.decisions = 0;
    this.keep(head);
  }

  /** A loop, because with `map` V8 discarded the compiled {@link flush} again and again when a prologue came. */
  private writePrologues(record: OwnerRecordWriter, waiters: Waiter[]): void {
    for (const { write, done } of this.prologues.splice(0)) {
      write(record);
      waiters.push(done);
    }
  }

  /** Keeps a few writers to be used again. Not all, because a record may have been large. */
  private keep(writer: OwnerRecordWriter): void {
    if (this.spare.length < SPARE) this.spare.push(writer);
  }

  private closing(): void {
    const { finished } = this;
    this.finished = undefined;
    finished?.();
  }

  private touchAgain(): void {
    if (this.idle) return this.closing();
    if (this.pressing) this.touch();
    else if (this.leases.size > 0) this.touchIn(Math.max(1, this.leases.oldest - this.dueUntil()));
  }

  /** Leases decided up to this time are written now. That is all of them if the clock was set back, or at the end. */
  private dueUntil(): number {
    const now = this.options.clock.now();
    return this.finished || this.leases.oldest > now ? Infinity : now - LEASE_MS;
  }

  /** Whether something is waiting that is more urgent than leases. */
  private get pressing(): boolean {
    const waiting = this.sealed.length + this.batch.waiters.length;
    const leaving = this.finished !== undefined && this.leases.size > 0;
    return waiting > 0 || !this.batch.record.empty || leaving || (this.prologues.length > 0 && this.level);
  }

  /**
   * Whether the state matches the log. If not, {@link caughtUp} will write the prologues. The last record may be
   * followed by one of a broker that began an epoch too late, which has no effect.
   */
  private get level(): boolean {
    return this.options.applied() >= this.appends.last;
  }

  /** The log has accepted the record in flight: tells those who waited for it, and goes on. */
  private taken(waiters: readonly Waiter[]): void {
    this.losing = [];
    for (const waiter of waiters) waiter();
    // At once, because a log that commits in groups adds this record to those that waited for the last group. Prologues
    // must wait until the accepted record has been applied.
    if (this.pressing && this.prologues.length === 0 && !this.gathers) this.flush();
    else this.touchAgain();
  }
}
