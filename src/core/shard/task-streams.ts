import { grown } from '../../std/collections/typed-array.ts';
import { cleanupBytes, NO_CLEANUPS } from './cleanups.ts';
import type { StreamPosition } from './event-kinds.ts';
import { advance, EventKind } from './event-kinds.ts';
import type { JournalSummary } from './journal-summary.ts';
import { NO_JOURNAL } from './journal-summary.ts';
import type { Offloaded, PackUsage } from './packs.ts';
import { lengthOf, MIN_OFFLOAD_BYTES, rangesOf } from './packs.ts';
import type { SealedPart } from './sealed-parts.ts';
import { NO_TOTALS, NOT_SEALED, withPart } from './sealed-parts.ts';
import type { TreeLedger } from './tree-ledger.ts';
import type { StreamActivity } from './stream-activity.ts';

/** The lease that wrote the latest events of a task. */
export interface StreamWriter {
  readonly session: string;
  readonly delivery: number;
  /** Distinguishes two deliveries with the same number, of which a crash kept the first out of the log. */
  readonly epoch: number;
  readonly attempt: number;
  /** The number of the lease's last write. */
  readonly writes: number;
  /** Whether the lease's handler waits for sub-tasks. */
  readonly isWaiting?: boolean;
}

/** The streams of a shard's tasks, by slot. Most tasks have none. */
export class TaskStreams {
  /** The size of all events, saved states and ledgers in memory, in bytes. */
  bytes = 0;
  /** The part of {@link bytes} that is worth offloading, and the slots that have some of it, oldest first. */
  offloadableBytes = 0;
  readonly offloadable = new Set<number>();
  private readonly packs: PackUsage;
  private readonly activity: StreamActivity | undefined;
  private readonly bySlot = new Map<number, TaskStream>();
  private readonly byNamespace = new Map<string, number>();
  private readonly namespaceOf: (slot: number) => string;

  /** @param namespaceOf returns the namespace of the task in a slot */
  constructor(namespaceOf: (slot: number) => string, packs: PackUsage, activity?: StreamActivity) {
    this.activity = activity;
    this.packs = packs;
    this.namespaceOf = namespaceOf;
  }

  get(slot: number): TaskStream | undefined {
    return this.bySlot.size === 0 ? undefined : this.bySlot.get(slot);
  }

  /** The streams of the tasks in these slots. */
  *of(slots: ReadonlyMap<number, unknown>): Generator<readonly [slot: number, stream: TaskStream]> {
    const { bySlot } = this;
    for (const slot of (slots.size < bySlot.size ? slots : bySlot).keys())
      if (slots.has(slot) && bySlot.has(slot)) yield [slot, bySlot.get(slot)!];
  }

  /** The part of {@link bytes} that belongs to the namespace of the task in this slot. */
  namespaceBytes(slot: number): number {
    return this.byNamespace.get(this.namespaceOf(slot)) ?? 0;
  }

  /** Changes the stream of a task, which is created if necessary. */
  update(slot: number, change: (stream: TaskStream) => void): void {
    let stream = this.bySlot.get(slot);
    if (!stream) this.bySlot.set(slot, (stream = new TaskStream()));
    const { bytes, offloadableBytes, offloaded } = stream;
    change(stream);
    this.count(slot, stream.bytes - bytes);
    this.activity?.written(slot, Math.max(0, stream.bytes - bytes));
    const offloadable = stream.offloadableBytes;
    this.offloadableBytes += offloadable - offloadableBytes;
    if (offloadable > 0) this.offloadable.add(slot);
    else if (offloadableBytes > 0) this.offloadable.delete(slot);
    if (stream.offloaded === offloaded) return;
    this.packs.retain(rangesOf(stream.offloaded));
    this.packs.release(rangesOf(offloaded));
  }

