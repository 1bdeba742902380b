import { bareName } from '../../../core/namespace.ts';
import type { StreamPosition } from '../../../core/shard/event-kinds.ts';
import { EventKind, FROM_OUTSIDE } from '../../../core/shard/event-kinds.ts';
import type { JournalSummary } from '../../../core/shard/journal-summary.ts';
import { NO_JOURNAL } from '../../../core/shard/journal-summary.ts';
import { NO_TOTALS } from '../../../core/shard/sealed-parts.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { StreamWriter } from '../../../core/shard/task-streams.ts';
import { isOpen, isQuestion } from '../../../core/shard/task-waits.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { Logger } from '../../../std/logger.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type { JournalEntry } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import { SlotChange } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { Step, SubtaskQuestion } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import type { WriteScan } from '../../../wire/native/frames/write-scan.ts';
import { checkContent } from '../../../wire/native/frames/write-scan.ts';
import type { EarlierOutput } from '../../../wire/native/streams/continuation.ts';
import { checkedEntries } from '../../../wire/native/streams/journal-entries.ts';
import { holdOf } from '../../../wire/records/journal-summary.ts';
import type { LogWriter } from '../log/log-writer.ts';
import { stepCounter } from '../base/mailbox-labels.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { Outages } from '../queues/outages.ts';
import type { EarlyChecks } from './early-checks.ts';
import type { Discard } from './entry-events.ts';
import { addEntry, addReplay, addWarning } from './entry-events.ts';
import { EventBatch } from './event-batch.ts';
import type { StreamQuota } from './stream-quota.ts';
import type { StreamRoom } from './stream-room.ts';
import type { Growth, StreamSize } from './stream-size.ts';
import { checkInputCount, checkWaitBytes } from './wait-limits.ts';

/** A session and the lease with which it holds a task. */
export interface Holder {
  readonly session: string;
  readonly lease: LeaseId;
}

/** The end of a task's stream, including the events that are not committed yet. */
interface Tail extends Readonly<StreamPosition> {
  readonly eventBytes: number;
  readonly stateBytes: number;
  readonly writer: StreamWriter | undefined;
  readonly journal: JournalSummary;
  /** See {@link EventWriter.markRead}. */
  readonly readNumber?: number;
}

const EMPTY: Tail = {
  count: 0,
  lastKind: 0,
  waitNumber: 0,
  eventBytes: 0,
  stateBytes: 0,
  writer: undefined,
  journal: NO_JOURNAL,
};

/** The events of a write that end a hold. */
const PROGRESS = new Set<number>([EventKind.step, EventKind.stepPart, EventKind.waitOpened]);

const REFUSED = {
  kind: 'unstored',
  message: 'a limit has refused a write, so a step may have run without a record',
};

/** Options of {@link EventWriter}. */
export interface EventWriterOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly leaseTable: LeaseTable;
  readonly outages: Outages;
  readonly quota: StreamQuota;
  readonly room: StreamRoom;
  readonly earlyChecks: EarlyChecks;
  readonly metrics: Metrics;
  readonly logger: Logger;
  /** The size of the task's ledger, which shares a log record with its unsealed events. */
  readonly ledgerBytes: (slot: number) => number;
}

/**
 * Writes the events of a shard's tasks to the log. The caller checks that the task's state allows them, and calls
 * `LogWriter.touch` afterwards. A method that throws has written nothing.
 */
export class EventWriter {
  private readonly options: EventWriterOptions;
  /** The tails of the streams that this owner has written to, by slot. */
  private readonly tails = new Map<number, Tail>();
  /** The events of the current call. */
  private readonly batch: EventBatch;

  constructor(options: EventWriterOptions) {
    this.options = options;
    this.batch = new EventBatch(options.earlyChecks);
  }

  /** The number of events of the task, including uncommitted ones. */
  count(slot: number): number {
    return this.tailOf(slot).count;
  }

  /** Whether the task has events that a snapshot would lack. */
  hasPending(slot: number): boolean {
    return this.count(slot) > (this.options.state.streams.get(slot)?.count ?? 0);
  }

