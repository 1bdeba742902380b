import { create, toBinary } from '@bufbuild/protobuf';
import type { Link } from '../../cluster/link.ts';
import type { Metrics } from '../../obs/metrics.ts';
import type { Delivery } from '../../wire/native/frames/delivery.ts';
import type { RelayedSession } from '../../wire/peer/gateway-ops.ts';
import { ProgressSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { LeaseId } from '../../wire/native/frames/lease.ts';
import type { OwnerOps } from '../../wire/peer/owner-ops.ts';
import type { Consumer, Progress } from '../owner/queues/consumer.ts';
import type { RemoteLender } from '../owner/queues/borrower.ts';
import type { Binding } from '../sessions/binding.ts';
import { resume, unbind } from '../sessions/binding.ts';
import type { RegisteredSession } from '../sessions/registry.ts';
import type { ShardManager } from '../shards/shard-manager.ts';

/** The maximum number of unacknowledged copies per listener. They are lost if its client disconnects. */
const MAX_COPIES = 100;

/** What the remote sessions of a broker share. */
export interface RemoteSessionServices {
  readonly shards: ShardManager;
  readonly metrics: Pick<Metrics, 'copiesDropped'>;
}

/** The proxy of a session whose client is connected to another broker, for the local owners. */
export class RemoteSession implements RegisteredSession {
  readonly id: string;
  readonly client: string;
  incarnation: number;
  /** Known once the session has attached a listener. */
  readsPayloadRefs = false;
  replayVersion = 0;
  acksMayWait = false;
  readonly bindings = new Map<number, Binding>();
  /** Its reference number on the link. */
  private readonly ref: number;
  private readonly link: Link;
  private readonly ops: OwnerOps;
  private readonly shards: ShardManager;
  private readonly metrics: RemoteSessionServices['metrics'];
  private readonly blocked = new Set<number>();
  /** Unacknowledged copies, by attachment. */
  private readonly copies = new Map<number, number>();
  private paused = false;
  private closed = false;

  constructor(
    ref: number,
    { id, client, incarnation }: RelayedSession,
    link: Link,
    ops: OwnerOps,
    { shards, metrics }: RemoteSessionServices,
  ) {
    this.metrics = metrics;
    this.ref = ref;
    this.link = link;
    this.ops = ops;
    this.shards = shards;
    this.id = id;
    this.client = client;
    this.incarnation = incarnation;
  }

  get gateway(): string {
    return this.link.peer;
  }

  get connected(): boolean {
    return !this.closed;
  }

  get isOpen(): boolean {
    return !this.closed && !this.paused;
  }

  /** Whether it has copies that may not have reached its gateway yet. */
  get hasCopiesInTransit(): boolean {
    return this.copies.size > 0 && this.link.isSending === true;
  }

  ready({ spec, listener }: Consumer): boolean {
    const free = !this.paused && !this.closed && this.link.ready;
    if (free && (!listener || (this.copies.get(spec.number) ?? 0) < MAX_COPIES)) return true;
    this.blocked.add(spec.number);
    return false;
  }

  deliver(delivery: Delivery): void {
    const { attachment, lease } = delivery;
    if (!lease) this.copies.set(attachment, (this.copies.get(attachment) ?? 0) + 1);
    this.ops.deliver(this.ref, delivery);
  }

  leaseKept(lease: LeaseId): void {
    this.ops.kept(this.ref, lease);
  }

  leaseEnded(lease: LeaseId): void {
    this.ops.ended(this.ref, lease);
  }

  abort(lease: LeaseId, reason: string): void {
    this.ops.abort(this.ref, lease, reason);
  }

  sendProgress(progress: Progress): void {
    const bytes = toBinary(ProgressSchema, create(ProgressSchema, progress));
    this.ops.progress(this.ref, bytes, 0, bytes.length);
  }

  replaced(by: number): void {
    if (!this.closed) this.ops.replaced(this.ref, by);
    this.close();
  }

  /** The window of an attachment that borrows its credit from the gateway. */
  lenderOf(attachment: number): RemoteLender {
    const { ops, ref } = this;
    return {
      gateway: ops,
      ask: (wanted, maxLoad) => ops.ask(ref, attachment, wanted, maxLoad),
      report: (usage) => ops.usage(ref, attachment, usage),
    };
  }

  /** Call when the gateway has acknowledged `count` copies. */
  ackCopies(attachment: number, count: number): void {
    const remaining = (this.copies.get(attachment) ?? 0) - count;
    if (remaining > 0) this.copies.set(attachment, remaining);
    else this.copies.delete(attachment);
    this.resume();
  }

  /** Pauses or resumes deliveries. */
  pause(paused: boolean): void {
    this.paused = paused;
    if (!paused) this.resume();
  }

  /** Runs `action` with deliveries paused. */
  whilePaused(action: () => void): void {
    const { paused } = this;
    this.paused = true;
    action();
    this.pause(paused);
  }

  /** Call this when more can be delivered. */
  resume(): void {
    const blocked = [...this.blocked];
    this.blocked.clear();
    for (const number of blocked) {
      const binding = this.bindings.get(number);
      if (binding) resume(binding, this.shards.owner(binding.shard));
    }
  }

  /** Removes the attachments. The session keeps its leases. Its unacknowledged copies count as dropped. */
  close(): void {
    this.closed = true;
    for (const count of this.copies.values()) this.metrics.copiesDropped.add(count);
    this.copies.clear();
    for (const binding of this.bindings.values()) this.removeBinding(binding);
  }

  removeBinding(binding: Binding): void {
    this.bindings.delete(binding.spec.number);
    unbind(binding, this.shards.owner(binding.shard));
  }
}
