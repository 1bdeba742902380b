import type { Epoch } from '../../../core/shard/state.ts';
import { FIRST_DIRECT_INDEX } from '../../../core/shard/task-table.ts';
import type { Timer } from '../../../std/clock.ts';
import type { GroupCommitWindow } from '../../base/group-commit.ts';
import type { FencedAppendsOptions } from './fenced-appends.ts';
import { FencedAppends } from './fenced-appends.ts';
import type { PendingLease } from './pending-leases.ts';
import { PendingLeases } from './pending-leases.ts';
import { OwnerRecordWriter } from '../../../wire/records/owner-record-writer.ts';

/**
 * A record is sealed once it has about this many bytes. A direct entry takes more than 48, so a record has fewer of them than
 * it can index.
 */
const RECORD_BYTES = 192 * 1024;
/** Leases are written when they are this old, in milliseconds. Most tasks have ended by then. */
const LEASE_MS = 20;
/** How long deferred operations wait for another record, in milliseconds. A commit of their own would cost as much as any. */
export const DEFERRED_MS = 500;
/** Number of writers that are kept for reuse. */
const MAX_SPARE = 2;
/**
 * Leases and prologues share a record with transitions only up to this size, in bytes. Logs accept 8 MiB, and each part
 * alone is smaller, see `limits.taskBytes`.
 */
const MAX_COMBINED_BYTES = 6 * 1024 * 1024;
/** While more bytes than this wait for the log, writers of task events must wait. */
const MAX_BACKLOG_BYTES = 16 * 1024 * 1024;
/** Maximum number of leases in one record. */
const MAX_LEASES = 16_384;

/** Called when a transition is committed, or when it is known that it never will be. */
export type Waiter = () => void;

/** Options of {@link LogWriter}. */
export interface LogWriterOptions extends FencedAppendsOptions {
  /** Under load, transitions are batched until the end of this window. */
  readonly groupCommit: GroupCommitWindow;
  /** Returns the tag of the task if the pending lease is still valid. */
  readonly leaseTag: (lease: PendingLease) => number | undefined;
  /** Returns the sequence number of the last owner record that was applied. */
  readonly applied: () => number;
}

interface Batch {
  readonly record: OwnerRecordWriter;
  readonly waiters: Waiter[];
  /** Called instead of the waiters if the owner is fenced. */
  readonly onFenced: Waiter[];
}

/** Writes the transitions of an owner to its shard's log. While one record is in flight, the next one is filled. */
export class LogWriter {
  private readonly options: LogWriterOptions;
  private readonly appends: FencedAppends;
  private batch: Batch = { record: new OwnerRecordWriter(), waiters: [], onFenced: [] };
  /** Full records that wait for the one in flight. */
  private readonly sealed: Batch[] = [];
  private readonly spare: OwnerRecordWriter[] = [];
  private readonly leases = new PendingLeases();
  private leasesInFlight: { slot: number; session: string }[] = [];
  private readonly prologues: { write: (record: OwnerRecordWriter) => void; done: Waiter }[] = [];
  private fannedOut = 0;
  /** The approximate number of transitions since the last record was sent, and whether that record had many. */
  private transitionCount = 0;
  private isBusy = false;
  /** The waiters of the record in flight. */
  private inFlightWaiters: Waiter[] = [];
  /** The `onFenced` callbacks of the record in flight. */
  private inFlightOnFenced: readonly Waiter[] = [];
  private closed = false;
  private urgent = false;
  /** Whether the next record is written even if it is empty. */
  private confirming = false;
  /** If the open record has only deferred operations: when it is written, by `Clock.elapsed`. Otherwise 0. */
  private deferredUntil = 0;
  private timer: Timer | undefined;
  /** The delay with which the running timer was started. */
  private timerMs = Infinity;
  /** Called when nothing is left to write. */
  private onFlushed: Waiter | undefined;