  /** Whether a snapshot would lack a change of the task's `rerunId`, which adds no event. */
  hasPendingRerun(slot: number): boolean {
    return this.journalOf(slot).rerunId !== this.options.state.streams.get(slot)?.journal.rerunId;
  }

  /** The summary of the task's events, including uncommitted ones. */
  journalOf(slot: number): JournalSummary {
    return this.tailOf(slot).journal;
  }

  /** The largest ledger that the task may have, in bytes. */
  maxLedgerBytes(slot: number): number {
    return this.options.room.maxLedgerBytes(this.sizeOf(slot));
  }

  /** @throws HubError `exhausted` if the ledger can't grow by that much, with a retry delay until events are sealed. */
  checkLedgerRoom(slot: number, addedBytes: number): void {
    const size = this.sizeOf(slot);
    const grown = { ...size, ledgerBytes: size.ledgerBytes + addedBytes };
    this.options.room.checkFit(slot, grown, 'other', this.hasPending(slot));
  }

  /** The number of the holder's last write, or 0. */
  lastWrite(slot: number, holder: Holder): number {
    const { writer } = this.tailOf(slot);
    return writer && isWriter(writer, holder) ? writer.writes : 0;
  }

  /** Whether the next lease continues an attempt after an input or a wait, so that readers keep their output. */
  continuesAttempt(slot: number): boolean {
    const { lastKind, writer, journal } = this.tailOf(slot);
    const hasWaited = journal.header
      ? journal.keepsOutput === true
      : lastKind === EventKind.input || lastKind === EventKind.wait;
    return hasWaited && writer?.attempt === this.options.leaseTable.attempts(slot) + 1;
  }

  /** For the next delivery. A postponed or held task runs again and again, and usually emits the same each time. */
  earlierOutput(slot: number): EarlierOutput {
    const { leaseTable, outages } = this.options;
    const { writer, journal } = this.tailOf(slot);
    const continuesAttempt = this.continuesAttempt(slot);
    const repeatsRun =
      (journal.hold ?? outages.of(slot)) !== undefined && writer?.attempt === leaseTable.attempts(slot) + 1;
    const hasHeader = journal.header !== undefined;
    return { continuesAttempt, mayKeepOutput: repeatsRun && hasHeader && !continuesAttempt };
  }

  /**
   * Appends the entries, the chunks and the steps of the holder's next write, and saves its state. Returns the tries of
   * steps that have ended.
   *
   * @throws HubError `invalid`, or `exhausted` for a limit.
   */
  write(
    slot: number,
    holder: Holder,
    scan: WriteScan,
    bytes: Uint8Array,
    now: number,
  ): readonly Step[] | undefined {
    const { quota, leaseTable } = this.options;
    const { chunkBytes } = quota.limits;
    const { number, state, slot: change, hasContent } = scan;
    const entries = scan.entries.count > 0 ? checkedEntries(scan, bytes, chunkBytes) : undefined;
    const keepsOutput = entries?.some(({ entry }) => entry.case === 'keepOutput' && entry.value);
    const begun = this.beginAs(slot, holder, number, now, keepsOutput);
    const writer =
      change === SlotChange.UNSPECIFIED ? begun : { ...begun, isWaiting: change === SlotChange.RELEASE };
    if (entries) this.addEntries(slot, entries, now);
    this.batch.addChunks(scan, bytes, chunkBytes);
    this.batch.addSteps(scan, bytes, chunkBytes, leaseTable.attempts(slot), now);
    if (this.batch.journal.hold && this.batch.kinds.some((kind) => PROGRESS.has(kind))) this.batch.endHold();
    if (state) checkContent(state, 0, state.length, 'state', chunkBytes);
    // A full quota must not keep a handler that has no output from changing its slot.
    if (hasContent || this.batch.kinds.length > 0) this.checkSize(slot, state);
    if (hasContent || scan.entries.count > 0) quota.checkRoom(slot);
    const { tries } = this.batch;
    this.append(slot, writer, state);
    return tries;
  }

