import { HubError } from '../../../std/errors.ts';
import { create, toBinary } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { asBuffer, textOf } from '../../codec/bytes.ts';
import { decode } from '../../codec/decode.ts';
import type {
  Attach,
  CancelCall,
  Detach,
  Extend,
  Heartbeat,
  Hello,
  InFlight,
  ProgressUpdate,
  Window,
} from '../../gen/agenthub/v1/session_pb.ts';
import {
  AttachSchema,
  CancelCallSchema,
  ClientFrameSchema,
  DetachSchema,
  ExtendSchema,
  HeartbeatSchema,
  HelloSchema,
  InFlightSchema,
  ProgressUpdateSchema,
  WindowSchema,
} from '../../gen/agenthub/v1/session_pb.ts';
import { checkEntry, checkUtf8, malformed, Scanner } from '../../codec/scanner.ts';
import type { PayloadRef } from '../../gen/agenthub/v1/task_pb.ts';
import { readPayloadRef } from '../tasks/payload-ref.ts';

/** Field numbers of `agenthub.v1.ClientFrame`. */
const Field = {
  hello: 1,
  attach: 2,
  detach: 3,
  publish: 4,
  settle: 5,
  extend: 6,
  progress: 7,
  cancel: 8,
  window: 9,
  heartbeat: 10,
  inFlight: 11,
  goodbye: 12,
  write: 13,
  flushAcks: 14,
} as const;

/**
 * The hard limit on items in a batch, and on parts in a frame. Millions of empty items fit into a frame, and each would
 * get its own refusal.
 */
const MAX_ITEMS = 2 ** 17;

/** The initial capacity of {@link Ranges}, at two numbers per item. V8 allocates a larger array outside its heap, which is slow. */
const INITIAL_CAPACITY = 16;
const MAX_RETAINED_CAPACITY = 256;

/** The positions of a batch's items in its frame. */
export class Ranges {
  private list = new Uint32Array(INITIAL_CAPACITY);
  /** The number of items. */
  count = 0;

  /** Removes all items, and shrinks a large array. */
  clear(): void {
    this.count = 0;
    if (this.list.length > MAX_RETAINED_CAPACITY) this.list = new Uint32Array(MAX_RETAINED_CAPACITY);
  }

  /** @throws HubError `invalid` if there are too many. */
  add(start: number, end: number): void {
    if (this.count * 2 === this.list.length) {
      if (this.count >= MAX_ITEMS) throw malformed(`there are more than ${MAX_ITEMS} items in a batch`);
      const longer = new Uint32Array(this.list.length * 2);
      longer.set(this.list);
      this.list = longer;
    }
    this.list[this.count * 2] = start;
    this.list[this.count * 2 + 1] = end;
    this.count++;
  }

  /** The distance in bytes from the start of the first item to the end of the last. */
  get bytes(): number {
    return this.count === 0 ? 0 : this.end(this.count - 1) - this.start(0);
  }

  start(index: number): number {
    return this.list[index * 2]!;
  }

  end(index: number): number {
    return this.list[index * 2 + 1]!;
  }
}

/** Receives the contents of a client's frame. Ranges are valid only during the call. */
export interface ClientFrameVisitor {
  hello(hello: Hello): void;
  attach(attach: Attach): void;
  detach(detach: Detach): void;
  /** `tasks` are the positions of serialized tasks in `bytes`; the sets are `check_duplicates` and `chosen_ids`, if not empty. */
  publish(
    batch: number,
    durability: number,
    bytes: Uint8Array,
    tasks: Ranges,
    checked?: ReadonlySet<number>,
    chosen?: ReadonlySet<number>,
  ): void;
  /** `settlements` are the positions of serialized settlements in `bytes`, to be read with {@link SettlementScan}. */
  settle(batch: number, bytes: Uint8Array, settlements: Ranges): void;
  /** `writes` are the positions of serialized writes in `bytes`, to be read with `WriteScan`. */
  write(batch: number, bytes: Uint8Array, writes: Ranges): void;
  extend(extend: Extend): void;
  progress(progress: ProgressUpdate): void;
  cancel(cancel: CancelCall): void;
  window(window: Window): void;
  heartbeat(heartbeat: Heartbeat): void;
  inFlight(inFlight: InFlight): void;
  goodbye(): void;
  flushAcks(): void;
}

