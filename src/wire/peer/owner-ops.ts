import type { Backlog } from '../../core/lending/backlog.ts';
import type { Usage } from '../../core/lending/shared-window.ts';
import type { HubError } from '../../std/errors.ts';
import { Delivery } from '../native/frames/delivery.ts';
import { readError, writeError } from './error-record.ts';
import type { Lease, LeaseId } from '../native/frames/lease.ts';
import { OpsReader, OpsWriter } from './ops.ts';

/**
 * The operations that an owner sends to a gateway broker. Each is a code (`u8`), followed by the fields in the order of
 * the arguments, little-endian. Strings and embedded messages are preceded by their length in 32 bits.
 */
const Op = {
  deliver: 1,
  reconciled: 2,
  ended: 3,
  kept: 4,
  abort: 5,
  progress: 6,
  settled: 7,
  refused: 8,
  attached: 9,
  replaced: 10,
  ask: 11,
  usage: 12,
  backlog: 13,
  exhausted: 14,
} as const;

/** The order in which a partition delivers its backlog. After `none`, the fields of the backlog are missing. */
const Order = { none: 0, acceptance: 1, turns: 2 } as const;

const Flag = { lease: 1, result: 2 } as const;

/**
 * Receives the operations of an owner. `ref` is the number that the gateway broker assigned to the session. Bytes and
 * leases are valid only during the call.
 */
export interface OwnerVisitor {
  deliver(ref: number, delivery: Delivery): void;
  /**
   * The owner has processed the session's list of its leases in that shard. Deliveries that the owner sent before this
   * are obsolete.
   */
  reconciled(ref: number, shard: number, call: number): void;
  /** The session's lease has ended. */
  ended(ref: number, lease: Lease): void;
  /** The owner confirms a lease that the session already held. */
  kept(ref: number, lease: Lease): void;
  /** The session has lost the lease, and its worker must stop. */
  abort(ref: number, lease: Lease, reason: string): void;
  /** A serialized `agenthub.v1.Progress` in `bytes[start, end)`, about a task that the session's agent requested. */
  progress(ref: number, bytes: Buffer, start: number, end: number): void;
  /** `count` settlements, beginning with the call `first`, are committed to the log. */
  settled(first: number, count: number): void;
  /** The settlement uses its task's last attempt, if {@link settled} follows. */
  exhausted(call: number): void;
  /** The owner refused a settlement. */
  refused(call: number, error: HubError): void;
  attached(ref: number, attachment: number): void;
  /** The owner knows a later incarnation of the session, so this one is no longer valid. */
  replaced(ref: number, incarnation: number): void;
  /** See `Lender.ask`. Sent only for an attachment that borrows its credit, like {@link usage} and {@link backlog}. */
  ask(ref: number, attachment: number, wanted: number, maxLoad: number): void;
  /** See `Lender.report`. */
  usage(ref: number, attachment: number, usage: Usage): void;
  /** How urgent the requests of a partition are; `undefined` if it needs no credit from this gateway. */
  backlog(shard: number, mailbox: string, backlog: Backlog | undefined): void;
}

/** Writes the operations of {@link OwnerVisitor} directly into the outgoing bytes. */
export class OwnerOps extends OpsWriter {
  deliver(
    ref: number,
    { attachment, lease, attempt, acceptedMs, isResult, bytes, start, end }: Delivery,
  ): void {
    const { writer } = this;
    this.op(Op.deliver, ref);
    writer.u32(attachment);
    writer.u8((lease ? Flag.lease : 0) | (isResult ? Flag.result : 0));
    writer.u16(attempt);
    writer.f64(acceptedMs);
    if (lease) this.lease(lease);
    this.message(bytes, start, end);
    this.end();
  }

  reconciled(ref: number, shard: number, call: number): void {
    this.op(Op.reconciled, ref);
    this.writer.u16(shard);
    this.writer.u32(call);
    this.end();
  }

  ended(ref: number, lease: LeaseId): void {
    this.op(Op.ended, ref);
    this.lease(lease);
    // No client waits for this, and another operation usually follows soon.
    this.end(true);
  }

  kept(ref: number, lease: LeaseId): void {
    this.op(Op.kept, ref);
    this.lease(lease);
    this.end();
  }

  abort(ref: number, lease: LeaseId, reason: string): void {
    this.op(Op.abort, ref);
    this.lease(lease);
    this.writer.longText(reason);
    this.end();
  }

  progress(ref: number, bytes: Uint8Array, start: number, end: number): void {
    this.op(Op.progress, ref);
    this.message(bytes, start, end);
    this.end();
  }

