import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import { SettlementScan } from '../../wire/native/client-frame.ts';
import { Lease } from '../../wire/native/lease.ts';
import type { Owner } from '../owner/owner.ts';
import type { PendingSettlement } from '../remote/pending-settlements.ts';
import type { RelayClient } from '../remote/relay-client.ts';
import type { Binding } from './binding.ts';
import { bind, resize, resume, unbind } from './binding.ts';
import type { LocalSession, SessionRegistry } from './registry.ts';
import { settle } from '../owner/settlement.ts';
import type { ShardManager } from '../shard-manager.ts';
import type { PoisonDetector } from '../owner/poison-detector.ts';

/** Connects the sessions of this broker with the owners of their mailboxes, here or elsewhere. */
export class Binder {
  private readonly sessions: SessionRegistry;
  private readonly shards: ShardManager;
  private readonly relay: RelayClient;
  private readonly trials: PoisonDetector;
  private readonly clock: Clock;

  constructor(
    sessions: SessionRegistry,
    shards: ShardManager,
    relay: RelayClient,
    trials: PoisonDetector,
    clock: Clock,
  ) {
    this.sessions = sessions;
    this.shards = shards;
    this.relay = relay;
    this.trials = trials;
    this.clock = clock;
  }

  // ── What sessions want ───────────────────────────────────────────────────────────────────────

  /** Attaches the session, and tells it when an owner serves the attachment. */
  attach(seat: Binding, session: LocalSession): void {
    const owner = this.shards.owner(seat.shard);
    if (!owner) return this.relay.attach(seat, session);
    bind(seat, owner);
    session.attached(seat);
  }

  /** Removes an attachment. */
  detach(seat: Binding, session: string): void {
    const owner = this.shards.owner(seat.shard);
    if (!owner) return this.relay.detach(seat, session);
    unbind(seat, owner);
  }

  /** Call this when the client can take more. */
  resume(seat: Binding): void {
    resume(seat, this.shards.owner(seat.shard));
  }

  /** Call this when the client wants another window. */
  resize(seat: Binding, session: string): void {
    const owner = this.shards.owner(seat.shard);
    if (!owner) return this.relay.resize(seat, session);
    resize(seat, owner);
  }

  /** Has an owner on another broker settle a lease. `done` is called when one has. */
  settleElsewhere(
    session: LocalSession,
    shard: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    done: (error: HubError | undefined) => void,
  ): void {
    // An owner here may have taken this before it was replaced. If the session has ended since, no other owner must
    // hear of it again.
    if (this.sessions.get(session.session) === session)
      this.relay.settle(session, shard, bytes, start, end, done);
  }

  /**
   * Returns the leases of an ended session to their mailboxes. `counts`: they count as attempts. `ours`: the session,
   * if it was one of this broker's clients.
   */
  gone(session: string, counts: boolean, ours?: LocalSession): void {
    const killer = this.trials.end(session, this.clock.now());
    for (const owner of this.shards.owners) owner.sessionGone(session, counts, killer);
    this.relay.gone(session, counts, ours);
  }

  // ── Which owner there is ─────────────────────────────────────────────────────────────────────

  /** An owner serves a shard here from now on. It is told who holds what, and then who is attached. */
  served(owner: Owner): void {
    this.relay.served(owner, this.sessions.values(), (settlement) => this.settleHere(owner, settlement));
    for (const [session, seat] of this.seatsIn(owner.shard)) {
      bind(seat, owner);
      session.attached(seat);
    }
  }

  /** An owner has stopped serving. The next one must hear who is attached, and what this one has given out. */
  left({ shard, holders }: Owner): void {
    for (const [session, seat] of this.seatsIn(shard)) {
      seat.consumers = [];
      this.relay.attach(seat, session);
    }
    for (const lease of holders.told()) {
      const session = this.sessions.ours(lease.sink.session);
      // If the session was elsewhere meanwhile and has come back, it holds what its client has said since.
      if (session && session === lease.sink) this.relay.hold(session, lease, session.seat(lease.attachment));
    }
    this.relay.left(shard);
  }

  private *seatsIn(shard: number): Generator<[LocalSession, Binding]> {
    for (const session of this.sessions.values())
      for (const seat of session.seats()) if (seat.shard === shard) yield [session, seat];
  }

  /** Has the owner take a settlement that was meant for one on another broker. */
  private settleHere(owner: Owner, { relayed, bytes, start, end, done }: PendingSettlement): void {
    const { session } = relayed;
    const scan = new SettlementScan();
    const lease = new Lease();
    try {
      scan.read(bytes, start, end);
      lease.read(bytes, scan.leaseStart, scan.leaseEnd);
      settle(owner, session.session, lease, scan, bytes, this.clock.now());
      owner.settled(
        () => done(undefined),
        () => this.settleElsewhere(session, owner.shard, bytes, start, end, done),
      );
    } catch (error) {
      done(toHubError(error));
    }
  }
}
