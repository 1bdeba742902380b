import { create, toBinary } from '@bufbuild/protobuf';
import type { Link } from '../../cluster/link.ts';
import type { Delivery } from '../../wire/native/delivery.ts';
import type { RelayedSession } from '../../wire/peer/gateway-ops.ts';
import { ProgressSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { LeaseName } from '../../wire/native/lease.ts';
import type { OwnerOps } from '../../wire/peer/owner-ops.ts';
import type { Consumer, Progress } from '../owner/consumer.ts';
import type { Binding } from '../sessions/binding.ts';
import { resume, unbind } from '../sessions/binding.ts';
import type { RegisteredSession } from '../sessions/registry.ts';
import type { ShardManager } from '../shard-manager.ts';

/** The maximum number of unacknowledged copies per listener. They are lost if its client disconnects. */
const COPIES = 100;

/** The proxy of a session whose client is connected to another broker, for the local owners. */
export class RemoteSession implements RegisteredSession {
  readonly session: string;
  readonly client: string;
  incarnation: number;
  readonly seats = new Map<number, Binding>();
  /** Its reference number on the link. */
  private readonly ref: number;
  private readonly link: Link;
  private readonly ops: OwnerOps;
  private readonly shards: ShardManager;
  private readonly starving = new Set<number>();
  /** Unacknowledged copies, by attachment. */
  private readonly copies = new Map<number, number>();
  private paused = false;
  private left = false;

  constructor(
    ref: number,
    { id, client, incarnation }: RelayedSession,
    link: Link,
    ops: OwnerOps,
    shards: ShardManager,
  ) {
    this.ref = ref;
    this.link = link;
    this.ops = ops;
    this.shards = shards;
    this.session = id;
    this.client = client;
    this.incarnation = incarnation;
  }

  get connected(): boolean {
    return !this.left;
  }

  get isOpen(): boolean {
    return !this.left && !this.paused;
  }

  ready({ spec, listener }: Consumer): boolean {
    const free = !this.paused && !this.left && this.link.ready;
    if (free && (!listener || (this.copies.get(spec.number) ?? 0) < COPIES)) return true;
    this.starving.add(spec.number);
    return false;
  }

  deliver(delivery: Delivery): void {
    const { attachment, lease } = delivery;
    if (!lease) this.copies.set(attachment, (this.copies.get(attachment) ?? 0) + 1);
    this.ops.deliver(this.ref, delivery);
  }

  leaseKept(lease: LeaseName): void {
    this.ops.kept(this.ref, lease);
  }

  leaseEnded(lease: LeaseName): void {
    this.ops.ended(this.ref, lease);
  }

  abort(lease: LeaseName, reason: string): void {
    this.ops.abort(this.ref, lease, reason);
  }

  tell(progress: Progress): void {
    const bytes = toBinary(ProgressSchema, create(ProgressSchema, progress));
    this.ops.tell(this.ref, bytes, 0, bytes.length);
  }

  replaced(by: number): void {
    if (!this.left) this.ops.replaced(this.ref, by);
    this.leave();
  }

  /** Call when the gateway has acknowledged `count` copies. */
  took(attachment: number, count: number): void {
    const left = (this.copies.get(attachment) ?? 0) - count;
    if (left > 0) this.copies.set(attachment, left);
    else this.copies.delete(attachment);
    this.resume();
  }

  /** Pauses or resumes deliveries. */
  pause(paused: boolean): void {
    this.paused = paused;
    if (!paused) this.resume();
  }

  /** Runs `action` with deliveries paused. */
  withhold(act: () => void): void {
    const { paused } = this;
    this.paused = true;
    act();
    this.pause(paused);
  }

  /** Call this when more can be delivered. */
  resume(): void {
    const starving = [...this.starving];
    this.starving.clear();
    for (const number of starving) {
      const seat = this.seats.get(number);
      if (seat) resume(seat, this.shards.owner(seat.shard));
    }
  }

  /** Removes the attachments. The session keeps its leases. */
  leave(): void {
    this.left = true;
    for (const seat of this.seats.values()) this.unseat(seat);
  }

  unseat(seat: Binding): void {
    this.seats.delete(seat.spec.number);
    unbind(seat, this.shards.owner(seat.shard));
  }
}
