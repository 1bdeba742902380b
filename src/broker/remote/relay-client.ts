import { create, toBinary } from '@bufbuild/protobuf';
import type { Cluster } from '../../cluster/cluster.ts';
import type { Link, LinkListener } from '../../cluster/link.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import type { EdgeOps } from '../../wire/peer/gateway-ops.ts';
import type { ProgressUpdate } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { ProgressUpdateSchema, SettlementSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { LeaseName } from '../../wire/native/lease.ts';
import { leaseBytes, nameOf } from '../../wire/native/lease.ts';
import { NOT_YOURS } from '../owner/consumer.ts';
import type { Owner } from '../owner/owner.ts';
import type { PoisonDetector } from '../owner/poison-detector.ts';
import type { PendingSettlement } from './pending-settlements.ts';
import { PendingSettlements } from './pending-settlements.ts';
import { RelayedSession } from './relayed-session.ts';
import type { Hearer } from './remote-owner.ts';
import { RemoteOwner } from './remote-owner.ts';
import type { Binding } from '../sessions/binding.ts';
import type { LocalSession } from '../sessions/registry.ts';

/** How long a suspect waits at its owner if the session has one of another broker, in milliseconds. */
const SUSPECTS_MS = 5000;

/** A session that will not come back. `counts`: its leases count as attempts. */
interface Farewell {
  readonly relayed: RelayedSession;
  readonly counts: boolean;
}

/** Options of {@link RelayClient}. */
export interface RelayOptions {
  readonly cluster: Cluster;
  readonly shards: () => number;
  /** Whether an owner on this broker has the shard: it serves, or is writing its last decisions. */
  readonly serves: (shard: number) => boolean;
  readonly clock: Clock;
  readonly trials: PoisonDetector;
  /** Called when a later incarnation of the session is known elsewhere. */
  readonly replaced: (session: LocalSession, by: number) => void;
}

/**
 * Connects the sessions of this broker with owners on other brokers.
 *
 * An owner is told everything about a shard when it takes it, and when a link to it opens: who is attached, who holds
 * what, and which settlements are not acknowledged. So it does not matter what was lost before. As long as there is no
 * owner, all this waits here.
 */
export class RelayClient implements LinkListener, Hearer {
  readonly settlements: PendingSettlements;
  private readonly options: RelayOptions;
  private readonly sessions = new Map<string, RelayedSession>();
  private readonly byRef = new Map<number, RelayedSession>();
  /** Brokers to which a link is open. */
  private readonly owners = new Map<string, RemoteOwner>();
  /** Sessions that ended while nobody served a shard in which they have leases, by shard and id. */
  private readonly farewells = new Map<number, Map<string, Farewell>>();
  private readonly arrivals = { count: 0 };
  private refs = 0;
  private calls = 0;

  constructor(options: RelayOptions) {
    this.options = options;
    this.settlements = new PendingSettlements(options.clock, (shard) => this.ownerOf(shard));
  }

  // ── What sessions want ───────────────────────────────────────────────────────────────────────

  /** Attaches at the owner of the shard, as soon as there is one. */
  attach(seat: Binding, session: LocalSession): void {
    const relayed = this.relayed(session);
    this.ownerOf(seat.shard)?.attach(relayed, seat);
  }

  detach(seat: Binding, session: string): void {
    this.inform(session, seat.shard, (ops, ref) => ops.detach(ref, seat.spec.number));
  }

  resize(seat: Binding, session: string): void {
    this.inform(session, seat.shard, (ops, ref) => ops.window(ref, seat.spec.number, seat.window));
  }

  /** Stops deliveries to the session, or lets them go on. */
  pause(session: string, paused: boolean): void {
    const relayed = this.sessions.get(session);
    if (!relayed || relayed.paused === paused) return;
    relayed.paused = paused;
    for (const { ops } of this.ownersThatKnow(relayed)) ops.pause(relayed.ref, paused);
    if (!paused) relayed.tellTaken();
  }

  /**
   * Settles a lease with a serialized settlement. `done` is called when the owner has answered, whoever that is by
   * then.
   */
  settle(
    session: LocalSession,
    shard: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    done: (error: HubError | undefined) => void,
  ): void {
    const relayed = this.relayed(session);
    const settlement = { relayed, shard, bytes, start, end, done, asked: undefined };
    this.settlements.add(this.nextCall(), settlement);
  }

  extend(session: string, lease: LeaseName, runMs: number): void {
    this.inform(session, lease.shard, (ops, ref) => ops.extend(ref, lease, runMs));
  }

  progress(session: string, shard: number, update: ProgressUpdate): void {
    const bytes = toBinary(ProgressUpdateSchema, update);
    this.inform(session, shard, (ops, ref) => ops.progress(ref, bytes, 0, bytes.length));
  }

  /**
   * The client has connected, and lists what it holds in the shard. What it was given and does not list has never
   * reached it.
   */
  reconcile(session: LocalSession, shard: number, leases: readonly LeaseName[]): void {
    const relayed = this.relayed(session);
    // It has come back after all, before any owner was told that it would not.
    this.farewells.get(shard)?.delete(session.session);
    for (const lease of relayed.leases.compare(shard, leases, Infinity).missed) relayed.end(lease);
    relayed.leases.claim(shard, leases);
    this.ownerOf(shard)?.reconcile(relayed, shard, this.nextCall());
  }

  /** The time by which {@link compare} goes: the number of leases that have arrived so far. */
  get now(): number {
    return this.arrivals.count;
  }

  /**
   * The client lists what it holds, on a connection that continues. Returns the listed leases of the shard that it does
   * not have, and those that arrived `before` that time and are not listed, because they have never reached it.
   */
  compare(
    session: string,
    shard: number,
    leases: readonly LeaseName[],
    before: number,
  ): { stale: LeaseName[]; missed: LeaseName[] } {
    const held = this.sessions.get(session)?.leases;
    return held?.compare(shard, leases, before) ?? { stale: [...leases], missed: [] };
  }

  /** Returns a task that has not reached the client. It is not delivered again before `afterMs`. */
  release(session: LocalSession, lease: LeaseName, afterMs: number): void {
    const name = nameOf(lease);
    const verdict = { case: 'released', value: { afterMs } } as const;
    const released = create(SettlementSchema, { lease: leaseBytes(lease), verdict });
    const bytes = toBinary(SettlementSchema, released);
    this.settle(session, lease.shard, bytes, 0, bytes.length, (error) => {
      // The owner does not think that this session has it either. Nobody else would ever report its end.
      if (error?.code === 'precondition') this.forsake(session, name);
    });
  }

  /** Removes a lease that the session does not have, and that its owner does not know either. */
  forsake(session: LocalSession, lease: LeaseName): void {
    const relayed = this.sessions.get(session.session);
    const held = relayed?.leases.find(lease);
    if (held?.tag !== lease.tag || held.delivery !== lease.delivery || held.epoch !== lease.epoch) return;
    relayed!.end(lease);
  }

  /** The client has connected, which makes this a later incarnation. */
  renewed(session: LocalSession): void {
    const relayed = this.sessions.get(session.session);
    if (!relayed) return;
    for (const owner of this.ownersThatKnow(relayed)) owner.describe(relayed);
  }

  /**
   * The session will not come back. `counts`: its leases count as attempts. If it was one of this broker's clients, all
   * owners are told. Even one that has never heard of it may keep results for it, which others may get now.
   */
  gone(session: string, counts: boolean, ours?: LocalSession): void {
    const relayed = this.sessions.get(session) ?? (ours && this.relayed(ours));
    if (!relayed) return;
    const hearing = ours ? this.owners.values() : this.ownersThatKnow(relayed);
    for (const owner of hearing) owner.gone(relayed, counts);
    for (const shard of relayed.leases.shards) {
      if (this.ownerOf(shard)) continue;
      const farewells = this.farewells.get(shard) ?? new Map<string, Farewell>();
      this.farewells.set(shard, farewells.set(session, { relayed, counts }));
    }
    this.forget(relayed);
  }

  /** The session continues at another broker, which tells the owners about it. */
  drop(session: string): void {
    const relayed = this.sessions.get(session);
    if (relayed) this.leave(relayed);
  }

  // ── Which owner there is ─────────────────────────────────────────────────────────────────────

  /** Notes a lease that was given by an owner on this broker, which has stopped serving. */
  hold(session: LocalSession, lease: LeaseName, seat: Binding | undefined): void {
    const { leases } = this.relayed(session);
    // While that owner wrote its last decisions, the client may have said that it never got this.
    if (leases.isMissing(lease)) session.leaseEnded(lease);
    else leases.add(lease, seat);
  }

  /** Another broker serves the shard now, or none does. */
  claimChanged(shard: number): void {
    if (this.options.cluster.claim(shard) && this.ownerOf(shard)) return;
    this.settlements.release(shard);
    this.report(shard);
  }

  /** An owner on this broker has stopped serving the shard. What it gave out is known from {@link hold}. */
  left(shard: number): void {
    this.report(shard);
  }

  /**
   * This broker serves the shard now. Tells its owner what the sessions hold, and everything that was meant for another
   * owner. Settlements are passed to `settle`.
   */
  served(
    owner: Owner,
    sessions: Iterable<LocalSession>,
    settle: (settlement: PendingSettlement) => void,
  ): void {
    const { shard } = owner;
    for (const other of this.owners.values()) other.shards.delete(shard);
    for (const { relayed, counts } of this.takeFarewells(shard))
      owner.sessionGone(relayed.session.session, counts);
    for (const session of sessions) {
      const relayed = this.sessions.get(session.session);
      const leases = relayed?.leases.with(shard) ?? [];
      // The session is told again of those that it keeps.
      for (const lease of leases) relayed!.end(lease);
      relayed?.leases.heard(shard);
      // Even without leases, so that tasks go back that the former owner gave out and that never arrived.
      for (const lease of owner.reconcile(session, leases, 'all')) session.abort(lease, NOT_YOURS);
    }
    for (const settlement of this.settlements.take(shard)) settle(settlement);
  }

  /**
   * Tells the owner of the shard everything about it. A former owner on this broker must have said before what it gave
   * out.
   */
  private report(shard: number): void {
    const { cluster, serves } = this.options;
    for (const owner of this.owners.values()) owner.shards.delete(shard);
    const claim = cluster.claim(shard);
    const owner = claim && this.owners.get(claim.broker);
    if (!owner || serves(shard)) return;
    const { epoch } = claim;
    owner.shards.set(shard, epoch);
    for (const { relayed, counts } of this.takeFarewells(shard)) owner.gone(relayed, counts);
    for (const relayed of this.sessions.values()) this.tellAll(relayed, shard, owner);
    this.settlements.askFor(shard);
    owner.ops.reported(shard, epoch.revision, epoch.counter);
  }

  /** Tells the owner of the shard everything about a session. Its earlier answers no longer count. */
  private tellAll(relayed: RelayedSession, shard: number, owner: RemoteOwner): void {
    const seats = [...relayed.session.seats()].filter((seat) => seat.shard === shard);
    const isStranger = seats.length === 0 && !relayed.seatedIn.has(shard);
    if (isStranger && !relayed.leases.concerns(shard)) return relayed.leases.heard(shard);
    owner.reconcile(relayed, shard, this.nextCall());
    for (const seat of seats) owner.attach(relayed, seat);
  }

  /** Sessions that the next owner of the shard must be told about. They are forgotten here. */
  private takeFarewells(shard: number): Iterable<Farewell> {
    const farewells = this.farewells.get(shard);
    this.farewells.delete(shard);
    return farewells?.values() ?? [];
  }

  // ── Links ────────────────────────────────────────────────────────────────────────────────────

  opened(link: Link): void {
    const { cluster, shards } = this.options;
    this.owners.set(link.peer, new RemoteOwner(link, this));
    for (let shard = 0; shard < shards(); shard++)
      if (cluster.claim(shard)?.broker === link.peer) this.report(shard);
  }

  received(link: Link, bytes: Buffer, start: number, end: number): void {
    const owner = this.owners.get(link.peer);
    if (owner?.link === link) owner.hear(bytes, start, end);
  }

  drained(): void {}

  closed(link: Link): void {
    if (this.owners.get(link.peer)?.link === link) this.owners.delete(link.peer);
  }

  /** The broker that serves the shard, if it has been told everything about it. */
  private ownerOf(shard: number): RemoteOwner | undefined {
    const claim = this.options.cluster.claim(shard);
    // A broker that is not heard just now may be back before another one is told, and must not miss anything.
    if (!claim) return [...this.owners.values()].find(({ shards }) => shards.has(shard));
    const owner = this.owners.get(claim.broker);
    const told = owner?.shards.get(shard);
    const isCurrent = told?.revision === claim.epoch.revision && told.counter === claim.epoch.counter;
    return isCurrent ? owner : undefined;
  }

  private ownersThatKnow(relayed: RelayedSession): RemoteOwner[] {
    return [...this.owners.values()].filter((owner) => owner.knows(relayed));
  }

  /**
   * Tells the owner of the shard something about a session that it knows. If it does not, it will be told everything.
   */
  private inform(session: string, shard: number, say: (ops: EdgeOps, ref: number) => void): void {
    const relayed = this.sessions.get(session);
    const owner = this.ownerOf(shard);
    if (relayed && owner?.knows(relayed)) say(owner.ops, relayed.ref);
  }

  private nextCall(): number {
    return (this.calls = (this.calls + 1) >>> 0);
  }

  // ── How sessions are called on links ─────────────────────────────────────────────────────────

  relayedAs(ref: number): RelayedSession | undefined {
    return this.byRef.get(ref);
  }

  tryOut({ session, leases }: RelayedSession, lease: LeaseName): boolean {
    const { trials, clock } = this.options;
    const now = clock.now();
    if (!trials.accepts(session.session, now)) {
      this.release(session, lease, SUSPECTS_MS);
      return false;
    }
    const name = nameOf(lease);
    const isOpen = (): boolean => leases.find(name)?.delivery === name.delivery;
    trials.begin(session.session, { since: now, isOpen });
    return true;
  }

  replaced(relayed: RelayedSession, incarnation: number): void {
    if (relayed.session.incarnation >= incarnation) return this.comeBack(relayed);
    this.leave(relayed);
    this.options.replaced(relayed.session, incarnation);
  }

  private relayed(session: LocalSession): RelayedSession {
    const known = this.sessions.get(session.session);
    if (known?.session === session) return known;
    if (known) this.forget(known);
    const relayed = new RelayedSession(++this.refs, session, this.arrivals, this.options.clock);
    this.sessions.set(session.session, relayed);
    this.byRef.set(relayed.ref, relayed);
    return relayed;
  }

  /**
   * An owner took an earlier connection of the client for the latest, and forgot what it was told about this one. Tells
   * it everything again under a new number, so that what was said about the old one is void.
   */
  private comeBack(relayed: RelayedSession): void {
    const owners = this.takeLeave(relayed);
    this.byRef.delete(relayed.ref);
    relayed.ref = ++this.refs;
    this.byRef.set(relayed.ref, relayed);
    for (const owner of owners) for (const shard of owner.shards.keys()) this.tellAll(relayed, shard, owner);
    this.settlements.askAnew(relayed);
  }

  /** The session is elsewhere. Owners that know it only from here must not wait for it for ever. */
  private leave(relayed: RelayedSession): void {
    this.takeLeave(relayed);
    this.forget(relayed);
  }

  /** Tells the owners that know the session that it has moved. Returns them. */
  private takeLeave(relayed: RelayedSession): RemoteOwner[] {
    const owners = this.ownersThatKnow(relayed);
    for (const owner of owners) owner.moved(relayed);
    return owners;
  }

  private forget(relayed: RelayedSession): void {
    this.byRef.delete(relayed.ref);
    if (this.sessions.get(relayed.session.session) === relayed) this.sessions.delete(relayed.session.session);
    this.settlements.drop(relayed);
  }
}
