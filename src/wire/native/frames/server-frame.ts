import { create, toBinary } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { ByteWriter, copyBytes } from '../../codec/bytes.ts';
import { varintSize } from './client-frame.ts';
import { decode } from '../../codec/decode.ts';
import type { Delivery } from './delivery.ts';
import type { ServerFrame } from '../../gen/agenthub/v1/session_pb.ts';
import { PublishAckSchema, ServerFrameSchema, SettleAckSchema } from '../../gen/agenthub/v1/session_pb.ts';
import type { PublishAck, SettleAck } from '../../gen/agenthub/v1/session_pb.ts';
import { LEASE_BYTES, writeLease } from './lease.ts';
import { Scanner } from '../../codec/scanner.ts';

/** Field numbers of `agenthub.v1.ServerFrame`. */
const Field = { publishAck: 3, settleAck: 4, delivery: 6 } as const;

/** Writes `agenthub.v1.ServerFrame`s. Tasks are copied, not encoded. */
export class ServerFrameWriter {
  private readonly writer = new ByteWriter(4 * 1024);
  private acceptedMs = NaN;
  /** The serialized field `accepted_at_ms`, which is the same for all tasks that were accepted together. */
  private readonly accepted = new ByteWriter(16);
  /** The size of all deliveries, in bytes. */
  private delivered = 0;

  get length(): number {
    return this.writer.length;
  }

  /** The size of the buffer, in bytes. */
  get capacity(): number {
    return this.writer.capacity;
  }

  /** The part of {@link length} that is not deliveries. */
  get controlBytes(): number {
    return this.writer.length - this.delivered;
  }

  /** Adds anything but deliveries and simple acks. In protobuf, several messages in a row are merged. */
  control(frame: MessageInitShape<typeof ServerFrameSchema>): void {
    this.writer.bytes(toBinary(ServerFrameSchema, create(ServerFrameSchema, frame)));
  }

  /** Acknowledges that a whole batch was accepted. */
  published(batch: number, durability: number): void {
    const { writer } = this;
    writer.u8((Field.publishAck << 3) | 2);
    writer.varint(3 + varintSize(batch));
    writer.u8(0x08);
    writer.varint(batch);
    writer.u8(0x10);
    writer.varint(durability);
  }

  /** Acknowledges that a whole batch was settled. */
  settled(batch: number): void {
    const { writer } = this;
    writer.u8((Field.settleAck << 3) | 2);
    writer.varint(1 + varintSize(batch));
    writer.u8(0x08);
    writer.varint(batch);
  }

  deliver({ attachment, lease, attempt, acceptedMs, isResult, bytes, start, end }: Delivery): void {
    if (acceptedMs !== this.acceptedMs) this.setAccepted(acceptedMs);
    const { accepted } = this;
    const body = end - start;
    const length =
      3 +
      varintSize(attachment) +
      (lease ? 2 + LEASE_BYTES : 0) +
      varintSize(attempt) +
      accepted.length +
      varintSize(body) +
      body;
    const { writer } = this;
    const size = 1 + varintSize(length) + length;
    this.delivered += size;
    let at = writer.claim(size);
    const out = writer.target;
    out[at++] = (Field.delivery << 3) | 2;
    at = putVarint(out, at, length);
    out[at++] = 0x08;
    at = putVarint(out, at, attachment);
    if (lease) {
      out[at++] = 0x12;
      out[at++] = LEASE_BYTES;
      writeLease(out, at, lease);
      at += LEASE_BYTES;
    }
    out[at++] = 0x18;
    at = putVarint(out, at, attempt);
    for (let index = 0; index < accepted.length; index++) out[at++] = accepted.target[index]!;
    out[at++] = isResult ? 0x32 : 0x2a;
    at = putVarint(out, at, body);
    copyBytes(bytes, start, end, out, at);
  }

  private setAccepted(acceptedMs: number): void {
    const { accepted } = this;
    this.acceptedMs = acceptedMs;
    accepted.length = 0;
    accepted.u8(0x20);
    accepted.varint(Math.floor(acceptedMs));
  }

