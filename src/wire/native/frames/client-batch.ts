// Imported because the global `Buffer` is a getter, which is called at each use.
import { Buffer } from 'node:buffer';
import { ByteWriter } from '../../codec/bytes.ts';
import type { PayloadRef } from '../../gen/agenthub/v1/task_pb.ts';
import { varintSize } from './client-frame.ts';
import { LEASE_BYTES } from './lease.ts';
import type { TaskFields } from '../tasks/task.ts';
import { writeHeaders, writeTask } from '../tasks/task.ts';
import { writePayloadRef } from '../tasks/payload-ref.ts';

/** The result of a task, as its worker sends it. */
export interface TaskOutput {
  readonly payload: Uint8Array;
  readonly contentType: string;
  readonly headers: Readonly<Record<string, string>> | undefined;
  /** An uploaded result, instead of `payload`. */
  readonly payloadRef?: PayloadRef | undefined;
}

/** The value of an `agenthub.v1.Content`. */
export type ContentValue =
  | { readonly case: 'text'; readonly value: string }
  | { readonly case: 'json'; readonly value: string }
  | { readonly case: 'data'; readonly value: Uint8Array };

/** An `agenthub.v1.Content` that is a chunk of output. */
export type Chunk = ContentValue & {
  readonly step?: string;
  /** These two are written only with `step`. */
  readonly repeated?: boolean;
  readonly contentType?: string;
};

/** An `agenthub.v1.Write` without its lease. */
export interface Write {
  readonly number: number;
  readonly chunks: readonly Chunk[];
  readonly state: ContentValue | undefined;
  /** An `agenthub.v1.SlotChange`. */
  readonly slot?: number | undefined;
  /** Serialized `agenthub.v1.StepPart`s and `agenthub.v1.Step`s. */
  readonly parts?: readonly Uint8Array[] | undefined;
  readonly steps?: readonly Uint8Array[] | undefined;
  readonly cost?: number | undefined;
  readonly estimatedCost?: number | undefined;
  /** Serialized `agenthub.v1.JournalEntry`s. */
  readonly entries?: readonly Uint8Array[] | undefined;
}

/** An `agenthub.v1.Suspension`. */
export interface Suspension {
  readonly question: ContentValue | undefined;
  readonly state: ContentValue | undefined;
  readonly answerers?: readonly string[];
  readonly admitsRequester?: boolean;
  /** A serialized `agenthub.v1.Idle`. */
  readonly idle?: Uint8Array;
}

const CONTENT_KEYS = { text: 0x0a, json: 0x12, data: 0x1a } as const;

/**
 * Writes batches, one at a time, as serialized parts of an `agenthub.v1.ClientFrame`. Several parts in a row form a
 * single frame.
 *
 * If an item can't be written completely, it is not part of the batch.
 */
class BatchWriter {
  protected readonly writer = new ByteWriter(16 * 1024);
  /** The number of items so far. */
  count = 0;
  private readonly key: number;
  private length = 0;
  private end = 0;

  constructor(key: number) {
    this.key = key;
  }

  /** The size of the batch so far, in bytes. */
  get bytes(): number {
    return this.end;
  }

  /** @param durability for tasks, the lowest `agenthub.v1.Durability` that is sufficient. */
  open(batch: number, durability = 0): void {
    const { writer } = this;
    writer.length = 0;
    writer.u8(this.key);
    this.length = writer.reserveLength();
    writer.u8(0x08);
    writer.varint(batch);
    if (durability > 0) {
      writer.u8(0x18);
      writer.varint(durability);
    }
    this.count = 0;
    this.end = writer.length;
  }

  /** Begins an item. */
  protected next(): void {
    this.writer.length = this.end;
    this.writer.u8(0x12);
  }

  protected writeLeaseField(bytes: Uint8Array, lease: number): void {
    const { writer } = this;
    writer.u8(0x0a);
    writer.u8(LEASE_BYTES);
    writer.bytes(bytes, lease, lease + LEASE_BYTES);
  }

  /** Completes the item. */
  protected added(): void {
    this.end = this.writer.length;
    this.count++;
  }

  /** Returns the batch, and makes the writer available for the next one. */
  take(): Buffer {
    this.writer.length = this.end;
    this.writer.setLength(this.length);
    return this.writer.take();
  }
}

/** Writes batches of tasks: `ClientFrame.publish`. */
export class PublishWriter extends BatchWriter {
  constructor() {
    super((4 << 3) | 2);
  }

  /** Adds a task. Returns false, without adding it, if it is larger than `maxBytes`. */
  add(task: TaskFields, maxBytes = Infinity): boolean {
    const { writer } = this;
    this.next();
    const length = writer.reserveLength();
    const start = writer.length;
    writeTask(writer, task);
    if (writer.length - start > maxBytes) return false;
    writer.setLength(length);
    this.added();
    return true;
  }
}

