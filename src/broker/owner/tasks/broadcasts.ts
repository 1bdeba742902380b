import { namespaceOf } from '../../../core/namespace.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, Kind, State } from '../../../core/shard/task-table.ts';
import type { Clock } from '../../../std/clock.ts';
import { entryHash } from '../../../wire/records/entry.ts';
import type { Audience, Recipient } from '../queues/audience.ts';
import { mailboxesFor } from '../queues/audience.ts';
import type { FanOutPacer } from './fan-out-pacer.ts';
import type { TaskTimers } from '../queues/task-timers.ts';
import { PendingTransition, type Uncommitted } from '../log/uncommitted.ts';
import type { Transitions } from './transitions.ts';
import type { LogWriter } from '../log/log-writer.ts';
import { entryOf } from '../base/task-fields.ts';

/** Maximum number of copies in one operation. */
const MAX_FANOUT = 4000;
/** Each slice repeats the broadcast in the log, so a large broadcast has one copy per this many bytes in a slice. */
const BYTES_PER_COPY = 256;
/** How many slices of a namespace may wait for the log. A slow log may deliver all of them in one tick. */
const MAX_UNCOMMITTED_SLICES = 2;
/**
 * Copies of a namespace that may wait behind the broadcast in progress. Beyond that, the oldest broadcasts are written
 * without pauses, which bounds the memory, the delay of a copy and the work of a handover.
 */
const MAX_BACKLOG_COPIES = 100_000;

/** Options of {@link Broadcasts}. */
export interface BroadcastsOptions {
  readonly state: ShardState;
  readonly clock: Clock;
  readonly audience: Audience;
  readonly pacer: FanOutPacer;
  readonly logWriter: LogWriter;
  readonly transitions: Transitions;
  readonly uncommitted: Uncommitted;
  readonly timers: TaskTimers;
  /** See `OwnerOptions.graceMs`. */
  readonly graceMs: number;
  /** See `OwnerOptions.recoveryGraceUntil`. */
  readonly recoveryGraceUntil: () => number;
}

/** A broadcast whose recipients are chosen. */
interface FanOut {
  readonly slot: number;
  readonly recipients: readonly Recipient[];
  /** The mailboxes that got their copies from former owners. */
  readonly reached: ReadonlySet<string>;
  /** The index of the first recipient of the next slice. */
  next: number;
}

/** The unfinished broadcasts of a namespace, oldest first. Namespaces take turns. */
interface Queue {
  readonly namespace: string;
  readonly fanOuts: FanOut[];
  /** The number of recipients of all broadcasts but the first. */
  backlog: number;
  uncommittedSlices: number;
  isRequested: boolean;
}

/**
 * Fans out broadcasts in slices, once their recipients have had time to attach, which takes a grace period after a
 * restart. A broadcast stays in the log until its last slice is written, so the next owner continues it after a crash.
 */
export class Broadcasts {
  private readonly options: BroadcastsOptions;
  private readonly queues = new Map<string, Queue>();
  private isOpen = false;
  private isPaced = true;
  /** The slots of broadcasts that arrived before {@link open}. */
  private early: number[] = [];

  constructor(options: BroadcastsOptions) {
    this.options = options;
  }

  /** Call when sessions have reported their attachments. */
  open(): void {
    this.isOpen = true;
    for (const slot of this.early.splice(0)) if (this.isPending(slot)) this.begin(slot);
  }

  /** Writes the remaining copies, and stops pacing later broadcasts. The next owner would not know their recipients. */
  flush(): void {
    this.isPaced = false;
    for (const queue of this.queues.values()) this.writeExcess(queue);
  }

  /** Stops writing for good. */
  close(): void {
    for (const { fanOuts } of this.queues.values()) fanOuts.length = 0;
  }

  arrived(slot: number): void {
    if (this.isOpen) this.begin(slot);
    else this.early.push(slot);
  }

  /** Call when a replayed broadcast has waited `graceMs` for its recipients to reconnect. */
  graceElapsed(slot: number, now: number): void {
    const { timers, graceMs, recoveryGraceUntil } = this.options;
    if (!this.isPending(slot)) return;
    const until = recoveryGraceUntil();
    if (until <= now) this.begin(slot);
    else timers.after(slot, Math.min(until - now, graceMs));
  }

