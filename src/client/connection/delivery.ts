import type { HubError } from '../../std/errors.ts';
import { LEASE_BYTES, leaseHashOf } from '../../wire/native/frames/lease.ts';
import type { DeliveryScan } from '../../wire/native/frames/server-frame.ts';

/** Receives what is delivered to an attachment. Its methods must not throw. */
export interface Receiver {
  /** Whether to keep retrying the attachment while a policy denies it. Earlier deliveries stay valid. */
  readonly returns: boolean;
  /** Called with the deliveries of one frame, in order. */
  deliver(deliveries: Delivery[]): void;
  /** Called when a lease was lost, so that its work should stop. */
  aborted(delivery: Delivery, reason: string): void;
  /**
   * Called when nothing more will be delivered: the session has ended, or the broker no longer accepts the
   * attachment.
   */
  lost(error: HubError): void;
}

/**
 * A delivery: a serialized `agenthub.v1.Task` or `Result` in `frame[start, end)`, and its lease. A frame stays in
 * memory as long as one of its deliveries.
 */
export class Delivery {
  readonly frame: Uint8Array;
  /** Offset at which the task begins. */
  readonly start: number;
  /** Offset at which the task ends. */
  readonly end: number;
  /** Offset of the lease; -1 for copies, which have none. */
  readonly lease: number;
  readonly isResult: boolean;
  /** 1 for the first delivery. */
  readonly attempt: number;
  /** When the broker accepted the task, in Unix milliseconds. */
  readonly acceptedAtMs: number;
  /** The receiver of its attachment; undefined if the attachment is gone. */
  readonly receiver: Receiver | undefined;
  /** Index among the held leases; -1 if it is not held. */
  place = -1;
  /** Whether it was completed, failed or released here. */
  settled = false;
  /** Whether the broker has aborted it, and keeps its slot in the throttle until the worker reports the stop. */
  awaitsStop = false;
  /** The cost that was reported so far, which its settlement carries. */
  cost: number | undefined;
  /** The part of that cost which is the estimates of steps without a report. */
  estimatedCost: number | undefined;

  constructor(scan: DeliveryScan, receiver: Receiver | undefined) {
    this.receiver = receiver;
    this.frame = scan.bytes;
    this.start = scan.bodyStart;
    this.end = scan.bodyEnd;
    this.lease = scan.leaseEnd - scan.leaseStart === LEASE_BYTES ? scan.leaseStart : -1;
    this.isResult = scan.isResult;
    this.attempt = scan.attempt;
    this.acceptedAtMs = scan.acceptedMs;
  }

  /** The bytes of the lease. */
  get leaseBytes(): Uint8Array {
    return this.frame.subarray(this.lease, this.lease + LEASE_BYTES);
  }

  /** Whether the task is still leased: not settled, and not aborted by the broker. */
  get held(): boolean {
    return this.place >= 0;
  }
}

/** The leases that a session holds. */
export class Leases {
  private readonly held: Delivery[] = [];

  get count(): number {
    return this.held.length;
  }

  /** Adds a delivery that came with a lease. */
  add(delivery: Delivery): void {
    delivery.place = this.held.length;
    this.held.push(delivery);
  }

  /** Removes a delivery; false if it was not held. */
  remove(delivery: Delivery): boolean {
    const { place } = delivery;
    if (place < 0) return false;
    const last = this.held.pop()!;
    if (last !== delivery) {
      this.held[place] = last;
      last.place = place;
    }
    delivery.place = -1;
    return true;
  }

  /** Removes the deliveries with these leases, and returns them. */
  take(leases: readonly Uint8Array[]): Delivery[] {
    if (leases.length === 0) return [];
    const names = new Set(leases.map((lease) => leaseKey(lease, 0)));
    const taken = this.held.filter(({ frame, lease }) => names.has(leaseKey(frame, lease)));
    for (const delivery of taken) this.remove(delivery);
    return taken;
  }

  /** Removes all deliveries, and returns them. */
  takeAll(): Delivery[] {
    const taken = this.held.splice(0);
    for (const delivery of taken) delivery.place = -1;
    return taken;
  }

  /** The bytes of all held leases. */
  list(): Uint8Array[] {
    return this.held.map(({ leaseBytes }) => leaseBytes);
  }

  /** The hash of all held leases, as `agenthub.v1.Heartbeat.hash` defines it. */
  hash(): number {
    let hash = 0;
    for (const { frame, lease } of this.held) hash ^= leaseHashOf(frame, lease);
    return hash >>> 0;
  }
}

function leaseKey(bytes: Uint8Array, start: number): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, LEASE_BYTES).toString('latin1');
}