  delete(slot: number): void {
    const stream = this.get(slot);
    if (!stream) return;
    this.count(slot, -stream.bytes);
    this.offloadableBytes -= stream.offloadableBytes;
    this.offloadable.delete(slot);
    this.packs.release(rangesOf(stream.offloaded));
    this.bySlot.delete(slot);
  }

  private count(slot: number, added: number): void {
    const namespace = this.namespaceOf(slot);
    const bytes = (this.byNamespace.get(namespace) ?? 0) + added;
    if (bytes > 0) this.byNamespace.set(namespace, bytes);
    else this.byNamespace.delete(namespace);
    this.bytes += added;
  }
}

/**
 * The events, the saved state and the ledger of one task. The events are copied into one buffer, so that they keep no log record in
 * memory. They are numbered from 1. The first events may be sealed. The next ones and the saved state may be offloaded.
 */
export class TaskStream implements StreamPosition {
  count: number;
  lastKind = 0;
  waitNumber = 0;
  journal: JournalSummary = NO_JOURNAL;
  /** Whether events in memory may have the results of steps. */
  hasResults = false;
  /** The numbers of the inputs in memory, including early ones. */
  inputs: number[] = [];
  /** A serialized `agenthub.v1.Content`, unless it is offloaded. */
  state: Uint8Array | undefined;
  offloaded: Omit<Offloaded, 'entry'> | undefined;
  sealed = NOT_SEALED;
  sealedTotals = NO_TOTALS;
  writer: StreamWriter | undefined;
  ledger: TreeLedger | undefined;
  cleanups = NO_CLEANUPS;
  /** The number of the events that are not in memory. */
  private base: number;
  /** The size of the offloaded events. */
  private offloadedBytes = 0;
  private buffer = new Uint8Array(0);
  /** The position in the buffer at which each event after {@link base} ends, after a leading 0. */
  private ends = new Uint32Array(1);

  /** @param base how many events precede those of this stream */
  constructor(base = 0) {
    this.count = this.base = base;
  }

  /** The size of all events and the saved state, in bytes. */
  get contentBytes(): number {
    return this.sealedTotals.bytes + this.offloadedBytes + this.endOf(this.count) + this.stateBytes;
  }

  get stateBytes(): number {
    return (this.state ?? this.offloaded?.state)?.length ?? 0;
  }

  get inputCount(): number {
    return this.sealedTotals.inputCount + (this.offloaded?.events?.inputCount ?? 0) + this.inputs.length;
  }

  /** The size of the content in memory, the ledger and the cleanups, in bytes. */
  get bytes(): number {
    return (
      this.endOf(this.count) +
      (this.state?.length ?? 0) +
      (this.ledger ? this.ledger.bytes + this.ledger.keyBytes : 0) +
      cleanupBytes(this.cleanups)
    );
  }

  /** Whether the first event is in memory. */
  get hasAllEvents(): boolean {
    return this.base === 0;
  }

  /** Whether the event with this number is in memory. */
  hasEvent(number: number): boolean {
    return number > this.base && number <= this.count;
  }

  /** The last event that may be offloaded or sealed. An open question or a sleep stays, because task lists show it. */
  get offloadableCount(): number {
    return this.waitNumber > 0 ? this.waitNumber - 1 : this.count;
  }

  /** The size of the unsealed events up to {@link offloadableCount}. */
  get sealableBytes(): number {
    return this.offloadedBytes + this.endOf(this.offloadableCount);
  }

  /**
   * The size of the events that are worth offloading. The threshold grows, so that a stream has few ranges, except while
   * a task with steps waits: there may be millions of those.
   */
  get offloadableEventBytes(): number {
    const bytes = this.endOf(this.offloadableCount);
    const isResting = this.waitNumber > 0 && this.journal.hasSteps;
    return bytes >= Math.max(MIN_OFFLOAD_BYTES, isResting ? 0 : this.offloadedBytes / 16) ? bytes : 0;
  }

