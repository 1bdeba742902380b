import { fromBinary } from '@bufbuild/protobuf';
import type { SessionEnd } from '../../core/requeue-cause.ts';
import type { Link } from '../../cluster/link.ts';
import type { Backlog } from '../../core/lending/backlog.ts';
import type { Share, Usage } from '../../core/lending/shared-window.ts';
import type { Epoch } from '../../core/shard/state.ts';
import type { HubError } from '../../std/errors.ts';
import type { Delivery } from '../../wire/native/frames/delivery.ts';
import { Flow, GatewayOps } from '../../wire/peer/gateway-ops.ts';
import { ProgressSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Lease, LeaseId } from '../../wire/native/frames/lease.ts';
import { SUSPECT_SLOT } from '../../wire/native/frames/lease.ts';
import type { OwnerVisitor } from '../../wire/peer/owner-ops.ts';
import { OwnerOpsReader } from '../../wire/peer/owner-ops.ts';
import type { PendingSettlement, PendingSettlements, Settler } from './pending-settlements.ts';
import type { RelayedSession } from './relayed-session.ts';
import { RemotePartition } from './remote-partition.ts';
import type { Binding } from '../sessions/binding.ts';

/** Handles the operations that remote owners send. */
export interface OwnerHandler {
  readonly settlements: PendingSettlements;
  /** The session with this reference number. */
  sessionByRef(ref: number): RelayedSession | undefined;
  /** An owner knows this incarnation of the session, and has forgotten the local one. */
  replaced(relayed: RelayedSession, incarnation: number): void;
  /** Starts a probe if the session may receive this suspect now. Otherwise releases the lease and returns false. */
  startProbe(relayed: RelayedSession, lease: LeaseId): boolean;
}

/**
 * The broker at the other end of a link, as an owner of shards: what has been reported to it, and the operations that
 * it sends to local sessions.
 */
export class RemoteOwner implements OwnerVisitor, Settler {
  readonly link: Link;
  /** Operations for sessions that it {@link knows}. */
  readonly ops: GatewayOps;
  /** The shards for which it has received the full report, with their epochs at that time. */
  readonly shards = new Map<number, Epoch>();
  private readonly handler: OwnerHandler;
  private readonly sessions = new Set<RelayedSession>();
  /** The backlogs of its partitions that have asked local workers for credit, by shard and mailbox. */
  private readonly backlogs = new Map<number, Map<string, Backlog>>();
  /** The callbacks of {@link confirm}, by call. */
  private readonly confirmations = new Map<number, () => void>();
  private readonly reader = new OwnerOpsReader();

  constructor(link: Link, handler: OwnerHandler) {
    this.link = link;
    this.ops = new GatewayOps(link);
    this.handler = handler;
  }

  /** Ignores what it sends about the shard, until the shard is reported to it again. */
  dropShard(shard: number): void {
    this.shards.delete(shard);
    this.backlogs.delete(shard);
  }

  /** The last backlog that it has announced for the partition. */
  backlogOf(shard: number, mailbox: string): Backlog | undefined {
    return this.backlogs.get(shard)?.get(mailbox);
  }

  // Outgoing operations

  /** Whether the session has been introduced to this owner. */
  knows(relayed: RelayedSession): boolean {
    return this.sessions.has(relayed);
  }

  /** Introduces the session, unless the owner already knows it. */
  introduce(relayed: RelayedSession): void {
    if (this.sessions.has(relayed)) return;
    this.sessions.add(relayed);
    this.describe(relayed);
    if (relayed.paused || relayed.session.acksMayWait) this.describeFlow(relayed);
  }

  /** Sends whether deliveries to the session are paused, or else whether its acks may wait. */
  describeFlow({ ref, paused, session }: RelayedSession): void {
    this.ops.flow(ref, paused ? Flow.paused : session.acksMayWait ? Flow.acksMayWait : Flow.open);
  }

  /** Sends the id and the current incarnation of the session. */
  describe({ ref, session: { id, incarnation, client } }: RelayedSession): void {
    this.ops.session(ref, { id, incarnation, client });
  }

  attach(relayed: RelayedSession, { spec, mailbox, shard, window, share }: Binding): void {
    const { number, agent, listener, maxWindow, attachedAt } = spec;
    const types = [...spec.types];
    const taskIds = [...spec.taskIds];
    const readsPayloadRefs = listener && relayed.session.readsPayloadRefs === true;
    const { replayVersion = 0 } = relayed.session;
    const settings = {
      agent,
      listener,
      consumes: spec.consumes === true,
      isInSession: spec.isInSession === true,
      readsPayloadRefs,
      replayVersion,
      borrows: share !== undefined,
      window,
      maxWindow,
      attachedAt,
      types,
      taskIds,
    };
    this.introduce(relayed);
    relayed.boundShards.add(shard);
    this.ops.attach(relayed.ref, { number, mailbox, shard, ...settings });
  }

  /** Reports the session's leases in the shard. The owner's deliveries before its response to this call are void. */
  reconcile(relayed: RelayedSession, shard: number, call: number): void {
    this.introduce(relayed);
    relayed.leases.fence(shard, call);
    this.ops.reconcile(relayed.ref, shard, call, relayed.leases.inShard(shard));
  }