  constructor(options: LogWriterOptions) {
    this.options = options;
    this.appends = new FencedAppends({
      ...options,
      fenced: (error) => {
        this.close();
        options.fenced(error);
      },
    });
  }

  /** The writer for transitions. Call {@link touch} after each complete transition, which may start a new record. */
  get record(): OwnerRecordWriter {
    this.deferredUntil = 0;
    return this.batch.record;
  }

  /** The writer for one small operation that joins the next record, or is written after {@link DEFERRED_MS}. */
  defer(): OwnerRecordWriter {
    if (this.batch.record.length > RECORD_BYTES) this.touch();
    const { record, waiters } = this.batch;
    if (record.empty && waiters.length === 0) this.deferredUntil = this.options.clock.elapsed() + DEFERRED_MS;
    this.touchIn(DEFERRED_MS);
    return record;
  }

  /** Writes the deferred operations now. */
  flushDeferred(): void {
    if (this.deferredUntil > 0) this.touch();
  }

  /** Whether nothing is being written or waiting to be written. */
  get idle(): boolean {
    const waiting = this.sealed.length + this.leases.size + this.prologues.length + this.batch.waiters.length;
    return !this.appends.inFlight && waiting === 0 && this.batch.record.empty;
  }

  /** Whether many bytes wait for the log. */
  get isBacklogged(): boolean {
    return this.sealedBytes > MAX_BACKLOG_BYTES;
  }

  /** The size of the full records that wait for the one in flight. */
  get sealedBytes(): number {
    return this.sealed.reduce((bytes, { record }) => bytes + record.length, 0);
  }

  /** How long the record in flight has been unacknowledged, in milliseconds. */
  unackedMs(now: number): number {
    return this.appends.inFlight ? now - this.appends.sentAt : 0;
  }

  /** Sequence number of the last record that the log has accepted. */
  get written(): number {
    return this.appends.last;
  }

  /** When the last committed record was first sent. The ownership was valid at that time. */
  get confirmedAt(): number {
    return this.appends.confirmedAt;
  }

  /** See {@link FencedAppends.usualCommitMs}. */
  get usualCommitMs(): number {
    return this.appends.usualCommitMs;
  }

  /** Begins an epoch: appends its first record unconditionally, and then the pending transitions. */
  open(epoch: Epoch, done: Waiter): void {
    this.inFlightWaiters = [done];
    this.appends.begin(epoch, new OwnerRecordWriter(), () => this.onCommitted());
  }

  /** Queues a lease, which is written after {@link LEASE_MS} if it is still valid. */
  lease(slot: number, order: number, delivery: number, session: string, now: number): void {
    this.leases.push(slot, order, delivery, session, now);
    this.touchIn(LEASE_MS);
  }

  /** Slots of the session's leases that are not in the log yet. */
  pendingLeases(session: string): number[] {
    const inFlight = this.leasesInFlight.filter((lease) => lease.session === session);
    return [...inFlight.map(({ slot }) => slot), ...this.leases.slotsOf(session)];
  }

  /** Reserves room for this many broadcast copies, sealing the current record if necessary. */
  reserve(copies: number): void {
    if (this.fannedOut + copies > FIRST_DIRECT_INDEX || this.batch.record.length > RECORD_BYTES) this.seal();
    this.fannedOut += copies;
  }

  /**
   * Calls `waiter` when all transitions so far are committed, or `lost` if the owner is fenced first.
   *
   * @param mayWait whether deferred operations stay deferred
   */
  after(waiter: Waiter, lost?: Waiter, mayWait = false): void {
    this.batch.waiters.push(waiter);
    if (lost) this.batch.onFenced.push(lost);
    if (!mayWait || !this.isDeferred) this.touch();
  }

  /** Like {@link after}, within an operation: the record stays open, and the caller calls {@link touch} at the end. */
  onCommit(waiter: Waiter): void {
    this.batch.waiters.push(waiter);
  }

