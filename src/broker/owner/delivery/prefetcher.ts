import type { PackRange } from '../../../core/shard/packs.ts';
import { MIN_OFFLOAD_BYTES } from '../../../core/shard/packs.ts';
import type { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Done } from '../../../std/done.ts';
import { onValue } from '../../../std/done.ts';
import type { HubError } from '../../../std/errors.ts';
import type { Logger } from '../../../std/logger.ts';
import { NO_BYTES } from '../../../wire/native/frames/delivery.ts';
import { continuationOf, REDELIVERED, withContinuation } from '../../../wire/native/streams/continuation.ts';
import { asReplayed } from '../../../wire/native/tasks/replayed-task.ts';
import { entryBody } from '../../../wire/records/entry.ts';
import { decodeExtensions } from '../../../wire/records/task-snapshot.ts';
import { mayHaveChildren } from '../base/task-fields.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { Transitions } from '../tasks/transitions.ts';
import type { ContentCache } from '../offload/content-cache.ts';
import type { PackReader } from '../offload/pack-reader.ts';
import type { TaskContents } from '../offload/task-contents.ts';
import { damageMessage, streamOf } from '../offload/task-contents.ts';

/** The pause after a failed read, in milliseconds. */
const RETRY_MS = 250;

/** Options of {@link Prefetcher}. */
export interface PrefetcherOptions {
  readonly state: ShardState;
  readonly ready: ReadyQueues;
  readonly contents: TaskContents;
  readonly packReader: PackReader;
  readonly cache: ContentCache;
  readonly events: EventWriter;
  readonly transitions: Transitions;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Dispatches a mailbox. */
  readonly poll: (mailbox: number) => void;
}

interface Load {
  /** The serialized task or result as its receiver gets it, once it has been read. */
  body: Uint8Array | undefined;
  /** Whether the body was already there at the last {@link Prefetcher.housekeep}. */
  isStale: boolean;
}

/**
 * Reads offloaded tasks for the dispatcher. A mailbox waits for its first task, so that the order is kept. It reads ahead
 * about as much as it has delivered in the last second, so that slow mailboxes don't fill the cache.
 */
export class Prefetcher {
  private readonly options: PrefetcherOptions;
  /** By slot. */
  private readonly loads = new Map<number, Load>();
  /** By mailbox: the size of the read-ahead window, and the bytes that were delivered since it was last filled. */
  private readonly windows = new Map<number, { size: number; consumed: number }>();
  private isFailing = false;

  constructor(options: PrefetcherOptions) {
    this.options = options;
  }

  /** Whether a delivery of the task needs {@link load}. */
  isOffloaded(slot: number): boolean {
    const { packs, offloaded } = this.options.state;
    return (packs.bytes > 0 && offloaded.lengthOf(slot) > 0) || this.needsStream(slot);
  }

  /** Returns whether {@link bodyOf} has the task. If not, its mailbox is polled when the task is read or dead-lettered. */
  load(slot: number): boolean {
    const known = this.loads.get(slot);
    if (known) return known.body !== undefined;
    const { state, poll } = this.options;
    const mailbox = state.tasks.mailbox[slot]!;
    const load: Load = { body: undefined, isStale: false };
    let isWaiting = false;
    this.loads.set(slot, load);
    this.read(slot, (error, body) => {
      load.body = body;
      if (!error) this.isFailing = false;
      else if (this.loads.get(slot) === load) this.fail(slot, mailbox, error);
      if (isWaiting) poll(mailbox);
    });
    isWaiting = load.body === undefined;
    this.readAhead(mailbox, state.offloaded.lengthOf(slot));
    return !isWaiting;
  }

  /** The bytes to deliver, if the task was loaded. */
  bodyOf(slot: number): Uint8Array | undefined {
    return this.loads.size === 0 ? undefined : this.loads.get(slot)?.body;
  }

  /** Call when the task was delivered, has changed, or is removed. */
  clear(slot: number): void {
    if (this.loads.size > 0) this.loads.delete(slot);
  }