  settle(call: number, { kind, relayed, bytes, start, end }: PendingSettlement): void {
    this.introduce(relayed);
    this.ops[kind](relayed.ref, call, bytes, start, end);
  }

  /**
   * Calls `done` when the owner has read all earlier operations, and its deliveries until then have arrived, or when the
   * link has closed. An owner does not respond for a session that has moved.
   */
  confirm(relayed: RelayedSession, call: number, done: () => void): void {
    this.confirmations.set(call, done);
    this.ops.confirm(relayed.ref, call);
  }

  /** Call when the link has closed, so that nothing more can arrive. */
  closed(): void {
    for (const done of this.confirmations.values()) done();
    this.confirmations.clear();
  }

  /** Reports the end of the session, which this owner may not know. */
  endSession(relayed: RelayedSession, end: SessionEnd): void {
    if (!this.sessions.delete(relayed)) this.describe(relayed);
    this.ops.endSession(relayed.ref, end);
  }

  /** Reports that the session no longer belongs to this broker. */
  moved(relayed: RelayedSession): void {
    this.sessions.delete(relayed);
    this.ops.moved(relayed.ref);
  }

  // Incoming operations

  /** Reads a message in `bytes[start, end)`. */
  receive(bytes: Buffer, start: number, end: number): void {
    this.reader.read(bytes, start, end, this);
  }

  deliver(ref: number, delivery: Delivery): void {
    const { attachment, lease } = delivery;
    const relayed = this.handler.sessionByRef(ref);
    if (!relayed) return;
    if (lease) {
      // The owner will learn from a report that the session does not hold this lease, or already has.
      if (relayed.leases.isFenced(lease.shard) || !this.shards.has(lease.shard)) return;
      if (lease.slot >= SUSPECT_SLOT && !this.handler.startProbe(relayed, lease)) return;
      relayed.leases.add(lease, relayed.session.binding(attachment));
    }
    relayed.session.deliver(delivery);
    if (!lease) relayed.copied(attachment, this.ops);
  }

  reconciled(ref: number, shard: number, call: number): void {
    // Everything that the owner knows about the session's leases has now arrived. Before, it could have been lost with
    // the link.
    if (this.shards.has(shard)) this.handler.sessionByRef(ref)?.leases.acknowledged(shard, call);
  }

  ended(ref: number, lease: Lease): void {
    // Ignore a former owner: the new one may have kept the lease, or delivered the task to the session again.
    if (this.shards.has(lease.shard)) this.handler.sessionByRef(ref)?.end(lease);
  }

  kept(ref: number, lease: Lease): void {
    const relayed = this.handler.sessionByRef(ref);
    // If the shard has a new owner, possibly this broker, that owner learns of the lease from the session.
    if (!relayed || relayed.leases.find(lease) || !this.shards.has(lease.shard)) return;
    relayed.leases.add(lease, undefined);
    relayed.session.leaseKept(lease);
  }

  abort(ref: number, lease: Lease, reason: string): void {
    this.handler.sessionByRef(ref)?.session.abort(lease, reason);
  }

  progress(ref: number, bytes: Buffer, start: number, end: number): void {
    this.handler
      .sessionByRef(ref)
      ?.session.sendProgress(fromBinary(ProgressSchema, bytes.subarray(start, end)));
  }

  settled(first: number, count: number): void {
    for (let at = 0; at < count; at++) this.handler.settlements.complete((first + at) >>> 0);
  }

  exhausted(call: number): void {
    this.handler.settlements.exhausted(call, this);
  }

  refused(call: number, error: HubError): void {
    const confirmed = this.confirmations.get(call);
    if (!confirmed) return this.handler.settlements.refused(call, this, error);
    this.confirmations.delete(call);
    confirmed();
  }

  attached(ref: number, attachment: number): void {
    const relayed = this.handler.sessionByRef(ref);
    const binding = relayed?.session.binding(attachment);
    if (!relayed || !binding) return;
    if (this.shards.has(binding.shard)) binding.share?.connect(new RemotePartition(this, relayed, binding));
    relayed.session.attached(binding);
  }

  ask(ref: number, attachment: number, wanted: number, maxLoad: number): void {
    this.shareOf(ref, attachment)?.ask(wanted, maxLoad);
  }

  usage(ref: number, attachment: number, usage: Usage): void {
    this.shareOf(ref, attachment)?.report(usage);
  }

  backlog(shard: number, mailbox: string, backlog: Backlog | undefined): void {
    if (!this.shards.has(shard)) return;
    const backlogs = this.backlogs.get(shard) ?? new Map<string, Backlog>();
    this.backlogs.set(shard, backlogs);
    if (backlog) backlogs.set(mailbox, backlog);
    else backlogs.delete(mailbox);
  }

  replaced(ref: number, incarnation: number): void {
    const relayed = this.handler.sessionByRef(ref);
    if (relayed) this.handler.replaced(relayed, incarnation);
  }

  /** The share of a binding, unless its shard has another owner. */
  private shareOf(ref: number, attachment: number): Share | undefined {
    const binding = this.handler.sessionByRef(ref)?.session.binding(attachment);
    return binding && this.shards.has(binding.shard) ? binding.share : undefined;
  }
}