  /** Like {@link offloadableEventBytes}, with the saved state. */
  get offloadableBytes(): number {
    const stateBytes = this.state?.length ?? 0;
    return this.offloadableEventBytes + (stateBytes >= MIN_OFFLOAD_BYTES ? stateBytes : 0);
  }

  /** Replaces all unsealed events and the saved state with offloaded ones. */
  reset({ events, state }: Offloaded): void {
    this.offloaded = (events ?? state) && { events, state };
    this.count = this.base = events?.count ?? this.sealedTotals.count;
    this.offloadedBytes = lengthOf(events?.ranges ?? []);
    this.lastKind = (events ?? this.sealed.at(-1))?.lastKind ?? 0;
    this.waitNumber = 0;
    this.inputs = [];
    this.state = undefined;
    this.buffer = new Uint8Array(0);
    this.ends = new Uint32Array(1);
  }

  /**
   * Replaces the first unsealed events with parts. The stream need not have these events. Changes nothing if the parts
   * overlap the sealed events, or end among the offloaded ones.
   */
  seal(parts: readonly SealedPart[]): void {
    const { lastNumber, lastKind } = parts.at(-1)!;
    if (parts[0]!.firstNumber <= this.sealedTotals.count || lastNumber < this.base) return;
    const last = Math.min(lastNumber, this.count);
    const droppedBytes = this.endOf(last);
    const state = this.offloaded?.state;
    this.buffer = this.buffer.slice(droppedBytes, this.endOf(this.count));
    this.ends = this.ends
      .subarray(last - this.base, this.count - this.base + 1)
      .map((end) => end - droppedBytes);
    this.inputs = this.inputs.filter((number) => number > lastNumber);
    this.offloaded = state && { events: undefined, state };
    this.offloadedBytes = 0;
    this.sealed = this.sealed.concat(parts);
    this.sealedTotals = parts.reduce(withPart, this.sealedTotals);
    this.base = lastNumber;
    if (this.waitNumber <= lastNumber) this.waitNumber = 0;
    if (this.count >= lastNumber) return;
    this.count = lastNumber;
    this.lastKind = lastKind;
  }

  /** Replaces the saved state. */
  save(state: Uint8Array): void {
    const events = this.offloaded?.events;
    this.state = state;
    if (this.offloaded?.state) this.offloaded = events && { events, state: undefined };
  }

  /** Appends serialized events with one copy. `scan` must report the kind of each event, and where it ends in `events`. */
  append(events: Uint8Array, scan: (onEvent: (kind: number, end: number) => void) => void): void {
    const at = this.endOf(this.count);
    if (at + events.length > this.buffer.length)
      this.buffer = grown(this.buffer, at + Math.max(at, events.length));
    this.buffer.set(events, at);
    scan((kind, end) => {
      advance(this, kind);
      const index = this.count - this.base;
      if (index === this.ends.length) this.ends = grown(this.ends, 4 * index);
      this.ends[index] = at + end;
      if (kind === EventKind.input || kind === EventKind.earlyInput) this.inputs.push(this.count);
      else if (kind === EventKind.step || kind === EventKind.stepPart) this.hasResults = true;
    });
  }

  /** A view of the events after the number `after`, up to and including `last`. Default: all that are in memory. */
  slice(after = this.base, last = this.count): Uint8Array {
    if (after < this.base) throw new RangeError(`event ${after + 1} is not in memory`);
    return this.buffer.subarray(this.endOf(after), this.endOf(last));
  }

  /** The number of the last event in a page that begins after `after`: at most `maxBytes`, but at least one event. */
  pageEnd(after: number, maxBytes: number): number {
    const limit = this.endOf(after) + maxBytes;
    if (this.endOf(this.count) <= limit) return this.count;
    let last = after + 1;
    while (last < this.count && this.endOf(last + 1) <= limit) last++;
    return last;
  }

  private endOf(number: number): number {
    return this.ends[number - this.base]!;
  }
}
