import { grown } from '../../std/collections/typed-array.ts';
import type { TreeLedger } from './tree-ledger.ts';

/** The kinds of events, with the field numbers of `agenthub.v1.StreamEvent`. */
export const EventKind = { output: 1, attempt: 2, question: 3, input: 4, end: 5 } as const;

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
  /** The size of all events, saved states and ledgers, in bytes. */
  bytes = 0;
  private readonly bySlot = new Map<number, TaskStream>();
  private readonly byNamespace = new Map<string, number>();
  private readonly namespaceOf: (slot: number) => string;

  /** @param namespaceOf returns the namespace of the task in a slot */
  constructor(namespaceOf: (slot: number) => string) {
    this.namespaceOf = namespaceOf;
  }

  get(slot: number): TaskStream | undefined {
    return this.bySlot.size === 0 ? undefined : this.bySlot.get(slot);
  }

  /** The part of {@link bytes} that belongs to the namespace of the task in this slot. */
  namespaceBytes(slot: number): number {
    return this.byNamespace.get(this.namespaceOf(slot)) ?? 0;
  }

  /** Changes the stream of a task, which is created if necessary. */
  update(slot: number, change: (stream: TaskStream) => void): void {
    let stream = this.bySlot.get(slot);
    if (!stream) this.bySlot.set(slot, (stream = new TaskStream()));
    const before = stream.bytes;
    change(stream);
    this.count(slot, stream.bytes - before);
  }

  delete(slot: number): void {
    const stream = this.get(slot);
    if (!stream) return;
    this.count(slot, -stream.bytes);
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
 * memory. They are numbered from 1.
 */
export class TaskStream {
  count = 0;
  /** The kind of the last event. */
  lastKind = 0;
  /** The numbers of the input events. */
  readonly inputs: number[] = [];
  /** A serialized `agenthub.v1.Content`. */
  state: Uint8Array | undefined;
  writer: StreamWriter | undefined;
  ledger: TreeLedger | undefined;
  private buffer = new Uint8Array(0);
  /** The position in the buffer at which the event with that number ends. */
  private ends = new Uint32Array(1);

  /** The size of the events and the saved state, in bytes. */
  get contentBytes(): number {
    return this.ends[this.count]! + (this.state?.length ?? 0);
  }

  /** The size of the content and the ledger, in bytes. */
  get bytes(): number {
    return this.contentBytes + (this.ledger?.bytes ?? 0);
  }

  /** Appends the event in `source[start, end)`. */
  append(kind: number, source: Uint8Array, start: number, end: number): void {
    const at = this.ends[this.count]!;
    const length = at + end - start;
    if (length > this.buffer.length) this.buffer = grown(this.buffer, 2 * length);
    if (++this.count === this.ends.length) this.ends = grown(this.ends, 4 * this.count);
    this.buffer.set(source.subarray(start, end), at);
    this.ends[this.count] = length;
    this.lastKind = kind;
    if (kind === EventKind.input) this.inputs.push(this.count);
  }

  /** A view of the events after the number `after`, up to and including `last`. */
  slice(after = 0, last = this.count): Uint8Array {
    return this.buffer.subarray(this.ends[after], this.ends[last]);
  }

  /** The number of the last event in a page that begins after `after`: at most `maxBytes`, but at least one event. */
  pageEnd(after: number, maxBytes: number): number {
    const limit = this.ends[after]! + maxBytes;
    if (this.ends[this.count]! <= limit) return this.count;
    let last = after + 1;
    while (last < this.count && this.ends[last + 1]! <= limit) last++;
    return last;
  }
}