  settled(first: number, count: number): void {
    this.writer.u8(Op.settled);
    this.writer.u32(first);
    this.writer.u32(count);
    this.end();
  }

  exhausted(call: number): void {
    this.writer.u8(Op.exhausted);
    this.writer.u32(call);
    this.end();
  }

  refused(call: number, error: HubError): void {
    this.writer.u8(Op.refused);
    this.writer.u32(call);
    writeError(this.writer, error);
    this.end();
  }

  attached(ref: number, attachment: number): void {
    this.op(Op.attached, ref);
    this.writer.u32(attachment);
    this.end();
  }

  replaced(ref: number, incarnation: number): void {
    this.op(Op.replaced, ref);
    this.writer.u32(incarnation);
    this.end();
  }

  ask(ref: number, attachment: number, wanted: number, maxLoad: number): void {
    this.op(Op.ask, ref);
    this.writer.u32(attachment);
    this.writer.u32(wanted);
    this.writer.f64(maxLoad);
    this.end();
  }

  usage(ref: number, attachment: number, { held, repaid, wanted, tookMs }: Usage): void {
    const { writer } = this;
    this.op(Op.usage, ref);
    writer.u32(attachment);
    writer.u32(held);
    writer.u32(repaid);
    writer.u32(wanted);
    writer.f64(tookMs);
    this.end();
  }

  backlog(shard: number, mailbox: string, backlog: Backlog | undefined): void {
    const { writer } = this;
    writer.u8(Op.backlog);
    writer.u16(shard);
    writer.longText(mailbox);
    writer.u8(!backlog ? Order.none : backlog.takesTurns ? Order.turns : Order.acceptance);
    if (backlog) {
      writer.u8(backlog.priority);
      writer.f64(backlog.since);
      writer.u16(backlog.patienceMs);
    }
    this.end();
  }
}

/** Reads what {@link OwnerOps} wrote. */
export class OwnerOpsReader extends OpsReader<OwnerVisitor> {
  private readonly delivery = new Delivery();

  constructor() {
    super('a message from an owner broker');
  }

  protected next(code: number, visitor: OwnerVisitor): void {
    const { reader } = this;
    switch (code) {
      case Op.deliver:
        return this.deliver(visitor);
      case Op.reconciled:
        return visitor.reconciled(reader.u32(), reader.u16(), reader.u32());
      case Op.ended:
        return visitor.ended(reader.u32(), this.lease());
      case Op.kept:
        return visitor.kept(reader.u32(), this.lease());
      case Op.abort:
        return visitor.abort(reader.u32(), this.lease(), reader.longText());
      case Op.progress: {
        const ref = reader.u32();
        const from = this.message();
        return visitor.progress(ref, reader.bytes, from, reader.at);
      }
      case Op.settled:
        return visitor.settled(reader.u32(), reader.u32());
      case Op.exhausted:
        return visitor.exhausted(reader.u32());
      case Op.refused:
        return visitor.refused(reader.u32(), readError(reader));
      case Op.attached:
        return visitor.attached(reader.u32(), reader.u32());
      case Op.replaced:
        return visitor.replaced(reader.u32(), reader.u32());
      case Op.ask:
        return visitor.ask(reader.u32(), reader.u32(), reader.u32(), reader.f64());
      case Op.usage:
        return visitor.usage(reader.u32(), reader.u32(), {
          held: reader.u32(),
          repaid: reader.u32(),
          wanted: reader.u32(),
          tookMs: reader.f64(),
        });
      case Op.backlog:
        return visitor.backlog(reader.u16(), reader.longText(), this.backlog());
      default:
        throw reader.corrupt(`has the unknown operation ${code}`);
    }
  }

  private backlog(): Backlog | undefined {
    const { reader } = this;
    const order = reader.u8();
    if (order === Order.none) return undefined;
    const takesTurns = order === Order.turns;
    return { takesTurns, priority: reader.u8(), since: reader.f64(), patienceMs: reader.u16() };
  }

  private deliver(visitor: OwnerVisitor): void {
    const { reader, delivery } = this;
    const ref = reader.u32();
    delivery.attachment = reader.u32();
    const flags = reader.u8();
    delivery.attempt = reader.u16();
    delivery.acceptedMs = reader.f64();
    delivery.lease = (flags & Flag.lease) !== 0 ? this.lease() : undefined;
    delivery.isResult = (flags & Flag.result) !== 0;
    delivery.bytes = reader.bytes;
    delivery.start = this.message();
    delivery.end = reader.at;
    visitor.deliver(ref, delivery);
  }
}
