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

/** Binds the attachments of local sessions to the owners of their mailboxes, local or remote. */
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

  // Requests from sessions

  /** Attaches the session, and notifies it when an owner serves the attachment. */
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

  /** Call when the client can accept more. */
  resume(seat: Binding): void {
    resume(seat, this.shards.owner(seat.shard));
  }

  /** Call when the client has changed its window. */
  resize(seat: Binding, session: string): void {
    const owner = this.shards.owner(seat.shard);
    if (!owner) return this.relay.resize(seat, session);
    resize(seat, owner);
  }

  /** Sends a settlement to a remote owner. `done` is called when an owner has responded. */
  settleElsewhere(
    session: LocalSession,
    shard: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    done: (error: HubError | undefined) => void,
  ): void {
    // A local owner may have accepted this before it was fenced. If the session has ended since, it must not be
    // introduced to another owner again.
    if (this.sessions.get(session.session) === session)
      this.relay.settle(session, shard, bytes, start, end, done);
  }

  /**
   * Requeues the tasks of an ended session. `isLost` means that they count as attempts. `local` is the session, if its
   * client was connected to this broker.
   */
  gone(session: string, counts: boolean, ours?: LocalSession): void {
    const killer = this.trials.end(session, this.clock.now());
    for (const owner of this.shards.owners) owner.sessionGone(session, counts, killer);
    this.relay.gone(session, counts, ours);
  }

  // Ownership changes

  /** Call when a local owner has started serving. Gives it the sessions' leases, then their attachments. */
  served(owner: Owner): void {
    this.relay.served(owner, this.sessions.values(), (settlement) => this.settleHere(owner, settlement));
    for (const [session, seat] of this.seatsIn(owner.shard)) {
      bind(seat, owner);
      session.attached(seat);
    }
  }

  /**
   * Call when a local owner has stopped serving. Passes its attachments and leases to the relay, for the next owner.
   */
  left({ shard, holders }: Owner): void {
    for (const [session, seat] of this.seatsIn(shard)) {
      seat.consumers = [];
      this.relay.attach(seat, session);
    }
    for (const lease of holders.told()) {
      const session = this.sessions.ours(lease.sink.session);
      // If the session was at another broker meanwhile and has returned, its client's later report counts.
      if (session && session === lease.sink) this.relay.hold(session, lease, session.seat(lease.attachment));
    }
    this.relay.left(shard);
  }

  private *seatsIn(shard: number): Generator<[LocalSession, Binding]> {
    for (const session of this.sessions.values())
      for (const seat of session.seats()) if (seat.shard === shard) yield [session, seat];
  }

  /** Applies a settlement that was meant for a remote owner to the local one. */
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