/** Whether a serialized `agenthub.v1.ClientFrame` has a heartbeat and nothing else. */
export function isHeartbeat(frame: Uint8Array): boolean {
  return frame[0] === ((Field.heartbeat << 3) | 2) && frame.length < 128 && frame[1] === frame.length - 2;
}

/** Reads serialized `agenthub.v1.ClientFrame`s. Batches are scanned; everything else is rare, and decoded. */
export class ClientFrameReader {
  private readonly frame = new Scanner();
  private readonly inner = new Scanner();
  private readonly ranges = new Ranges();

  /** @throws HubError `invalid` if the bytes are malformed. */
  read(bytes: Uint8Array, visitor: ClientFrameVisitor): void {
    const { frame } = this;
    frame.open(bytes, 0, bytes.length);
    let parts = 0;
    while (frame.next()) {
      if (++parts > MAX_ITEMS) throw malformed(`there are more than ${MAX_ITEMS} parts in a frame`);
      if (frame.field === Field.goodbye || frame.field === Field.flushAcks) {
        if (frame.wireType === 0 && frame.value !== 0)
          visitor[frame.field === Field.goodbye ? 'goodbye' : 'flushAcks']();
        continue;
      }
      if (frame.field > Field.flushAcks) continue;
      frame.expectBytes(`frame field ${frame.field}`);
      switch (frame.field) {
        case Field.publish:
          this.publish(bytes, frame.start, frame.stop, visitor);
          break;
        case Field.settle:
          visitor.settle(
            this.batch(bytes, frame.start, frame.stop, 'settle.settlements'),
            bytes,
            this.ranges,
          );
          this.ranges.clear();
          break;
        case Field.write:
          visitor.write(this.batch(bytes, frame.start, frame.stop, 'write.writes'), bytes, this.ranges);
          this.ranges.clear();
          break;
        default:
          control(frame.field, bytes.subarray(frame.start, frame.stop), visitor);
      }
    }
    // Release the frame, because the connection may be idle for a long time.
    frame.close();
    this.inner.close();
  }

  private publish(bytes: Uint8Array, start: number, end: number, visitor: ClientFrameVisitor): void {
    const { inner, ranges } = this;
    let batch = 0;
    let durability = 0;
    let checked: Set<number> | undefined;
    let chosen: Set<number> | undefined;
    ranges.clear();
    inner.open(bytes, start, end);
    while (inner.next()) {
      if (inner.field === 1) batch = batchIn(inner);
      else if (inner.field === 3) durability = inner.value;
      else if (inner.field === 4) checked = addIndexes(inner, checked);
      else if (inner.field === 5) chosen = addIndexes(inner, chosen, 'chosen_ids');
      else if (inner.field === 2) {
        inner.expectBytes('publish.tasks');
        ranges.add(inner.start, inner.stop);
      }
    }
    visitor.publish(batch, durability, bytes, ranges, checked, chosen);
    ranges.clear();
  }

  /** Reads the items of a `Settle` or a `WriteBatch` into {@link ranges}, and returns the number of the batch. */
  private batch(bytes: Uint8Array, start: number, end: number, field: string): number {
    const { inner, ranges } = this;
    let batch = 0;
    ranges.clear();
    inner.open(bytes, start, end);
    while (inner.next()) {
      if (inner.field === 1) batch = batchIn(inner);
      else if (inner.field === 2) {
        inner.expectBytes(field);
        ranges.add(inner.start, inner.stop);
      }
    }
    return batch;
  }
}

/**
 * Adds the values of the scanner's current field, a list of indexes, to a set, and returns the set.
 *
 * @throws HubError `invalid` if the field is malformed, or no batch can have such an index.
 */
export function addIndexes(
  scanner: Scanner,
  indexes = new Set<number>(),
  field = 'check_duplicates',
): Set<number> {
  scanner.forEachVarint(field, (index) => {
    if (index >= MAX_ITEMS) throw malformed(`${field} has the index ${index}`, field);
    indexes.add(index);
  });
  return indexes;
}

/** The number of a batch, which the ack repeats. */
function batchIn(scanner: Scanner): number {
  scanner.expectVarint('batch');
  const { value } = scanner;
  if (Number.isSafeInteger(value)) return value;
  throw new HubError('invalid', `batch must be at most ${Number.MAX_SAFE_INTEGER}`, { field: 'batch' });
}