  /** Has the log confirm the ownership, with an empty record if necessary. */
  confirm(done: Waiter): void {
    this.confirming = true;
    this.after(done);
  }

  /** Like {@link confirm}, but the record in flight is enough. */
  atNextCommit(done: Waiter): void {
    if (this.appends.inFlight) this.inFlightWaiters.push(done);
    else this.confirm(done);
  }

  /**
   * Calls `write` when a record begins and the state has caught up with the log. Its operations precede all
   * transitions in that record.
   */
  prologue(write: (record: OwnerRecordWriter) => void, done: Waiter): void {
    this.prologues.push({ write, done });
    this.touch();
  }

  /** Call after an owner record was applied. A waiting {@link prologue} may be writable now. */
  caughtUp(): void {
    if (this.prologues.length > 0 && this.isCaughtUp) this.touch();
  }

  /** Call after each complete transition, to schedule a write. */
  touch(): void {
    this.transitionCount++;
    this.deferredUntil = 0;
    if (this.batch.record.length > RECORD_BYTES) this.seal();
    if (this.appends.inFlight || this.closed || this.urgent) return;
    this.cancelTimer();
    this.urgent = true;
    if (this.lingers) this.options.groupCommit.atEnd(() => this.flush());
    else this.options.clock.soon(() => this.flush());
  }

  /**
   * Like {@link touch}, for an operation that nothing waits for. It joins the next record, or is written with the
   * leases, so that it does not cost a commit of its own.
   */
  touchLater(): void {
    if (this.batch.record.length > RECORD_BYTES) this.touch();
    else this.touchIn(LEASE_MS);
  }

  /** Whether writes wait for the group commit window. */
  private get lingers(): boolean {
    return this.sealed.length === 0 && this.options.groupCommit.delays(this.isBusy);
  }

  /** Whether the open record has only deferred operations, which may still wait. */
  private get isDeferred(): boolean {
    return this.deferredUntil > 0 && !this.onFlushed && this.options.clock.elapsed() < this.deferredUntil;
  }

  /** Schedules a write that is not urgent. */
  private touchIn(ms: number): void {
    if (ms >= this.timerMs || this.urgent || this.appends.inFlight || this.closed) return;
    this.timer?.cancel();
    this.timerMs = ms;
    this.timer = this.options.clock.after(ms, () => (this.lingers ? this.touch() : this.flush()));
  }

  private cancelTimer(): void {
    this.timer?.cancel();
    this.timerMs = Infinity;
  }

  /** Flushes everything, including the newest leases. `done` is called when nothing is left. */
  flushAll(done: Waiter): void {
    this.onFlushed = done;
    if (this.idle) this.notifyFlushed();
    else this.touch();
  }

  /** Closes because the owner was fenced, and calls the `lost` callbacks of all uncommitted transitions. */
  closeFenced(): void {
    this.close();
    for (const lost of [
      this.inFlightOnFenced,
      ...this.sealed.map(({ onFenced }) => onFenced),
      this.batch.onFenced,
    ].flat())
      lost();
  }

  /** Stops writing, without calling any callback. */
  close(): void {
    this.closed = true;
    this.appends.close();
    this.timer?.cancel();
  }

  private seal(): void {
    this.fannedOut = 0;
    this.deferredUntil = 0;
    if (this.batch.record.empty && this.batch.waiters.length === 0) return;
    this.sealed.push(this.batch);
    this.batch = { record: this.spare.pop() ?? new OwnerRecordWriter(), waiters: [], onFenced: [] };
  }

