import { create, toBinary } from '@bufbuild/protobuf';
import type { SessionEnd } from '../../core/requeue-cause.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import type { Link, LinkListener } from '../../cluster/link.ts';
import type { Clock } from '../../std/clock.ts';
import type { GatewayOps } from '../../wire/peer/gateway-ops.ts';
import type { ProgressUpdate } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { ProgressUpdateSchema, SettlementSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { LeaseId } from '../../wire/native/frames/lease.ts';
import { leaseBytes, copyLeaseId } from '../../wire/native/frames/lease.ts';
import { LEASE_LOST } from '../owner/queues/consumer.ts';
import type { Owner } from '../owner/owner.ts';
import type { PoisonDetector } from '../owner/queues/poison-detector.ts';
import type { PendingSettlement } from './pending-settlements.ts';
import { PendingSettlements } from './pending-settlements.ts';
import { RelayedSession } from './relayed-session.ts';
import type { OwnerHandler } from './remote-owner.ts';
import { RemoteOwner } from './remote-owner.ts';
import type { Binding } from '../sessions/binding.ts';
import type { LocalSession } from '../sessions/registry.ts';

/** How long a suspect waits at its owner if the session holds a suspect from another broker, in milliseconds. */
const SUSPECT_DELAY_MS = 5000;

/** A session that has ended. */
interface EndedSession {
  readonly relayed: RelayedSession;
  readonly end: SessionEnd;
}

/** Options of {@link RelayClient}. */
export interface RelayClientOptions {
  readonly cluster: Cluster;
  readonly shards: () => number;
  /** Whether a local owner has the shard: it is serving, or flushing its last transitions. */
  readonly serves: (shard: number) => boolean;
  readonly clock: Clock;
  readonly poisonDetector: PoisonDetector;
  /** Called when another broker has a later incarnation of the session. */
  readonly replaced: (session: LocalSession, by: number) => void;
}

/**
 * The gateway side of the relay: connects the sessions of this broker with owners on other brokers.
 *
 * When an owner takes over a shard, or a link to it opens, it gets a full report for the shard: the attachments, the
 * leases, and the unacknowledged settlements. So earlier message loss does not matter. While a shard has no owner, this
 * state waits here.
 */
export class RelayClient implements LinkListener, OwnerHandler {
  readonly settlements: PendingSettlements;
  private readonly options: RelayClientOptions;
  private readonly sessions = new Map<string, RelayedSession>();
  private readonly byRef = new Map<number, RelayedSession>();
  /** Brokers to which a link is open. */
  private readonly owners = new Map<string, RemoteOwner>();
  /** Sessions that ended while a shard in which they have leases had no owner, by shard and id. */
  private readonly endedSessions = new Map<number, Map<string, EndedSession>>();
  private readonly arrivals = { count: 0 };
  private refs = 0;
  private calls = 0;

  constructor(options: RelayClientOptions) {
    this.options = options;
    this.settlements = new PendingSettlements(options.clock, (shard) => this.ownerOf(shard));
  }

  // Requests from sessions

  /** Attaches at the owner of the shard, as soon as there is one. */
  attach(binding: Binding, session: LocalSession): void {
    const relayed = this.relayed(session);
    relayed.cancelLoans(binding);
    this.ownerOf(binding.shard)?.attach(relayed, binding);
  }

  detach(binding: Binding, session: string): void {
    this.sendToOwner(session, binding.shard, (ops, ref) => ops.detach(ref, binding.spec.number));
  }

  resize(binding: Binding, session: string): void {
    this.sendToOwner(session, binding.shard, (ops, ref) =>
      ops.window(ref, binding.spec.number, binding.window),
    );
  }

  /** Pauses or resumes deliveries to the session. */
  pause(session: string, paused: boolean): void {
    const relayed = this.sessions.get(session);
    if (!relayed || relayed.paused === paused) return;
    relayed.paused = paused;
    for (const owner of this.ownersOf(relayed)) owner.describeFlow(relayed);
    if (!paused) relayed.ackCopies();
  }

  /** Call when the session's acks may no longer wait. */
  acksFlushed(session: string): void {
    const relayed = this.sessions.get(session);
    if (relayed) for (const owner of this.ownersOf(relayed)) owner.describeFlow(relayed);
  }

  /** Pauses deliveries to the session, and calls `done` when those that were on their way have arrived. */
  pauseAndConfirm(session: LocalSession, done: () => void): void {
    // Also needed without a remote owner, because a local one may still hand over its shard.
    const relayed = this.relayed(session);
    this.pause(session.id, true);
    this.confirm(relayed, () => {
      // The second round ensures that no owner counts these copies as dropped when the session moves.
      relayed.ackCopies();
      this.confirm(relayed, done);
    });
  }

  /** Calls `done` when all owners that know the session have read the operations so far. */
  private confirm(relayed: RelayedSession, done: () => void): void {
    const owners = this.ownersOf(relayed);
    let awaited = owners.length;
    if (awaited === 0) return done();
    for (const owner of owners) {
      owner.confirm(relayed, this.nextCall(), () => {
        if (--awaited === 0) done();
      });
    }
  }

  /** Sends a serialized settlement or write. `done` is called when the current or a later owner has responded. */
  settle(
    session: LocalSession,
    shard: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    done: PendingSettlement['done'],
    kind: PendingSettlement['kind'] = 'settle',
  ): void {
    const relayed = this.relayed(session);
    const settlement: PendingSettlement = {
      kind,
      relayed,
      shard,
      bytes,
      start,
      end,
      done,
      sentTo: undefined,
    };
    this.settlements.add(this.nextCall(), settlement);
  }

  extend(session: string, lease: LeaseId, runMs: number): void {
    this.sendToOwner(session, lease.shard, (ops, ref) => ops.extend(ref, lease, runMs));
  }

  progress(session: string, shard: number, update: ProgressUpdate): void {
    const bytes = toBinary(ProgressUpdateSchema, update);
    this.sendToOwner(session, shard, (ops, ref) => ops.progress(ref, bytes, 0, bytes.length));
  }

  /**
   * Call when the client has connected and reported its leases in the shard. Deliveries that it does not report never
   * reached it.
   */
  reconcile(session: LocalSession, shard: number, leases: readonly LeaseId[]): void {
    const relayed = this.relayed(session);
    relayed.hasResumed = true;
    // The session has resumed before any owner was told of its end.
    this.endedSessions.get(shard)?.delete(session.id);
    for (const lease of relayed.leases.compare(shard, leases, Infinity).missed) relayed.end(lease);
    relayed.leases.claim(shard, leases);
    this.ownerOf(shard)?.reconcile(relayed, shard, this.nextCall());
  }

  /** The logical clock for {@link compare}: the number of leases that have arrived so far. */
  get now(): number {
    return this.arrivals.count;
  }

  /**
   * Compares the leases that a client reports on an open connection. Returns the reported leases of the shard that it
   * does not hold, and the unreported ones that arrived `before` that logical time, which never reached it.
   */
  compare(
    session: string,
    shard: number,
    leases: readonly LeaseId[],
    before: number,
  ): { stale: LeaseId[]; missed: LeaseId[] } {
    const held = this.sessions.get(session)?.leases;
    return held?.compare(shard, leases, before) ?? { stale: [...leases], missed: [] };
  }

  /** Releases a task that never reached the client. It is not delivered again before `afterMs`. */
  release(session: LocalSession, lease: LeaseId, afterMs: number): void {
    const name = copyLeaseId(lease);
    const verdict = { case: 'released', value: { afterMs } } as const;
    const released = create(SettlementSchema, { lease: leaseBytes(lease), verdict });
    const bytes = toBinary(SettlementSchema, released);
    this.settle(session, lease.shard, bytes, 0, bytes.length, (error) => {
      // The owner does not know the lease either, so nothing else would ever report its end.
      if (error?.code === 'precondition') this.discardLease(session, name);
    });
  }

  /** Removes a lease that neither the client nor the owner knows. */
  discardLease(session: LocalSession, lease: LeaseId): void {
    const relayed = this.sessions.get(session.id);
    const held = relayed?.leases.find(lease);
    if (held?.tag !== lease.tag || held.delivery !== lease.delivery || held.epoch !== lease.epoch) return;
    relayed!.end(lease);
  }

  /** Call when the client has reconnected, which raises the session's incarnation. */
  reconnected(session: LocalSession): void {
    const relayed = this.sessions.get(session.id);
    if (!relayed) return;
    for (const owner of this.ownersOf(relayed)) owner.describe(relayed);
  }

  /**
   * Reports the end of a session. For a `local` session, all owners are notified: even one that does not know it may
   * hold its results, which other sessions may now receive.
   */
  endSession(session: string, end: SessionEnd, local?: LocalSession): void {
    const relayed = this.sessions.get(session) ?? (local && this.relayed(local));
    if (!relayed) return;
    // Owners count the copies that are unacknowledged at the end as dropped.
    relayed.ackCopies();
    const notified = local ? this.owners.values() : this.ownersOf(relayed);
    for (const owner of notified) owner.endSession(relayed, end);
    for (const shard of relayed.leases.shards) {
      if (this.ownerOf(shard)) continue;
      const endedSessions = this.endedSessions.get(shard) ?? new Map<string, EndedSession>();
      this.endedSessions.set(shard, endedSessions.set(session, { relayed, end }));
    }
    this.forget(relayed);
  }

  /** Forgets a session that continues at another broker, which reports it to the owners. */
  drop(session: string): void {
    const relayed = this.sessions.get(session);
    if (relayed) this.moveAway(relayed);
  }

  // Ownership changes

  /** Takes over a lease from a local owner that has stopped serving. */
  adoptLease(session: LocalSession, lease: LeaseId, binding: Binding | undefined): void {
    const { leases } = this.relayed(session);
    // While that owner was flushing, the client may have reported that it never received this lease.
    if (leases.isMissing(lease)) session.leaseEnded(lease);
    else leases.add(lease, binding);
  }

  /** Call when another broker serves the shard, or none does. */
  claimChanged(shard: number): void {
    if (this.options.cluster.claim(shard) && this.ownerOf(shard)) return;
    this.settlements.release(shard);
    this.report(shard);
  }

  /** Call when a local owner has stopped serving the shard, after passing its leases to {@link adoptLease}. */
  shardReleased(shard: number): void {
    this.report(shard);
  }

  /**
   * Call when this broker has started serving the shard. Gives the owner the sessions' leases and ends that were meant
   * for a remote owner, and passes the pending settlements to `settle`.
   */
  shardServed(
    owner: Owner,
    sessions: Iterable<LocalSession>,
    settle: (settlement: PendingSettlement) => void,
  ): void {
    const { shard } = owner;
    this.dropShard(shard);
    for (const { relayed, end } of this.takeEndedSessions(shard)) owner.endSession(relayed.session.id, end);
    for (const session of sessions) {
      const relayed = this.sessions.get(session.id);
      const leases = relayed?.leases.inShard(shard) ?? [];
      // The new owner announces the leases that the session keeps.
      for (const lease of leases) relayed!.end(lease);
      relayed?.leases.reconciled(shard);
      // Reconcile even without leases, to requeue tasks that the former owner delivered and that never arrived.
      for (const lease of owner.reconcile(session, leases, 'all')) session.abort(lease, LEASE_LOST);
    }
    for (const settlement of this.settlements.removeShard(shard)) settle(settlement);
  }

  /** Sends the full report to the owner of the shard. A former local owner must have passed on its leases first. */
  private report(shard: number): void {
    const { cluster, serves } = this.options;
    this.dropShard(shard);
    const claim = cluster.claim(shard);
    const owner = claim && this.owners.get(claim.broker);
    if (!owner || serves(shard)) return;
    const { epoch } = claim;
    owner.shards.set(shard, epoch);
    for (const { relayed, end } of this.takeEndedSessions(shard)) owner.endSession(relayed, end);
    for (const relayed of this.sessions.values()) this.reportSession(relayed, shard, owner);
    this.settlements.sendShard(shard);
    owner.ops.reported(shard, epoch.revision, epoch.counter);
  }

  /** Reports a session to the owner of the shard. The owner's earlier responses no longer count. */
  private reportSession(relayed: RelayedSession, shard: number, owner: RemoteOwner): void {
    const bindings = [...relayed.session.bindings()].filter((binding) => binding.shard === shard);
    const isUnrelated = bindings.length === 0 && !relayed.boundShards.has(shard) && !relayed.hasResumed;
    if (isUnrelated && !relayed.leases.involves(shard)) return relayed.leases.reconciled(shard);
    for (const binding of bindings) {
      if (!binding.share) continue;
      relayed.cancelLoans(binding);
      // The owner may have had an earlier report, and must not use a loan from that time.
      if (owner.knows(relayed)) owner.ops.detach(relayed.ref, binding.spec.number);
    }
    owner.reconcile(relayed, shard, this.nextCall());
    for (const binding of bindings) owner.attach(relayed, binding);
  }

  /** Ignores the shard's remote owners until the next report. */
  private dropShard(shard: number): void {
    for (const owner of this.owners.values()) owner.dropShard(shard);
    this.cancelLoans((one) => one === shard);
  }

  /** Cancels the loans to the owners of these shards, except those on this broker. */
  private cancelLoans(isLost: (shard: number) => boolean): void {
    for (const relayed of this.sessions.values()) {
      for (const binding of relayed.session.bindings())
        if (binding.consumers.length === 0 && isLost(binding.shard)) relayed.cancelLoans(binding);
    }
  }

  /** Removes and returns the ended sessions that the next owner of the shard must be notified of. */
  private takeEndedSessions(shard: number): Iterable<EndedSession> {
    const endedSessions = this.endedSessions.get(shard);
    this.endedSessions.delete(shard);
    return endedSessions?.values() ?? [];
  }

  // Links

  opened(link: Link): void {
    const { cluster, shards } = this.options;
    this.owners.set(link.peer, new RemoteOwner(link, this));
    for (let shard = 0; shard < shards(); shard++)
      if (cluster.claim(shard)?.broker === link.peer) this.report(shard);
  }

  received(link: Link, bytes: Buffer, start: number, end: number): void {
    const owner = this.owners.get(link.peer);
    if (owner?.link === link) owner.receive(bytes, start, end);
  }

  drained(): void {}

  closed(link: Link): void {
    const owner = this.owners.get(link.peer);
    if (owner?.link !== link) return;
    this.owners.delete(link.peer);
    this.cancelLoans((shard) => owner.shards.has(shard));
    owner.closed();
  }

  /** The remote owner of the shard, if it has received the full report. */
  private ownerOf(shard: number): RemoteOwner | undefined {
    const claim = this.options.cluster.claim(shard);
    // A broker that has missed heartbeats may recover before another one gets the report, and must not miss anything.
    if (!claim) return [...this.owners.values()].find(({ shards }) => shards.has(shard));
    const owner = this.owners.get(claim.broker);
    const reported = owner?.shards.get(shard);
    const isCurrent = reported?.revision === claim.epoch.revision && reported.counter === claim.epoch.counter;
    return isCurrent ? owner : undefined;
  }

  private ownersOf(relayed: RelayedSession): RemoteOwner[] {
    return [...this.owners.values()].filter((owner) => owner.knows(relayed));
  }

  /** Sends an operation to the owner of the shard, if it knows the session. Otherwise the full report will cover it. */
  private sendToOwner(session: string, shard: number, send: (ops: GatewayOps, ref: number) => void): void {
    const relayed = this.sessions.get(session);
    const owner = this.ownerOf(shard);
    if (relayed && owner?.knows(relayed)) send(owner.ops, relayed.ref);
  }

  private nextCall(): number {
    return (this.calls = (this.calls + 1) >>> 0);
  }

  // Session references on links

  sessionByRef(ref: number): RelayedSession | undefined {
    return this.byRef.get(ref);
  }

  startProbe({ session, leases }: RelayedSession, lease: LeaseId): boolean {
    const { poisonDetector, clock } = this.options;
    const now = clock.now();
    if (!poisonDetector.accepts(session.id, now)) {
      this.release(session, lease, SUSPECT_DELAY_MS);
      return false;
    }
    const name = copyLeaseId(lease);
    const isOpen = (): boolean => leases.find(name)?.delivery === name.delivery;
    poisonDetector.begin(session.id, { since: now, isOpen });
    return true;
  }

  replaced(relayed: RelayedSession, incarnation: number): void {
    if (relayed.session.incarnation >= incarnation) return this.reintroduce(relayed);
    this.moveAway(relayed);
    this.options.replaced(relayed.session, incarnation);
  }

  private relayed(session: LocalSession): RelayedSession {
    const known = this.sessions.get(session.id);
    if (known?.session === session) return known;
    if (known) this.forget(known);
    const relayed = new RelayedSession(++this.refs, session, this.arrivals, this.options.clock);
    this.sessions.set(session.id, relayed);
    this.byRef.set(relayed.ref, relayed);
    return relayed;
  }

  /**
   * An owner mistook an earlier connection of the client for the latest, and forgot this one. Reports the session again
   * under a new reference, which invalidates all messages about the old one.
   */
  private reintroduce(relayed: RelayedSession): void {
    const owners = this.notifyMoved(relayed);
    this.byRef.delete(relayed.ref);
    relayed.ref = ++this.refs;
    this.byRef.set(relayed.ref, relayed);
    for (const owner of owners)
      for (const shard of owner.shards.keys()) this.reportSession(relayed, shard, owner);
    this.settlements.resend(relayed);
  }

  /** Forgets a session that has moved. Owners that know it only through this broker must not wait for it forever. */
  private moveAway(relayed: RelayedSession): void {
    this.notifyMoved(relayed);
    this.forget(relayed);
  }

  /** Notifies the owners that know the session that it has moved, and returns them. */
  private notifyMoved(relayed: RelayedSession): RemoteOwner[] {
    const owners = this.ownersOf(relayed);
    relayed.ackCopies();
    for (const owner of owners) owner.moved(relayed);
    return owners;
  }

  private forget(relayed: RelayedSession): void {
    this.byRef.delete(relayed.ref);
    if (this.sessions.get(relayed.session.id) === relayed) this.sessions.delete(relayed.session.id);
    this.settlements.drop(relayed);
  }
}