  /** Whether the slot still holds a broadcast that has not been fanned out. */
  private isPending(slot: number): boolean {
    const { state, kind } = this.options.state.tasks;
    const isDecided = this.options.uncommitted.transition[slot] !== PendingTransition.none;
    return state[slot] === State.queued && kind[slot] === Kind.broadcast && !isDecided;
  }

  private begin(slot: number): void {
    const { state, audience, uncommitted } = this.options;
    const namespace = namespaceOf(state.mailboxes.name(state.tasks.mailbox[slot]!));
    const recipients = audience.snapshot(namespace);
    const reached = state.partialBroadcasts.reached(entryHash(entryOf(state, slot), 0));
    // A cancellation, a purge or an expiry must not end the broadcast between two slices.
    uncommitted.begin(slot, PendingTransition.ending);
    let queue = this.queues.get(namespace);
    if (queue) queue.backlog += recipients.length;
    else {
      queue = { namespace, fanOuts: [], backlog: 0, uncommittedSlices: 0, isRequested: false };
      this.queues.set(namespace, queue);
    }
    queue.fanOuts.push({ slot, recipients, reached, next: 0 });
    this.writeExcess(queue);
    this.requestSlice(queue);
  }

  private writeExcess(queue: Queue): void {
    while (queue.fanOuts.length > 0 && (!this.isPaced || queue.backlog > MAX_BACKLOG_COPIES))
      this.writeCopies(queue, MAX_FANOUT);
  }

  private requestSlice(queue: Queue): void {
    const { pacer, logWriter } = this.options;
    if (queue.isRequested || queue.fanOuts.length === 0) return;
    if (queue.uncommittedSlices === MAX_UNCOMMITTED_SLICES) return;
    queue.isRequested = true;
    pacer.request({ logWriter, write: () => this.writeSlice(queue) });
  }

  /** Writes a slice, which may span several small broadcasts, and requests the next one. Returns its size. */
  private writeSlice(queue: Queue): number {
    const { pacer, logWriter } = this.options;
    queue.isRequested = false;
    let copies = 0;
    while (copies < pacer.sliceCopies && queue.fanOuts.length > 0)
      copies += this.writeCopies(queue, pacer.sliceCopies - copies);
    if (queue.fanOuts.length === 0) return copies;
    queue.uncommittedSlices++;
    logWriter.after(() => {
      queue.uncommittedSlices--;
      this.requestSlice(queue);
    });
    this.requestSlice(queue);
    return copies;
  }

  /** Writes the next copies of the oldest broadcast, and ends it after the last. Returns its cost, in copies. */
  private writeCopies(queue: Queue, copies: number): number {
    const { state, logWriter } = this.options;
    const fanOut = queue.fanOuts[0]!;
    const { slot, recipients, reached, next } = fanOut;
    const size = Math.min(
      Math.max(copies, Math.floor(state.tasks.length[slot]! / BYTES_PER_COPY)),
      MAX_FANOUT,
    );
    fanOut.next = Math.min(next + size, recipients.length);
    const type = state.types.text(state.tasks.type[slot]!);
    const names = mailboxesFor(recipients.slice(next, fanOut.next), type).filter(
      (name) => !reached.has(name),
    );
    if (names.length > 0) {
      // `slice` on a Buffer would not copy, and the record must not be modified.
      const entry = new Uint8Array(entryOf(state, slot));
      entry[10] = entry[10]! | Flag.once;
      logWriter.reserve(names.length);
      logWriter.record.fanout(names, type, entry);
    }
    if (fanOut.next === recipients.length) this.finish(queue);
    return Math.max(1, fanOut.next - next);
  }

  private finish(queue: Queue): void {
    const { transitions, clock } = this.options;
    const { fanOuts } = queue;
    transitions.finishSilently(fanOuts.shift()!.slot, Outcome.delivered, clock.now());
    if (fanOuts[0]) queue.backlog -= fanOuts[0].recipients.length;
    else this.queues.delete(queue.namespace);
  }
}