/**
 * A copy of a batch from a {@link PublishWriter} with `Publish.check_duplicates` and `chosen_ids` set. The original is
 * unchanged, so that it can be resent.
 */
export function withDuplicateChecks(
  batch: Buffer,
  checked: readonly number[],
  chosen: readonly number[] = [],
): Buffer {
  const writer = new ByteWriter(batch.length + 3 * (checked.length + chosen.length) + 24);
  writer.u8(batch[0]!);
  const length = writer.reserveLength();
  // Both batches have a key and a length of the same size.
  writer.bytes(batch, writer.length, batch.length);
  writeIndexes(writer, 0x22, checked);
  writeIndexes(writer, 0x2a, chosen);
  writer.setLength(length);
  return writer.written();
}

function writeIndexes(writer: ByteWriter, key: number, indexes: readonly number[]): void {
  if (indexes.length === 0) return;
  writer.u8(key);
  const length = writer.reserveLength();
  for (const index of indexes) writer.varint(index);
  writer.setLength(length);
}

/** The sum of a delivery's reports, and the part of that sum which is the estimates of steps. */
export type DeliverySums = Pick<Write, 'cost' | 'estimatedCost'>;

/**
 * Writes batches of settlements: `ClientFrame.settle`. The lease is copied from `bytes` at offset `lease`. `sums` has
 * the real cost of the delivery; without that, the estimate counts.
 */
export class SettleWriter extends BatchWriter {
  constructor() {
    super((5 << 3) | 2);
  }

  completed(bytes: Uint8Array, lease: number, output: TaskOutput | undefined, sums?: DeliverySums): void {
    const { writer } = this;
    if (output === undefined) {
      // A settlement without a verdict means completed, with an empty result.
      this.lease(bytes, lease, optionalSize(sums?.cost) + optionalSize(sums?.estimatedCost));
      this.writeCost(sums);
      return this.added();
    }
    const { payload, contentType, headers } = output;
    const start = this.item(bytes, lease, 0x12);
    if (payload.length > 0) {
      writer.u8(0x0a);
      writer.varint(payload.length);
      writer.bytes(payload);
    }
    if (contentType.length > 0) {
      writer.u8(0x12);
      writer.string(contentType);
    }
    if (headers !== undefined) writeHeaders(writer, 0x1a, headers);
    if (output.payloadRef !== undefined) writePayloadRef(writer, output.payloadRef, 7);
    this.done(start, sums);
  }

  /** @param retryAfterMs overrides the back-off; 0 keeps the task's own. */
  failed(
    bytes: Uint8Array,
    lease: number,
    error: string,
    retryable: boolean,
    retryAfterMs: number,
    stack = '',
    sums?: DeliverySums,
    isOutage = false,
    publicError = '',
  ): void {
    const { writer } = this;
    const start = this.item(bytes, lease, 0x1a);
    if (error.length > 0) {
      writer.u8(0x0a);
      writer.string(error);
    }
    if (retryable) {
      writer.u8(0x10);
      writer.u8(1);
    }
    if (retryAfterMs > 0) {
      writer.u8(0x18);
      writer.varint(retryAfterMs);
    }
    if (stack.length > 0) {
      writer.u8(0x32);
      writer.string(stack);
    }
    if (isOutage) writeOptional(writer, 0x38, 1);
    if (publicError.length > 0) {
      writer.u8(0x42);
      writer.string(publicError);
    }
    this.done(start, sums);
  }

  /** @param afterMs the minimum time before the task is delivered again. */
  released(
    bytes: Uint8Array,
    lease: number,
    afterMs: number,
    holdMailbox = false,
    sums?: DeliverySums,
    outage = '',
    held = '',
  ): void {
    const { writer } = this;
    const start = this.item(bytes, lease, 0x22);
    if (afterMs > 0) {
      writer.u8(0x08);
      writer.varint(afterMs);
    }
    if (holdMailbox) {
      writer.u8(0x18);
      writer.u8(1);
    }
    writeText(writer, 0x22, outage);
    writeText(writer, 0x2a, held);
    this.done(start, sums);
  }

  suspended(bytes: Uint8Array, lease: number, suspension: Suspension, sums?: DeliverySums): void {
    const { writer } = this;
    const { question, state, idle } = suspension;
    const start = this.item(bytes, lease, 0x22);
    writer.u8(0x12);
    const length = writer.reserveLength();
    if (question !== undefined) writeContent(writer, 0x0a, question);
    if (state !== undefined) writeContent(writer, 0x12, state);
    if (idle !== undefined) writeMessages(writer, 0x42, [idle]);
    for (const pattern of suspension.answerers ?? []) writeText(writer, 0x4a, pattern);
    writeOptional(writer, 0x50, suspension.admitsRequester ? 1 : undefined);
    writer.setLength(length);
    this.done(start, sums);
  }