function control(field: number, bytes: Uint8Array, visitor: ClientFrameVisitor): void {
  switch (field) {
    case Field.hello:
      return visitor.hello(decode(HelloSchema, bytes));
    case Field.attach:
      return visitor.attach(decode(AttachSchema, bytes));
    case Field.detach:
      return visitor.detach(decode(DetachSchema, bytes));
    case Field.extend:
      return visitor.extend(decode(ExtendSchema, bytes));
    case Field.progress:
      return visitor.progress(decode(ProgressUpdateSchema, bytes));
    case Field.cancel:
      return visitor.cancel(decode(CancelCallSchema, bytes));
    case Field.window:
      return visitor.window(decode(WindowSchema, bytes));
    case Field.heartbeat:
      return visitor.heartbeat(decode(HeartbeatSchema, bytes));
    case Field.inFlight:
      return visitor.inFlight(decode(InFlightSchema, bytes));
    default:
  }
}

/** The cases of the `verdict` oneof in a settlement. */
export const Verdict = { completed: 0, failed: 1, released: 2 } as const;

/** Reads serialized `agenthub.v1.Settlement`s. A single object is reused for all of them. */
export class SettlementScan {
  leaseStart = 0;
  leaseEnd = 0;
  verdict = 0;
  payloadStart = 0;
  payloadEnd = 0;
  /** The uploaded result of a completed task. */
  payloadRef: PayloadRef | undefined;
  contentTypeStart = 0;
  contentTypeEnd = 0;
  errorStart = 0;
  errorEnd = 0;
  stackStart = 0;
  stackEnd = 0;
  publicErrorStart = 0;
  publicErrorEnd = 0;
  retryable = false;
  /** The minimum time before a failed or released task is delivered again; 0 for the default. */
  retryAfterMs = 0;
  /** The serialized `agenthub.v1.Suspension` of a released task. */
  suspension: Uint8Array | undefined;
  /** Whether the mailbox of a released task waits for {@link retryAfterMs} too. */
  holdsMailbox = false;
  /** Whether the error of a failed or released task is that of an unavailable service. */
  isOutage = false;
  /** Why a released task is held, or ''. */
  heldReason = '';
  /** The real cost of the delivery, if the worker has reported it. */
  cost: number | undefined;
  /** The part of that cost which is the estimates of steps. */
  estimatedCost: number | undefined;
  /** The positions of the result's headers, as serialized entries. */
  readonly headers = new Ranges();
  private readonly outer = new Scanner();
  private readonly inner = new Scanner();
  private readonly entry = new Scanner();

  /** @throws HubError `invalid` if the bytes are malformed. */
  read(bytes: Uint8Array, start: number, end: number): void {
    const { outer } = this;
    this.leaseStart = 0;
    this.leaseEnd = 0;
    this.verdict = Verdict.completed;
    this.payloadStart = 0;
    this.payloadEnd = 0;
    this.payloadRef = undefined;
    this.contentTypeStart = 0;
    this.contentTypeEnd = 0;
    this.errorStart = 0;
    this.errorEnd = 0;
    this.stackStart = 0;
    this.stackEnd = 0;
    this.publicErrorStart = 0;
    this.publicErrorEnd = 0;
    this.retryable = false;
    this.retryAfterMs = 0;
    this.suspension = undefined;
    this.holdsMailbox = false;
    this.isOutage = false;
    this.heldReason = '';
    this.cost = this.estimatedCost = undefined;
    this.headers.clear();
    outer.open(bytes, start, end);
    while (outer.next()) {
      if (outer.field === 5) {
        outer.expectVarint('settlement.cost');
        this.cost = uint32(outer.value);
      } else if (outer.field === 6) {
        outer.expectVarint('settlement.estimated_cost');
        this.estimatedCost = uint32(outer.value);
      }
      if (outer.field < 1 || outer.field > 4) continue;
      outer.expectBytes(`settlement field ${outer.field}`);
      if (outer.field === 1) {
        this.leaseStart = outer.start;
        this.leaseEnd = outer.stop;
      } else if (outer.field === 2) this.completed(bytes, outer.start, outer.stop);
      else if (outer.field === 3) this.failed(bytes, outer.start, outer.stop);
      else this.released(bytes, outer.start, outer.stop);
    }
    // Of several verdicts, the last one counts.
    if (this.verdict !== Verdict.completed) this.payloadRef = undefined;
    if (this.verdict === Verdict.released) return;
    this.suspension = undefined;
    this.holdsMailbox = false;
  }

