import { indexOf, orderOf, sequenceOf } from '../../../core/shard/task-table.ts';
import { HubError } from '../../../std/errors.ts';

/**
 * The size of a lease id, which is opaque to clients: `u16 shard | u16 index | u32 tag | u48 sequence | u16 delivery |
 * u32 epoch | u32 slot`, little-endian. The slot is only a hint that saves the issuing broker a lookup.
 */
export const LEASE_BYTES = 24;

/**
 * Added to the slot if the task is a suspect, see `broker/owner/poison-detector.ts`. Brokers that don't know this bit
 * treat the slot as a stale hint.
 */
export const SUSPECT_SLOT = 0x8000_0000;

/** A decoded lease id. A single object is reused for all leases. */
export class Lease {
  shard = 0;
  order = 0;
  tag = 0;
  /** The number of the task's delivery, starting at 1. */
  delivery = 0;
  epoch = 0;
  slot = 0;

  /** Reads the lease in `bytes[start, end)`. @throws HubError `invalid` if the length is wrong. */
  read(bytes: Uint8Array, start: number, end: number): void {
    if (end - start !== LEASE_BYTES) {
      throw new HubError('invalid', `lease must have ${LEASE_BYTES} bytes, as it was delivered`, {
        field: 'lease',
      });
    }
    this.shard = readU16(bytes, start);
    this.tag = readU32(bytes, start + 4);
    const sequence = readU32(bytes, start + 8) + readU16(bytes, start + 12) * 0x1_0000_0000;
    this.order = orderOf(sequence, readU16(bytes, start + 2));
    this.delivery = readU16(bytes, start + 14);
    this.epoch = readU32(bytes, start + 16);
    this.slot = readU32(bytes, start + 20);
  }
}

/** The fields that identify a lease. */
export interface LeaseId {
  readonly shard: number;
  readonly order: number;
  readonly tag: number;
  readonly delivery: number;
  readonly epoch: number;
  readonly slot: number;
}

/** A copy that won't change when the original object is reused. */
export function copyLeaseId({ shard, order, tag, delivery, epoch, slot }: LeaseId): LeaseId {
  return { shard, order, tag, delivery, epoch, slot };
}

/** Writes a lease into `bytes` at `at`. */
export function writeLease(bytes: Uint8Array, at: number, lease: LeaseId): void {
  const sequence = sequenceOf(lease.order);
  writeU16(bytes, at, lease.shard);
  writeU16(bytes, at + 2, indexOf(lease.order));
  writeU32(bytes, at + 4, lease.tag);
  writeU32(bytes, at + 8, sequence);
  writeU16(bytes, at + 12, sequence / 0x1_0000_0000);
  writeU16(bytes, at + 14, lease.delivery);
  writeU32(bytes, at + 16, lease.epoch);
  writeU32(bytes, at + 20, lease.slot);
}

/** The serialized lease. */
export function leaseBytes(lease: LeaseId): Buffer {
  const bytes = Buffer.alloc(LEASE_BYTES);
  writeLease(bytes, 0, lease);
  return bytes;
}

/** The lease's contribution to `Heartbeat.hash`: the XOR of its first four words. */
export function leaseHash(shard: number, order: number, tag: number, delivery: number): number {
  const sequence = sequenceOf(order);
  const first = shard | (indexOf(order) << 16);
  const last = Math.floor(sequence / 0x1_0000_0000) | (delivery << 16);
  return (first ^ tag ^ (sequence >>> 0) ^ last) >>> 0;
}

/** {@link leaseHash} for a serialized lease at `start`. */
export function leaseHashOf(bytes: Uint8Array, start: number): number {
  let hash = 0;
  for (let at = start; at < start + 16; at += 4) hash ^= readU32(bytes, at);
  return hash >>> 0;
}

function readU16(bytes: Uint8Array, at: number): number {
  return bytes[at]! | (bytes[at + 1]! << 8);
}

function readU32(bytes: Uint8Array, at: number): number {
  return (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0;
}

function writeU16(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
}

function writeU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value >>> 16;
  bytes[at + 3] = value >>> 24;
}