  /** Adds a settlement that is already serialized. */
  addSerialized(bytes: Uint8Array, start: number, end: number): void {
    this.next();
    this.writer.varint(end - start);
    this.writer.bytes(bytes, start, end);
    this.added();
  }

  /** Begins a settlement of `2 + LEASE_BYTES + more` bytes. */
  private lease(bytes: Uint8Array, lease: number, more: number): void {
    this.next();
    this.writer.varint(2 + LEASE_BYTES + more);
    this.writeLeaseField(bytes, lease);
  }

  /** Begins a settlement whose verdict is a message that follows. */
  private item(bytes: Uint8Array, lease: number, verdict: number): { outer: number; inner: number } {
    const { writer } = this;
    this.next();
    const outer = writer.reserveLength();
    this.writeLeaseField(bytes, lease);
    writer.u8(verdict);
    return { outer, inner: writer.reserveLength() };
  }

  private done({ outer, inner }: { outer: number; inner: number }, sums: DeliverySums | undefined): void {
    this.writer.setLength(inner);
    this.writeCost(sums);
    this.writer.setLength(outer);
    this.added();
  }

  private writeCost(sums: DeliverySums | undefined): void {
    writeOptional(this.writer, 0x28, sums?.cost);
    writeOptional(this.writer, 0x30, sums?.estimatedCost);
  }
}

function optionalSize(value: number | undefined): number {
  return value === undefined ? 0 : 1 + varintSize(value);
}

/** Writes batches of output, steps and saved states: `ClientFrame.write`. */
export class WriteBatchWriter extends BatchWriter {
  constructor() {
    super((13 << 3) | 2);
  }

  /** The lease is copied from `bytes` at offset `lease`. */
  add(bytes: Uint8Array, lease: number, write: Write): void {
    const { number, chunks, state, slot, parts, steps, cost, entries } = write;
    const { writer } = this;
    this.next();
    const length = writer.reserveLength();
    this.writeLeaseField(bytes, lease);
    writer.u8(0x10);
    writer.varint(number);
    for (const chunk of chunks) writeContent(writer, 0x1a, chunk);
    if (state !== undefined) writeContent(writer, 0x22, state);
    if (slot) {
      writer.u8(0x28);
      writer.u8(slot);
    }
    if (parts !== undefined) writeMessages(writer, 0x32, parts);
    if (steps !== undefined) writeMessages(writer, 0x3a, steps);
    writeOptional(writer, 0x40, cost);
    if (entries !== undefined) writeMessages(writer, 0x4a, entries);
    writeOptional(writer, 0x50, write.estimatedCost);
    writer.setLength(length);
    this.added();
  }
}

/** The size of an encoded `agenthub.v1.Content`. `Limits.chunk_bytes` limits the size without the step. */
export function contentSize(content: Chunk): number {
  return fieldSize(valueSize(content)) + stepFieldsSize(content);
}

function stepFieldsSize({ step, repeated, contentType }: Chunk): number {
  if (!step) return 0;
  const typeSize = contentType ? fieldSize(Buffer.byteLength(contentType)) : 0;
  return typeSize + fieldSize(Buffer.byteLength(step)) + (repeated ? 2 : 0);
}

function valueSize({ value }: ContentValue): number {
  return typeof value === 'string' ? Buffer.byteLength(value) : value.length;
}

function fieldSize(valueBytes: number): number {
  return 1 + varintSize(valueBytes) + valueBytes;
}

/** Lengths are not padded here, because the broker stores these bytes and counts them against its limits. */
function writeContent(writer: ByteWriter, key: number, content: Chunk): void {
  const size = valueSize(content);
  writer.u8(key);
  writer.varint(fieldSize(size) + stepFieldsSize(content));
  writer.u8(CONTENT_KEYS[content.case]);
  writer.varint(size);
  if (content.case === 'data') writer.bytes(content.value);
  else writer.utf8(content.value);
  if (!content.step) return;
  writeText(writer, 0x22, content.contentType);
  writeText(writer, 0x2a, content.step);
  writeOptional(writer, 0x30, content.repeated ? 1 : undefined);
}

function writeText(writer: ByteWriter, key: number, text: string | undefined): void {
  if (!text) return;
  writer.u8(key);
  writer.varint(Buffer.byteLength(text));
  writer.utf8(text);
}

function writeOptional(writer: ByteWriter, key: number, value: number | undefined): void {
  if (value === undefined) return;
  writer.u8(key);
  writer.varint(value);
}

function writeMessages(writer: ByteWriter, key: number, messages: readonly Uint8Array[]): void {
  for (const message of messages) {
    writer.u8(key);
    writer.varint(message.length);
    writer.bytes(message);
  }
}
