import { fromBinary } from '@bufbuild/protobuf';
import type { Link } from '../../cluster/link.ts';
import type { Epoch } from '../../core/shard/state.ts';
import type { HubError } from '../../std/errors.ts';
import type { Delivery } from '../../wire/native/delivery.ts';
import { EdgeOps } from '../../wire/peer/gateway-ops.ts';
import { ProgressSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Lease, LeaseName } from '../../wire/native/lease.ts';
import { SUSPECT_SLOT } from '../../wire/native/lease.ts';
import type { OwnerVisitor } from '../../wire/peer/owner-ops.ts';
import { OwnerOpsReader } from '../../wire/peer/owner-ops.ts';
import type { PendingSettlement, PendingSettlements, Settler } from './pending-settlements.ts';
import type { RelayedSession } from './relayed-session.ts';
import type { Binding } from '../sessions/binding.ts';

/** Receives what owners on other brokers say. */
export interface Hearer {
  readonly settlements: PendingSettlements;
  /** The session that has this number on links. */
  relayedAs(ref: number): RelayedSession | undefined;
  /** An owner knows this incarnation of the session, and has forgotten what it was told about the one here. */
  replaced(relayed: RelayedSession, incarnation: number): void;
  /** Whether the session may get this suspect now. If not, its owner gets it back. */
  tryOut(relayed: RelayedSession, lease: LeaseName): boolean;
}

/**
 * The broker at the other end of a link, as the owner of shards: what it was told, and what it says to sessions here.
 */
export class RemoteOwner implements OwnerVisitor, Settler {
  readonly link: Link;
  /** Operations for sessions that it {@link knows}. */
  readonly ops: EdgeOps;
  /** Shards about which it was told everything, with their epochs at that time. */
  readonly shards = new Map<number, Epoch>();
  private readonly hearer: Hearer;
  private readonly sessions = new Set<RelayedSession>();
  private readonly reader = new OwnerOpsReader();

  constructor(link: Link, hearer: Hearer) {
    this.link = link;
    this.ops = new EdgeOps(link);
    this.hearer = hearer;
  }

  // ── What it is told ──────────────────────────────────────────────────────────────────────────

  /** Whether it was told about the session. */
  knows(relayed: RelayedSession): boolean {
    return this.sessions.has(relayed);
  }

  /** Tells it about the session, if it does not know it yet. */
  introduce(relayed: RelayedSession): void {
    if (this.sessions.has(relayed)) return;
    this.sessions.add(relayed);
    this.describe(relayed);
    if (relayed.paused) this.ops.pause(relayed.ref, true);
  }

  /** Tells it the id and the current incarnation of the session. */
  describe({ ref, session: { session: id, incarnation, client } }: RelayedSession): void {
    this.ops.session(ref, { id, incarnation, client });
  }

  attach(relayed: RelayedSession, { spec, mailbox, shard, window }: Binding): void {
    const { number, agent, listener, maxWindow, attachedAt } = spec;
    const types = [...spec.types];
    const taskIds = [...spec.taskIds];
    const how = { agent, listener, window, maxWindow, attachedAt, types, taskIds };
    this.introduce(relayed);
    relayed.seatedIn.add(shard);
    this.ops.attach(relayed.ref, { number, mailbox, shard, ...how });
  }

  /** Says what the session holds in the shard. What the owner delivers before it has answered this call is void. */
  reconcile(relayed: RelayedSession, shard: number, call: number): void {
    this.introduce(relayed);
    relayed.leases.fence(shard, call);
    this.ops.reconcile(relayed.ref, shard, call, relayed.leases.with(shard));
  }

  settle(call: number, { relayed, bytes, start, end }: PendingSettlement): void {
    this.introduce(relayed);
    this.ops.settle(relayed.ref, call, bytes, start, end);
  }

  /** The session will not come back. `counts`: it was lost. This owner may never have heard of it. */
  gone(relayed: RelayedSession, counts: boolean): void {
    if (!this.sessions.delete(relayed)) this.describe(relayed);
    this.ops.gone(relayed.ref, counts);
  }

  /** The session no longer belongs to this broker. */
  moved(relayed: RelayedSession): void {
    this.sessions.delete(relayed);
    this.ops.moved(relayed.ref);
  }

  // ── What it says ─────────────────────────────────────────────────────────────────────────────

  /** Reads a message in `bytes[start, end)`. */
  hear(bytes: Buffer, start: number, end: number): void {
    this.reader.read(bytes, start, end, this);
  }

  deliver(ref: number, delivery: Delivery): void {
    const { attachment, lease } = delivery;
    const relayed = this.hearer.relayedAs(ref);
    if (!relayed) return;
    if (lease) {
      // The owner will learn that the session does not have this lease, or has learnt it from a later report.
      if (relayed.leases.isFenced(lease.shard) || !this.shards.has(lease.shard)) return;
      if (lease.slot >= SUSPECT_SLOT && !this.hearer.tryOut(relayed, lease)) return;
      relayed.leases.add(lease, relayed.session.seat(attachment));
    }
    relayed.session.deliver(delivery);
    if (!lease) relayed.copied(attachment, this.ops);
  }

  reconciled(ref: number, shard: number, call: number): void {
    // By now, everything that the owner knows about the session's leases has arrived. Earlier, it could have been lost
    // with the link.
    if (this.shards.has(shard)) this.hearer.relayedAs(ref)?.leases.answered(shard, call);
  }

  ended(ref: number, lease: Lease): void {
    // Another owner may have kept the lease, or given the task to the session again.
    if (this.shards.has(lease.shard)) this.hearer.relayedAs(ref)?.end(lease);
  }

  kept(ref: number, lease: Lease): void {
    const relayed = this.hearer.relayedAs(ref);
    // If the shard has another owner by now, perhaps this broker, that one knows the lease from the session.
    if (!relayed || relayed.leases.find(lease) || !this.shards.has(lease.shard)) return;
    relayed.leases.add(lease, undefined);
    relayed.session.leaseKept(lease);
  }

  abort(ref: number, lease: Lease, reason: string): void {
    this.hearer.relayedAs(ref)?.session.abort(lease, reason);
  }

  tell(ref: number, bytes: Buffer, start: number, end: number): void {
    this.hearer.relayedAs(ref)?.session.tell(fromBinary(ProgressSchema, bytes.subarray(start, end)));
  }

  settled(first: number, count: number): void {
    for (let at = 0; at < count; at++) this.hearer.settlements.answered((first + at) >>> 0);
  }

  refused(call: number, error: HubError): void {
    this.hearer.settlements.refused(call, this, error);
  }

  attached(ref: number, attachment: number): void {
    const session = this.hearer.relayedAs(ref)?.session;
    const seat = session?.seat(attachment);
    if (seat) session!.attached(seat);
  }

  replaced(ref: number, incarnation: number): void {
    const relayed = this.hearer.relayedAs(ref);
    if (relayed) this.hearer.replaced(relayed, incarnation);
  }
}