  private completed(bytes: Uint8Array, start: number, end: number): void {
    const { inner } = this;
    this.verdict = Verdict.completed;
    inner.open(bytes, start, end);
    while (inner.next()) {
      if (inner.field === 1) {
        inner.expectBytes('completed.payload');
        this.payloadStart = inner.start;
        this.payloadEnd = inner.stop;
      } else if (inner.field === 2) {
        inner.expectBytes('completed.content_type');
        checkUtf8(bytes, inner.start, inner.stop, 'completed.content_type');
        this.contentTypeStart = inner.start;
        this.contentTypeEnd = inner.stop;
      } else if (inner.field === 3) {
        inner.expectBytes('completed.headers');
        checkEntry(this.entry, bytes, inner.start, inner.stop, 'completed.headers');
        this.headers.add(inner.start, inner.stop);
      } else if (inner.field === 7) this.payloadRef = readPayloadRef(inner, 'completed.payload_ref');
    }
  }

  private failed(bytes: Uint8Array, start: number, end: number): void {
    const { inner } = this;
    this.verdict = Verdict.failed;
    inner.open(bytes, start, end);
    while (inner.next()) {
      if (inner.field === 1) {
        inner.expectBytes('failed.error');
        this.errorStart = inner.start;
        this.errorEnd = inner.stop;
      } else if (inner.field === 2) this.retryable = inner.value !== 0;
      else if (inner.field === 3) this.retryAfterMs = uint32(inner.value);
      else if (inner.field === 4) {
        inner.expectBytes('failed.payload');
        this.payloadStart = inner.start;
        this.payloadEnd = inner.stop;
      } else if (inner.field === 5) {
        inner.expectBytes('failed.content_type');
        checkUtf8(bytes, inner.start, inner.stop, 'failed.content_type');
        this.contentTypeStart = inner.start;
        this.contentTypeEnd = inner.stop;
      } else if (inner.field === 6) {
        inner.expectBytes('failed.stack');
        this.stackStart = inner.start;
        this.stackEnd = inner.stop;
      } else if (inner.field === 7) this.isOutage = inner.value !== 0;
      else if (inner.field === 8) {
        inner.expectBytes('failed.public_error');
        this.publicErrorStart = inner.start;
        this.publicErrorEnd = inner.stop;
      }
    }
  }

  private released(bytes: Uint8Array, start: number, end: number): void {
    const { inner } = this;
    this.verdict = Verdict.released;
    inner.open(bytes, start, end);
    while (inner.next()) {
      if (inner.field === 1) this.retryAfterMs = uint32(inner.value);
      else if (inner.field === 2) {
        inner.expectBytes('released.suspension');
        this.suspension = bytes.subarray(inner.start, inner.stop);
      } else if (inner.field === 3) this.holdsMailbox = inner.value !== 0;
      else if (inner.field === 4) {
        inner.expectBytes('released.outage');
        this.errorStart = inner.start;
        this.errorEnd = inner.stop;
        this.isOutage = inner.stop > inner.start;
      } else if (inner.field === 5) {
        inner.expectBytes('released.held');
        this.heldReason = textOf(bytes, inner.start, inner.stop);
      }
    }
  }
}

/**
 * Serializes a part of an `agenthub.v1.ClientFrame`, for messages that are rare. In protobuf, several parts in a row
 * form a single message. Batches have their own writers in `client-batch.ts`.
 */
export function encodeFrame(frame: MessageInitShape<typeof ClientFrameSchema>): Buffer {
  return asBuffer(toBinary(ClientFrameSchema, create(ClientFrameSchema, frame)));
}

/** The value of a `uint32` field, or 0 if it is out of range, as for a negative number. */
function uint32(value: number): number {
  return value <= 0xffffffff ? value : 0;
}

/** The length of a protobuf varint, in bytes. */
export function varintSize(value: number): number {
  let size = 1;
  for (let rest = value; rest > 127; rest = Math.floor(rest / 128)) size++;
  return size;
}