  /**
   * Appends the events that `add` puts into the batch for the holder's suspension, and saves this state. Throws like
   * {@link write}.
   */
  suspension<T>(
    slot: number,
    holder: Holder,
    saved: Uint8Array | undefined,
    now: number,
    add: (batch: EventBatch) => T,
  ): T {
    const { quota } = this.options;
    const writer = this.beginAs(slot, holder, this.lastWrite(slot, holder), now);
    const written = add(this.batch);
    this.batch.endHold();
    this.checkSize(slot, saved);
    // A task without events would add one more pending record.
    if (this.count(slot) === 0) quota.checkRoom(slot);
    else quota.checkNotFull(slot);
    this.append(slot, writer, saved);
    return written;
  }

  /** Appends what `add` puts into the batch, even in a full shard. @throws HubError `exhausted` if the task has no room. */
  appendChecked<T>(slot: number, add: (batch: EventBatch) => T): T {
    const written = add(this.begin(slot));
    this.checkSize(slot, undefined);
    this.append(slot);
    return written;
  }

  /** Appends what `add` puts into the batch. No limit refuses it. */
  appendAlways(slot: number, add: (batch: EventBatch) => void): void {
    add(this.begin(slot));
    if (this.batch.kinds.length > 0 || this.batch.journal !== this.journalOf(slot)) this.append(slot);
  }

  /** Marks the holder's task as held. No limit refuses that. Returns since when the task is held, in Unix milliseconds. */
  hold(slot: number, holder: Holder, reason: string, now: number): number {
    const { journal, writer } = this.tailOf(slot);
    const hold = holdOf(reason, journal.hold?.sinceMs ?? now);
    const isKnown = hold.reason === journal.hold?.reason;
    if (isKnown && isWriter(writer, holder)) return hold.sinceMs;
    const next = this.beginAs(slot, holder, this.lastWrite(slot, holder), now);
    if (!isKnown) this.batch.update({ hold });
    this.append(slot, next);
    return hold.sinceMs;
  }

  /** Whether output has followed the task's last attempt, question or wait. */
  endsWithOutput(slot: number): boolean {
    return this.tailOf(slot).lastKind === EventKind.output;
  }

  /** Ends the hold of a task, if it has one. */
  endHold(slot: number): void {
    this.appendAlways(slot, (batch) => batch.endHold());
  }

  /** Call when the task has used up its attempts. See `agenthub.v1.JournalSummary.was_interrupted`. */
  markLastAttempt(slot: number, isInterrupted: boolean): void {
    const { hasSteps, wasInterrupted = false } = this.journalOf(slot);
    if (hasSteps && isInterrupted !== wasInterrupted)
      this.appendAlways(slot, (batch) => batch.update({ wasInterrupted: isInterrupted || undefined }));
  }

  /** Call when a limit has refused a write permanently. The worker then stores no further outcome of the run. */
  markRefusal(slot: number): void {
    if (this.journalOf(slot).hasSteps) this.appendAlways(slot, (batch) => addWarning(batch, REFUSED));
  }

  /** Call when the holder has read the ends of waits up to this event. */
  markRead(slot: number, readNumber: number): void {
    const tail = this.tailOf(slot);
    this.tails.set(slot, { ...tail, readNumber: Math.min(readNumber, tail.count) });
  }

  /** Appends the question of a descendant. @throws HubError `exhausted`, with a retry delay only until events are sealed. */
  subtaskQuestion(slot: number, value: SubtaskQuestion): void {
    this.begin(slot).add({ case: 'subtaskQuestion', value });
    this.checkSize(slot, undefined);
    this.options.quota.checkNotFull(slot);
    this.append(slot);
  }

  /** Appends the end of the descendant's question that has this event number. No limit refuses it. */
  subtaskQuestionClosed(slot: number, number: number, now: number): void {
    this.begin(slot).add({ case: 'subtaskQuestionClosed', value: { number, atMs: milliseconds(now) } });
    this.append(slot);
  }

  /** Call when the holder ends its attempt. If the latest output is from another attempt, has readers discard it. */
  supersedeOutput(slot: number, holder: Holder, now: number): void {
    const { lastKind, writer, journal } = this.tailOf(slot);
    // The answer to a running handler may follow its output.
    const mayHideOutput =
      journal.header !== undefined && !journal.keepsOutput && lastKind === EventKind.input;
    if ((lastKind === EventKind.output || mayHideOutput) && !isWriter(writer, holder))
      this.append(slot, this.beginAs(slot, holder, 0, now));
  }