  /** Whether anything is left that {@link clear} removes. */
  has(slot: number): boolean {
    return this.loads.size > 0 && this.loads.has(slot);
  }

  /** Drops tasks that were loaded but not delivered, and shrinks the windows. Call about once a second. */
  housekeep(): void {
    for (const [slot, load] of this.loads) {
      if (load.isStale) this.loads.delete(slot);
      load.isStale = load.body !== undefined;
    }
    for (const [mailbox, window] of this.windows) {
      window.size /= 2;
      if (window.size >= MIN_OFFLOAD_BYTES) continue;
      this.windows.delete(mailbox);
      this.options.cache.prefetchingMailboxes--;
    }
  }

  /** Ignores the reads in flight. */
  close(): void {
    this.loads.clear();
    this.options.cache.prefetchingMailboxes -= this.windows.size;
    this.windows.clear();
  }

  /** Whether the continuation needs stored parts. The worker of a task with steps reads the inputs by itself. */
  private needsStream(slot: number): boolean {
    const stream = this.options.state.streams.get(slot);
    if (!stream) return false;
    const { offloaded, inputCount, inputs, journal } = stream;
    return offloaded?.state !== undefined || (inputCount > inputs.length && !journal.hasSteps);
  }

  private read(slot: number, done: Done<Uint8Array>): void {
    const { state, contents, events } = this.options;
    if (state.tasks.kind[slot] === Kind.result) return contents.loadResult(slot, done);
    const stream = state.streams.get(slot);
    const output = events.earlierOutput(slot);
    const isRedelivered = mayHaveChildren(state, slot);
    if (!this.needsStream(slot)) {
      const plain = isRedelivered ? REDELIVERED : NO_BYTES;
      const continuation = stream ? continuationOf(stream, output, isRedelivered) : plain;
      return contents.loadBody(
        slot,
        onValue(done, (body) => done(undefined, withContinuation(body, continuation))),
      );
    }
    contents.load(slot, (error, task) => {
      if (error) return done(error, undefined);
      const whole = streamOf(decodeExtensions(task.extensions ?? NO_BYTES));
      const body = asReplayed(entryBody(task.entry, 0), whole.ledger);
      contents.loadSealedInputs(
        whole,
        onValue(done, (inputs) =>
          done(undefined, withContinuation(body, continuationOf(whole, output, isRedelivered, inputs))),
        ),
      );
    });
  }

  private fail(slot: number, mailbox: number, error: HubError): void {
    const { ready, transitions, clock, logger, poll } = this.options;
    if (error.code === 'corrupt') {
      this.clear(slot);
      if (ready.has(slot))
        transitions.deadLetter(slot, 'unreadable', damageMessage('task', error), clock.now());
      return;
    }
    if (!this.isFailing)
      logger.warn({ error: error.message }, "offloaded tasks can't be read; their mailboxes wait");
    this.isFailing = true;
    clock.after(RETRY_MS, () => {
      this.clear(slot);
      poll(mailbox);
    });
  }

  private readAhead(mailbox: number, bytes: number): void {
    const { state, ready, cache, packReader } = this.options;
    let window = this.windows.get(mailbox);
    if (!window) {
      this.windows.set(mailbox, (window = { size: 0, consumed: 0 }));
      cache.prefetchingMailboxes++;
    }
    window.size = Math.min(window.size + 2 * bytes, cache.readAheadBytes);
    window.consumed += bytes;
    // Filling a quarter of the window at a time lets adjacent tasks share a read.
    if (window.consumed < window.size / 4 || this.isFailing) return;
    window.consumed = 0;
    const ranges: PackRange[] = [];
    let left = window.size;
    for (const slot of ready.upcoming(mailbox)) {
      if (left <= 0) break;
      const range = state.offloaded.get(slot);
      if (range) ranges.push(range);
      left -= state.entryBytes(slot);
    }
    packReader.prefetch(ranges);
  }
}
