import { fromBinary } from '@bufbuild/protobuf';
import type {
  PublishAck,
  ServerFrame,
  SettleAck,
  SlotChange,
  Write,
} from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Result } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { ResultSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { Suspension } from './suspensions.ts';
import { Lease, LEASE_BYTES } from '../../../../src/wire/native/frames/lease.ts';
import type { DeliveryScan, ServerFrameVisitor } from '../../../../src/wire/native/frames/server-frame.ts';
import { ServerFrameReader } from '../../../../src/wire/native/frames/server-frame.ts';
import type { ReadTaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { TaskReader } from '../../../../src/wire/native/tasks/task.ts';

/** How a holder settles a lease. */
export interface SimSettlement {
  readonly lease: string;
  readonly verdict: 'completed' | 'failed' | 'rejected' | 'released' | 'suspended';
  /** The result, or the error. */
  readonly text: string;
  readonly retryAfterMs: number;
  readonly suspension?: Suspension;
  /** The real cost of the delivery. */
  readonly cost?: number;
  /** Called when the client learns that the broker has accepted the settlement. */
  readonly accepted?: () => void;
  /** Called when the broker has refused the settlement for that many milliseconds. */
  readonly deferred?: (ms: number) => void;
}

/** Output, a state or a change of its slot that a holder writes. */
export interface SimWrite {
  readonly lease: string;
  readonly number: number;
  readonly chunks: readonly string[];
  readonly state: string | undefined;
  readonly slot?: SlotChange;
  /** What a handler with steps writes, instead of `chunks`. */
  readonly journal?: Pick<Write, 'chunks' | 'parts' | 'steps' | 'cost'> & Partial<Pick<Write, 'entries'>>;
}

/** The meaning of a part of a client's frame, for the ledger. */
export type ClientOp =
  | {
      readonly kind: 'hello';
      readonly sessionId: string;
      readonly incarnation: number;
      readonly inFlight: readonly string[];
    }
  | {
      readonly kind: 'attach';
      readonly attachment: number;
      readonly mailbox: string;
      readonly window: number;
      readonly listener: boolean;
      readonly consume: boolean;
      /** Whether it is a listener that may miss broadcasts, because it has a type filter or does not consume. */
      readonly filtered: boolean;
    }
  | { readonly kind: 'detach'; readonly attachment: number }
  | { readonly kind: 'window'; readonly attachment: number; readonly window: number }
  | { readonly kind: 'publish'; readonly batch: number; readonly nonces: readonly string[] }
  | { readonly kind: 'settle'; readonly batch: number; readonly items: readonly SimSettlement[] }
  | { readonly kind: 'write'; readonly batch: number; readonly write: SimWrite }
  | { readonly kind: 'extend'; readonly lease: string }
  | { readonly kind: 'cancel'; readonly call: number; readonly to: string; readonly id: string }
  | { readonly kind: 'inFlight'; readonly leases: readonly string[] }
  | { readonly kind: 'goodbye' }
  | { readonly kind: 'other' };

/** A client's frame on its way to the broker. */
export interface ClientFrame {
  readonly bytes: Buffer;
  readonly ops: readonly ClientOp[];
}

/** A task or a result, as the broker has written it. */
export interface Delivered {
  readonly attachment: number;
  /** The bytes of the lease, as text; empty for copies. */
  readonly lease: string;
  /** The name of the task in the log: its shard, order (sequence number and index) and tag. */
  readonly name: string;
  readonly shard: number;
  readonly order: number;
  readonly delivery: number;
  readonly attempt: number;
  readonly task: ReadTaskFields | undefined;
  readonly result: Result | undefined;
}

/** One part of a broker's frame. */
export type Event =
  | { readonly kind: 'published'; readonly ack: PublishAck }
  | { readonly kind: 'settled'; readonly ack: SettleAck }
  | { readonly kind: 'delivery'; readonly delivered: Delivered }
  | { readonly kind: 'control'; readonly frame: ServerFrame };

/** A lease as text, which is how the simulation keeps leases. */
export function leaseText(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('latin1');
}

export function leaseBytes(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}

/** The name in the log of the task that a lease belongs to. */
export function leaseName(text: string): string {
  return nameOf(leaseOf(text));
}

export function leaseOf(text: string): Lease {
  const lease = new Lease();
  lease.read(leaseBytes(text), 0, LEASE_BYTES);
  return lease;
}

/** The name of a task in the log. */
export function nameOf({ shard, order, tag }: Pick<Lease, 'shard' | 'order' | 'tag'>): string {
  return `${shard}/${order}/${tag}`;
}

/** Splits a broker's frames into events. */
export class FrameReader implements ServerFrameVisitor {
  private readonly reader = new ServerFrameReader();
  private readonly tasks = new TaskReader();
  private readonly lease = new Lease();
  private events: Event[] = [];

  read(bytes: Buffer): readonly Event[] {
    this.events = [];
    this.reader.read(bytes, this);
    return this.events;
  }

  published(ack: PublishAck): void {
    this.events.push({ kind: 'published', ack });
  }

  settled(ack: SettleAck): void {
    this.events.push({ kind: 'settled', ack });
  }

  control(frame: ServerFrame): void {
    this.events.push({ kind: 'control', frame });
  }

  delivery(scan: DeliveryScan): void {
    const { lease } = this;
    const leased = scan.leaseEnd > scan.leaseStart;
    if (leased) lease.read(scan.bytes, scan.leaseStart, scan.leaseEnd);
    const { bodyStart, bodyEnd, bytes } = scan;
    const delivered = {
      attachment: scan.attachment,
      lease: leased ? leaseText(bytes.subarray(scan.leaseStart, scan.leaseEnd)) : '',
      name: leased ? nameOf(lease) : '',
      shard: leased ? lease.shard : -1,
      order: leased ? lease.order : -1,
      delivery: leased ? lease.delivery : 0,
      attempt: scan.attempt,
      task: scan.isResult ? undefined : this.tasks.read(bytes, bodyStart, bodyEnd),
      result: scan.isResult ? fromBinary(ResultSchema, bytes.subarray(bodyStart, bodyEnd)) : undefined,
    };
    this.events.push({ kind: 'delivery', delivered });
  }
}