  /**
   * Call when a dead letter is replayed. An attempt event takes the number that its end had, so that a reader who
   * resumes after that number misses nothing.
   */
  restart(slot: number, now: number, discards?: readonly Discard[]): void {
    const { count, journal } = this.tailOf(slot);
    if (count === 0) return;
    this.begin(slot).add({ case: 'attempt', value: { attempt: 1, atMs: milliseconds(now) } });
    if (!journal.hasSteps) return this.append(slot);
    addReplay(this.batch, now, discards);
    // Readers have discarded output, so even a lease that follows the rest of a sleep must begin an attempt. A lease of a
    // former owner that never reached the log would continue its attempt, so this writer supersedes it.
    const { leaseTable } = this.options;
    const delivery = leaseTable.delivery(slot) + 1;
    this.append(slot, { session: '', delivery, epoch: leaseTable.epoch, attempt: 0, writes: 0 });
  }

  /** Call when the slot is about to be freed. */
  clear(slot: number): void {
    if (this.tails.size > 0) this.tails.delete(slot);
    this.options.earlyChecks.clear(slot);
  }

  /** Whether anything is left that {@link clear} removes. */
  has(slot: number): boolean {
    return this.tails.size > 0 && this.tails.has(slot);
  }

  private begin(slot: number): EventBatch {
    const tail = this.tailOf(slot);
    this.batch.begin(slot, tail.journal, tail);
    return this.batch;
  }

  /**
   * Begins the events of a holder. Its first ones start with an attempt event, unless it {@link continuesAttempt} or
   * keeps the output. The lease itself can't cause that event, because it reaches the log late or never.
   */
  private beginAs(
    slot: number,
    holder: Holder,
    writes: number,
    now: number,
    keepsOutput = false,
  ): StreamWriter {
    const { leaseTable } = this.options;
    const { writer } = this.tailOf(slot);
    const batch = this.begin(slot);
    if (writer && isWriter(writer, holder)) return { ...writer, writes };
    const attempt = leaseTable.attempts(slot) + 1;
    if (batch.journal.replayPlan && writes > 0) batch.update({ replayPlan: undefined });
    // Readers have nothing to discard then, and an event for each trial run would let a held task grow.
    const repeatsTrial =
      batch.journal.hold && batch.lastKind === EventKind.attempt && writer?.attempt === attempt;
    if (!keepsOutput && !repeatsTrial && !this.continuesAttempt(slot)) this.addAttempt(slot, now);
    const { session, lease } = holder;
    return { session, delivery: lease.delivery, epoch: lease.epoch, attempt, writes };
  }

  private addAttempt(slot: number, now: number): void {
    const { leaseTable } = this.options;
    const [attempt, executor] = [leaseTable.attempts(slot) + 1, bareName(leaseTable.executor(slot))];
    this.batch.add({ case: 'attempt', value: { attempt, executor, atMs: milliseconds(now) } });
  }

  private addEntries(slot: number, entries: readonly JournalEntry[], now: number): void {
    const { batch } = this;
    const { quota, leaseTable, state } = this.options;
    const { count, readNumber = 0 } = this.tailOf(slot);
    const context = { attempts: leaseTable.attempts(slot), readNumber, now };
    if (entries.some(({ entry }) => entry.case === 'keepOutput' && !entry.value)) this.addAttempt(slot, now);
    const before = batch.events.length;
    for (const entry of entries) addEntry(batch, entry, context);
    // Like steps, entries don't count as output.
    if (batch.events.length > before)
      batch.update({ stepBytes: batch.journal.stepBytes + batch.events.length - before });
    const opened = batch.waits.filter((wait) => wait.number > count && isOpen(wait));
    if (opened.length > 0) checkWaitBytes(batch.waits);
    if (opened.some(isQuestion)) checkInputCount(state.streams.get(slot), quota.limits);
  }

  /** Checks the size that the task has after the current batch, and with this saved state. */
  private checkSize(slot: number, state: Uint8Array | undefined): void {
    const { room } = this.options;
    const size = this.sizeOf(slot, this.batch, state);
    const { kinds } = this.batch;
    if (kinds.length === 1 && kinds[0] === EventKind.earlyInput) room.checkEarlyInput(size);
    room.checkLimits(size);
    room.checkFit(slot, size, this.growthOf(state), this.hasPending(slot));
  }