  /** Discards everything that was added. */
  clear(): void {
    this.writer.clear();
    this.delivered = 0;
  }

  /** Shrinks the buffer if it is mostly unused. */
  trim(): void {
    this.writer.trim();
  }

  /** What has been added so far. Valid until something else is added. */
  written(): Buffer {
    return this.writer.written();
  }
}

/** Receives the contents of a broker's frame. */
export interface ServerFrameVisitor {
  published(ack: PublishAck): void;
  settled(ack: SettleAck): void;
  /** A single object is reused for all deliveries. Its bytes belong to the frame. */
  delivery(delivery: DeliveryScan): void;
  /** Anything else, decoded as one message. */
  control(frame: ServerFrame): void;
}

/** The fields of a scanned delivery. */
export class DeliveryScan {
  bytes: Uint8Array = new Uint8Array(0);
  attachment = 0;
  leaseStart = 0;
  leaseEnd = 0;
  attempt = 0;
  acceptedMs = 0;
  isResult = false;
  bodyStart = 0;
  bodyEnd = 0;
  private readonly scanner = new Scanner();

  read(bytes: Uint8Array, start: number, end: number): void {
    const { scanner } = this;
    this.bytes = bytes;
    this.attachment = 0;
    this.leaseStart = 0;
    this.leaseEnd = 0;
    this.attempt = 0;
    this.acceptedMs = 0;
    this.isResult = false;
    this.bodyStart = 0;
    this.bodyEnd = 0;
    scanner.open(bytes, start, end);
    while (scanner.next()) {
      const { field } = scanner;
      if (field === 2 || field === 5 || field === 6) scanner.expectBytes('delivery');
      switch (field) {
        case 1:
          this.attachment = scanner.value;
          break;
        case 2:
          this.leaseStart = scanner.start;
          this.leaseEnd = scanner.stop;
          break;
        case 3:
          this.attempt = scanner.value;
          break;
        case 4:
          this.acceptedMs = scanner.value;
          break;
        case 5:
        case 6:
          this.isResult = field === 6;
          this.bodyStart = scanner.start;
          this.bodyEnd = scanner.stop;
          break;
        default:
      }
    }
  }
}

/** Reads serialized `agenthub.v1.ServerFrame`s. Deliveries are scanned, everything else is decoded. */
export class ServerFrameReader {
  private readonly scanner = new Scanner();
  private readonly delivery = new DeliveryScan();

  /**
   * Calls `visitor` for each part of the frame, in the order of the bytes.
   *
   * @throws HubError `invalid` if the bytes are malformed.
   */
  read(bytes: Uint8Array, visitor: ServerFrameVisitor): void {
    const { scanner, delivery } = this;
    let rest: Uint8Array[] = [];
    const control = (): void => {
      if (rest.length === 0) return;
      const frame = decode(ServerFrameSchema, Buffer.concat(rest));
      rest = [];
      visitor.control(frame);
    };
    scanner.open(bytes, 0, bytes.length);
    for (let at = 0; scanner.next(); at = scanner.at) {
      const { field, start, stop } = scanner;
      if (field !== Field.delivery && field !== Field.publishAck && field !== Field.settleAck) {
        rest.push(bytes.subarray(at, scanner.at));
        continue;
      }
      scanner.expectBytes(`frame field ${field}`);
      control();
      if (field === Field.delivery) {
        delivery.read(bytes, start, stop);
        visitor.delivery(delivery);
      } else if (field === Field.publishAck) {
        visitor.published(decode(PublishAckSchema, bytes.subarray(start, stop)));
      } else visitor.settled(decode(SettleAckSchema, bytes.subarray(start, stop)));
    }
    control();
  }
}

/** Writes a varint below 2^31. Returns the position after it. */
function putVarint(out: Uint8Array, at: number, value: number): number {
  let rest = value;
  let next = at;
  while (rest > 127) {
    out[next++] = (rest & 127) | 0x80;
    rest >>>= 7;
  }
  out[next++] = rest;
  return next;
}
