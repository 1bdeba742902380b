import { SlotChange } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Chunk, ContentValue, Write } from '../../wire/native/frames/client-batch.ts';
import { contentSize } from '../../wire/native/frames/client-batch.ts';
import type { Delivery } from '../connection/delivery.ts';

/** Bytes of unacknowledged output per task above which `emit` waits. */
const MAX_UNACKNOWLEDGED_BYTES = 64 * 1024;
/** Output of this size is sent at once, so that pacing does not limit the throughput of a task. */
const MAX_PACED_BYTES = 8 * 1024;
/** The most bytes that a key and a length add to a chunk in a write. */
const FIELD_BYTES = 4;
const RESOLVED = Promise.resolve();

/** An encoded `agenthub.v1.Content` and its size in bytes. */
export interface SizedContent {
  readonly content: ContentValue;
  readonly bytes: number;
}

/** A write and the size of its contents in bytes. */
export type SizedWrite = Write & { readonly bytes: number };

/** The end of a step: the serialized `agenthub.v1.StepPart`s of its result, and its `agenthub.v1.Step`. */
export interface StepRecord {
  readonly parts: readonly Uint8Array[];
  readonly step: Uint8Array;
}

/** A chunk, a state, a part, a step, an entry or a change of the slot. `content` is a state if `saved` is set. */
interface Item {
  readonly content?: Chunk;
  readonly part?: Uint8Array;
  readonly step?: Uint8Array;
  readonly entry?: Uint8Array;
  readonly slot?: SlotChange;
  readonly bytes: number;
  readonly saved?: PromiseWithResolvers<void>;
}

/** Where a writer waits until its next write is sent. */
export interface WriteQueue {
  /** Sends the write in this tick. */
  enqueue(writer: LeaseWriter): void;
  /** Holds the write for a short time, so that it shares a frame with the chunks of other tasks. */
  hold(writer: LeaseWriter): void;
  /** If the write is held, sends it in this tick. */
  release(writer: LeaseWriter): void;
}

/**
 * The output, steps, saved states and slot changes of one lease, until the broker has acknowledged them. One write is in
 * flight at a time; whatever is added meanwhile forms the next write. A write is held if it only continues the output.
 *
 * Handlers need not await the promises of this class, so their rejections never count as unhandled.
 */
export class LeaseWriter {
  readonly delivery: Delivery;
  /** Called when writing stops, before the pending calls reject. */
  onStop: ((why: Error) => void) | undefined;
  private readonly queue: WriteQueue;
  /** Unacknowledged items, oldest first. The first `inFlight` of them form the current write. */
  private items: Item[] = [];
  private inFlight = 0;
  private bytes = 0;
  /** How many of the items after the current write must not be held. */
  private urgentItems = 0;
  private endsWithChunk = false;
  private number = 1;
  /** The cost that the current write carries. */
  private cost: number | undefined;
  private estimatedCost: number | undefined;
  private capacity: PromiseWithResolvers<void> | undefined;
  private idle: PromiseWithResolvers<void> | undefined;
  /** Rejected with the reason why writing has stopped. */
  private stopped: Promise<void> | undefined;

  constructor(delivery: Delivery, queue: WriteQueue) {
    this.delivery = delivery;
    this.queue = queue;
  }

  /** Whether writing has stopped, so that some output may be missing. */
  get hasStopped(): boolean {
    return this.stopped !== undefined;
  }

  /** Adds a chunk. Resolves when there is room for more. */
  emit(chunk: SizedContent): Promise<void> {
    if (this.stopped !== undefined) return this.stopped;
    this.add(chunk);
    return this.bytes <= MAX_UNACKNOWLEDGED_BYTES ? RESOLVED : (this.capacity ??= ignorable()).promise;
  }

  /** Like {@link emit}, for a chunk that names its step. */
  emitInStep(chunk: Chunk): Promise<void> {
    return this.emit({ content: chunk, bytes: contentSize(chunk) });
  }

  /** Adds the end of a step. Resolves when the step and all earlier chunks are durable. */
  record({ parts, step }: StepRecord): Promise<void> {
    if (this.stopped !== undefined) return this.stopped;
    for (const part of parts) this.add({ part, bytes: part.length });
    return this.store({ step, bytes: step.length });
  }

  /** Adds a serialized `agenthub.v1.JournalEntry`. Resolves when the entry is durable. */
  addEntry(entry: Uint8Array): Promise<void> {
    return this.store({ entry, bytes: entry.length });
  }

  /** Adds a state. Resolves when the state and all earlier chunks are durable. */
  save(state: SizedContent): Promise<void> {
    return this.store(state);
  }

  /** Gives up or takes the lease's slot. Resolves when the broker has stored this change, or a later one instead. */
  changeSlot(slot: SlotChange): Promise<void> {
    return this.store({ slot, bytes: 0 });
  }