  private growthOf(state: Uint8Array | undefined): Growth {
    const { kinds } = this.batch;
    if (state || kinds[0] === EventKind.input) return 'continuation';
    const staysOpen =
      this.batch.waitNumber > 0 && !kinds.includes(EventKind.wait) && !kinds.includes(EventKind.waitEnded);
    return staysOpen && FROM_OUTSIDE.has(kinds[0]!) ? 'duringWait' : 'other';
  }

  private sizeOf(slot: number, added?: EventBatch, state?: Uint8Array): StreamSize {
    const { eventBytes, stateBytes, journal } = this.tailOf(slot);
    return {
      eventBytes: eventBytes + (added?.events.length ?? 0),
      stateBytes: state?.length ?? stateBytes,
      ledgerBytes: this.options.ledgerBytes(slot),
      journal: added?.journal ?? journal,
      sealed: this.options.state.streams.get(slot)?.sealedTotals ?? NO_TOTALS,
    };
  }

  private append(slot: number, writer?: StreamWriter, state?: Uint8Array): void {
    const { logWriter, metrics, room, ledgerBytes, state: shard } = this.options;
    const { kinds, count, lastKind, waitNumber } = this.batch;
    const tail = this.tailOf(slot);
    const events = this.batch.events.written();
    const journal = this.batch.journal === tail.journal ? undefined : this.batch.journal;
    logWriter.record.events(shard.tasks.order[slot]!, shard.tasks.tag[slot]!, slot, {
      events,
      writer,
      state,
      journal,
    });
    const next = {
      ...tail,
      count,
      lastKind,
      waitNumber,
      eventBytes: tail.eventBytes + events.length,
      stateBytes: state?.length ?? tail.stateBytes,
      writer: writer ?? tail.writer,
      journal: this.batch.journal,
    };
    this.tails.set(slot, next);
    room.sealAhead(slot, ledgerBytes(slot));
    metrics.streamBytes.add(events.length);
    for (const kind of kinds) metrics.streamEvents.of(KIND_NAMES[kind - 1]!).add();
    for (const warning of journal?.warnings ?? [])
      if (!tail.journal.warnings?.includes(warning)) metrics.replayWarnings.of(warning.kind).add();
    this.countSteps(slot);
    if (writer) this.options.earlyChecks.clear(slot);
    if (this.batch.notices ?? this.batch.ignoredKeyword) this.logNotices(slot);
  }

  /** A notice may quote an input, and a log can't be erased. */
  private logNotices(slot: number): void {
    const { logger, state } = this.options;
    const { notices, ignoredKeyword: keyword } = this.batch;
    const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
    if (notices)
      logger.warn(
        { mailbox },
        'an input has not passed the checks of its wait; see the warnings of its task',
      );
    if (keyword)
      logger.warn(
        { mailbox, keyword },
        "a keyword of an answer's schema has no effect; correct or remove it",
      );
  }

  /** Counts after the commit, because a worker repeats an uncommitted write at the next owner. */
  private countSteps(slot: number): void {
    const { runEvents, tries } = this.batch;
    if (!runEvents) return;
    const { logWriter, metrics, state } = this.options;
    logWriter.onCommit(stepCounter(metrics, state, slot, runEvents, tries));
  }

  private tailOf(slot: number): Tail {
    const written = this.tails.size > 0 ? this.tails.get(slot) : undefined;
    if (written) return written;
    const stream = this.options.state.streams.get(slot);
    if (!stream) return EMPTY;
    const { count, lastKind, waitNumber, writer, journal, contentBytes, stateBytes } = stream;
    return {
      count,
      lastKind,
      waitNumber,
      writer,
      journal,
      stateBytes,
      eventBytes: contentBytes - stateBytes,
    };
  }
}

/** The values of the label `kind`. */
const KIND_NAMES = Object.keys(EventKind).map((name) => name.replace(/[A-Z]/g, '_$&').toLowerCase());

function isWriter(writer: StreamWriter | undefined, { session, lease }: Holder): boolean {
  return writer?.session === session && writer.delivery === lease.delivery && writer.epoch === lease.epoch;
}
