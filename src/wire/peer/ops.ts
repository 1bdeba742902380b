import type { ByteWriter } from '../codec/bytes.ts';
import type { LeaseId } from '../native/frames/lease.ts';
import { Lease, LEASE_BYTES, writeLease } from '../native/frames/lease.ts';
import { BoundedReader } from '../codec/bounded-reader.ts';

/** The destination of operations. */
export interface OpsSink {
  readonly writer: ByteWriter;
  /** Called when an operation is complete. `mayWait`: it should travel with a later one. */
  touch(mayWait?: boolean): void;
}

/** Writes the session relay protocol between brokers: a sequence of operations, each a code and its fields. */
export class OpsWriter {
  protected readonly writer: ByteWriter;
  private readonly sink: OpsSink;

  constructor(sink: OpsSink) {
    this.writer = sink.writer;
    this.sink = sink;
  }

  /** Begins an operation about the session with the number `ref`. */
  protected op(code: number, ref: number): void {
    this.writer.u8(code);
    this.writer.u32(ref);
  }

  protected lease(lease: LeaseId): void {
    const at = this.writer.claim(LEASE_BYTES);
    writeLease(this.writer.target, at, lease);
  }

  /** An embedded message, preceded by its length. */
  protected message(bytes: Uint8Array, start: number, end: number): void {
    this.writer.u32(end - start);
    this.writer.bytes(bytes, start, end);
  }

  protected end(mayWait = false): void {
    this.sink.touch(mayWait);
  }
}

/** Reads what an {@link OpsWriter} wrote. An object can be reused. */
export abstract class OpsReader<Visitor> {
  protected readonly reader: BoundedReader;
  private readonly reusedLease = new Lease();

  /** `what` describes the data in error messages. */
  constructor(what: string) {
    this.reader = new BoundedReader(what);
  }

  /**
   * Calls `to` for each operation in `bytes[start, end)`, in order.
   *
   * @throws HubError `corrupt` at the first one that it can't read.
   */
  read(bytes: Uint8Array, start: number, end: number, visitor: Visitor): void {
    const { reader } = this;
    reader.open(bytes, start, end);
    while (!reader.done) this.next(reader.u8(), visitor);
  }

  /** Reads the fields of an operation, and calls the method of `to` for it. */
  protected abstract next(code: number, visitor: Visitor): void;

  /** Reads a lease, which is valid until the next one is read. */
  protected lease(): Lease {
    const at = this.reader.skip(LEASE_BYTES);
    this.reusedLease.read(this.reader.bytes, at, at + LEASE_BYTES);
    return this.reusedLease;
  }

  /** Reads a list of leases, which the caller may keep. */
  protected leases(): LeaseId[] {
    const { reader } = this;
    const count = reader.u32();
    const leases: LeaseId[] = [];
    for (let at = reader.skip(count * LEASE_BYTES); at < reader.at; at += LEASE_BYTES) {
      const lease = new Lease();
      lease.read(reader.bytes, at, at + LEASE_BYTES);
      leases.push(lease);
    }
    return leases;
  }

  /** Skips an embedded message, and returns the position at which it begins. */
  protected message(): number {
    return this.reader.skip(this.reader.u32());
  }
}