  private flush(): void {
    this.cancelTimer();
    this.urgent = false;
    if (this.closed || this.appends.inFlight) return;
    const head = this.spare.pop() ?? new OwnerRecordWriter();
    const waiters: Waiter[] = [];
    if (this.prologues.length > 0 && this.isCaughtUp) this.writePrologue(head, waiters);
    this.leasesInFlight = [];
    this.leases.drain(this.dueUntil(), MAX_LEASES, (lease) => {
      const tag = this.options.leaseTag(lease);
      if (tag === undefined) return;
      head.lease(lease.session, lease.order, tag, lease.slot, false);
      this.leasesInFlight.push({ slot: lease.slot, session: lease.session });
    });
    // Otherwise a timer would wake the broker only to find that these leases have ended.
    this.leases.dropEnded((lease) => this.options.leaseTag(lease) === undefined);
    if (this.sealed.length === 0 && !(head.empty && this.isDeferred)) this.seal();
    const next = this.sealed[0]?.record.length ?? 0;
    const batch = head.empty || head.length + next <= MAX_COMBINED_BYTES ? this.sealed.shift() : undefined;
    if (batch) {
      head.append(batch.record);
      batch.record.reset();
      this.recycle(batch.record);
      for (const waiter of batch.waiters) waiters.push(waiter);
    }
    this.inFlightOnFenced = batch?.onFenced ?? [];
    if (head.empty && !this.confirming) {
      this.recycle(head);
      this.inFlightOnFenced = [];
      for (const waiter of waiters) waiter();
      this.touchAgain();
      return;
    }
    this.confirming = false;
    this.inFlightWaiters = waiters;
    this.appends.append(head, () => this.onCommitted());
    this.isBusy = this.options.groupCommit.written(this.transitionCount);
    this.transitionCount = 0;
    this.recycle(head);
  }

  /** One per record, because a second prologue would not see the changes of the first in the state. */
  private writePrologue(record: OwnerRecordWriter, waiters: Waiter[]): void {
    const { write, done } = this.prologues.shift()!;
    write(record);
    waiters.push(done);
  }

  /** Keeps a few writers for reuse. Not all, because their buffers may be large. */
  private recycle(writer: OwnerRecordWriter): void {
    if (this.spare.length < MAX_SPARE) this.spare.push(writer);
  }

  private notifyFlushed(): void {
    const { onFlushed } = this;
    this.onFlushed = undefined;
    onFlushed?.();
  }

  private touchAgain(): void {
    if (this.idle) return this.notifyFlushed();
    if (this.hasUrgentWork) return this.touch();
    if (this.leases.size > 0) this.touchIn(Math.max(1, this.leases.oldest - this.dueUntil()));
    if (this.deferredUntil > 0) this.touchIn(this.deferredUntil - this.options.clock.elapsed());
  }

  /** Leases granted up to this time are due. All are due when flushing, or if the clock was set back. */
  private dueUntil(): number {
    const now = this.options.clock.now();
    return this.onFlushed || this.leases.oldest > now ? Infinity : now - LEASE_MS;
  }

  /** Whether anything more urgent than leases and deferred operations is waiting. */
  private get hasUrgentWork(): boolean {
    const { record, waiters } = this.batch;
    const isDue = (waiters.length > 0 || !record.empty) && !this.isDeferred;
    const leaving = this.onFlushed !== undefined && this.leases.size > 0;
    return isDue || this.sealed.length > 0 || leaving || (this.prologues.length > 0 && this.isCaughtUp);
  }

  /**
   * Whether the state has caught up with the log. If not, {@link caughtUp} will write the prologues. The last record
   * may be followed by the void epoch record of a broker that came too late.
   */
  private get isCaughtUp(): boolean {
    return this.options.applied() >= this.appends.last;
  }

  /** Called when the log has acknowledged the record in flight. */
  private onCommitted(): void {
    const waiters = this.inFlightWaiters;
    this.inFlightWaiters = [];
    this.inFlightOnFenced = [];
    for (const waiter of waiters) waiter();
    // Flush at once, so that a log with group commit adds this record to the next group. Prologues must wait until the
    // acknowledged record has been applied.
    if (this.hasUrgentWork && this.prologues.length === 0 && !this.lingers) this.flush();
    else this.touchAgain();
  }
}