  /**
   * Turns each unacknowledged ACQUIRE into a RELEASE, which a full throttle does not refuse. The write can't be dropped,
   * because output may share it or follow it. The broker may store either version.
   */
  withdrawAcquire(): void {
    this.items = this.items.map((item) =>
      item.slot === SlotChange.ACQUIRE ? { ...item, slot: SlotChange.RELEASE } : item,
    );
  }

  /** Resolves when everything is acknowledged. Rejects if writing has stopped. */
  whenAcknowledged(): Promise<void> {
    this.hurry();
    return this.stopped ?? (this.items.length === 0 ? RESOLVED : (this.idle ??= ignorable()).promise);
  }

  /** Drops what is unacknowledged, and rejects all pending and future calls. */
  stop(why: Error): void {
    if (this.stopped !== undefined) return;
    const stopped = ignorable();
    this.stopped = stopped.promise;
    this.onStop?.(why);
    for (const waiting of [stopped, this.capacity, this.idle]) waiting?.reject(why);
    for (const { saved } of this.items) saved?.reject(why);
    this.items = [];
  }

  /**
   * The write to send. Its content stays the same until it is {@link acknowledged}. It has at most `maxBytes` unless its
   * first item is larger.
   *
   * @param takeCost returns the cost that a new write carries
   */
  currentWrite(maxBytes: number, takeCost: (delivery: Delivery) => number | undefined): SizedWrite {
    if (this.inFlight === 0) {
      this.inFlight = this.countWithin(maxBytes);
      this.urgentItems = Math.max(0, this.urgentItems - this.inFlight);
      this.cost = takeCost(this.delivery);
      this.estimatedCost = this.cost === undefined ? undefined : this.delivery.estimatedCost;
    }
    const chunks: Chunk[] = [];
    let parts: Uint8Array[] | undefined;
    let steps: Uint8Array[] | undefined;
    let entries: Uint8Array[] | undefined;
    let state: ContentValue | undefined;
    let slot: SlotChange | undefined;
    let bytes = 0;
    for (let index = 0; index < this.inFlight; index++) {
      const item = this.items[index]!;
      if (item.part !== undefined) (parts ??= []).push(item.part);
      else if (item.step !== undefined) (steps ??= []).push(item.step);
      else if (item.entry !== undefined) (entries ??= []).push(item.entry);
      else if (item.content === undefined) slot = item.slot;
      else if (item.saved === undefined) chunks.push(item.content);
      else state = item.content;
      bytes += item.bytes + FIELD_BYTES;
    }
    const { number, cost, estimatedCost } = this;
    return { number, chunks, state, slot, parts, steps, entries, cost, estimatedCost, bytes };
  }

  /** Called when the broker has stored the current write. */
  acknowledged(): void {
    if (this.stopped !== undefined) return;
    for (const { bytes, saved } of this.items.splice(0, this.inFlight)) {
      this.bytes -= bytes + FIELD_BYTES;
      saved?.resolve();
    }
    this.inFlight = 0;
    this.number++;
    if (this.bytes <= MAX_UNACKNOWLEDGED_BYTES) {
      this.capacity?.resolve();
      this.capacity = undefined;
    }
    if (this.items.length > 0) return this.schedule();
    this.idle?.resolve();
    this.idle = undefined;
  }

  private store(item: Item): Promise<void> {
    if (this.stopped !== undefined) return this.stopped;
    const saved = ignorable();
    this.add({ ...item, saved });
    return saved.promise;
  }

  private add(item: Item): void {
    this.bytes += item.bytes + FIELD_BYTES;
    const isChunk = item.content !== undefined && item.saved === undefined;
    const count = this.items.push(item);
    if (!isChunk || !this.endsWithChunk || this.bytes >= MAX_PACED_BYTES) this.hurry();
    this.endsWithChunk = isChunk;
    if (count === 1) this.schedule();
  }

  /** Sends all items so far as soon as possible. */
  private hurry(): void {
    this.urgentItems = this.items.length - this.inFlight;
    this.queue.release(this);
  }

  private schedule(): void {
    if (this.urgentItems > 0) this.queue.enqueue(this);
    else this.queue.hold(this);
  }

  private countWithin(maxBytes: number): number {
    let count = 0;
    let bytes = 0;
    for (const item of this.items) {
      bytes += item.bytes + FIELD_BYTES;
      if (count > 0 && bytes > maxBytes) break;
      count++;
    }
    return count;
  }
}

/** A promise whose rejection does not count as unhandled. */
function ignorable(): PromiseWithResolvers<void> {
  const resolvers = Promise.withResolvers<void>();
  resolvers.promise.catch(() => {});
  return resolvers;
}
