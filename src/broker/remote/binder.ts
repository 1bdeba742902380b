import type { SessionEnd } from '../../core/requeue-cause.ts';
import { SharedWindow } from '../../core/lending/shared-window.ts';
import type { Clock } from '../../std/clock.ts';
import { toHubError } from '../../std/errors.ts';
import { SettlementScan } from '../../wire/native/frames/client-frame.ts';
import { Lease } from '../../wire/native/frames/lease.ts';
import type { Owner } from '../owner/owner.ts';
import type { PendingSettlement } from './pending-settlements.ts';
import type { RelayClient } from './relay-client.ts';
import type { Binding } from '../sessions/binding.ts';
import { bind, resize, resume, unbind } from '../sessions/binding.ts';
import type { LocalSession, SessionRegistry } from '../sessions/registry.ts';
import { settle } from '../owner/delivery/settlement.ts';
import type { ShardManager } from '../shards/shard-manager.ts';
import type { PoisonDetector } from '../owner/queues/poison-detector.ts';
import { WriteScan } from '../../wire/native/frames/write-scan.ts';
import { applyWrite } from '../owner/delivery/write.ts';

/** Binds the attachments of local sessions to the owners of their mailboxes, local or remote. */
export class Binder {
  private readonly sessions: SessionRegistry;
  private readonly shards: ShardManager;
  private readonly relay: RelayClient;
  private readonly poisonDetector: PoisonDetector;
  private readonly clock: Clock;

  constructor(
    sessions: SessionRegistry,
    shards: ShardManager,
    relay: RelayClient,
    poisonDetector: PoisonDetector,
    clock: Clock,
  ) {
    this.sessions = sessions;
    this.shards = shards;
    this.relay = relay;
    this.poisonDetector = poisonDetector;
    this.clock = clock;
  }

  // Requests from sessions

  /** Creates the window for a worker's bindings to all partitions of a capability. A `window` of 0 means adaptive. */
  createWindow(window: number, maxWindow: number): SharedWindow {
    return new SharedWindow({ window, maxWindow, clock: this.clock });
  }

  /** Attaches the session, and notifies it when an owner serves the attachment. */
  attach(binding: Binding, session: LocalSession): void {
    const owner = this.shards.owner(binding.shard);
    if (!owner) return this.relay.attach(binding, session);
    bind(binding, owner);
    session.attached(binding);
  }

  /** Removes an attachment. */
  detach(binding: Binding, session: string): void {
    binding.share?.disconnect(0);
    const owner = this.shards.owner(binding.shard);
    if (!owner) return this.relay.detach(binding, session);
    unbind(binding, owner);
  }

  /** Call when the client can accept more. */
  resume(binding: Binding): void {
    resume(binding, this.shards.owner(binding.shard));
  }

  /** Call when the client has changed its window. */
  resize(binding: Binding, session: string): void {
    const owner = this.shards.owner(binding.shard);
    if (!owner) return this.relay.resize(binding, session);
    resize(binding, owner);
  }

  /** Sends a settlement or a write to a remote owner. `done` is called when an owner has responded. */
  settleRemotely(
    session: LocalSession,
    shard: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    done: PendingSettlement['done'],
    kind: PendingSettlement['kind'] = 'settle',
  ): void {
    // A local owner may have accepted this before it was fenced. If the session has ended since, it must not be
    // introduced to another owner again.
    if (this.sessions.get(session.id) === session)
      this.relay.settle(session, shard, bytes, start, end, done, kind);
  }

  /** Requeues the tasks of an ended session. `local` is the session, if its client was connected to this broker. */
  endSession(session: string, end: SessionEnd, local?: LocalSession): void {
    const culprit = this.poisonDetector.end(session, this.clock.now());
    for (const owner of this.shards.owners) owner.endSession(session, end, culprit);
    this.relay.endSession(session, end, local);
  }

  // Ownership changes

  /** Call when a local owner has started serving. Gives it the sessions' leases, then their attachments. */
  shardServed(owner: Owner): void {
    this.relay.shardServed(owner, this.sessions.values(), (settlement) =>
      this.settleLocally(owner, settlement),
    );
    for (const [session, binding] of this.bindingsIn(owner.shard)) {
      bind(binding, owner);
      session.attached(binding);
    }
  }

  /**
   * Call when a local owner has stopped serving. Passes its attachments and leases to the relay, for the next owner.
   */
  shardReleased({ shard, queues }: Owner): void {
    for (const [session, binding] of this.bindingsIn(shard)) {
      binding.consumers = [];
      this.relay.attach(binding, session);
    }
    for (const lease of queues.leaseTable.reachableLeases()) {
      const session = this.sessions.getLocal(lease.sink.id);
      // If the session was at another broker meanwhile and has returned, its client's later report counts.
      if (session && session === lease.sink)
        this.relay.adoptLease(session, lease, session.binding(lease.attachment));
    }
    this.relay.shardReleased(shard);
  }

  private *bindingsIn(shard: number): Generator<[LocalSession, Binding]> {
    for (const session of this.sessions.values())
      for (const binding of session.bindings()) if (binding.shard === shard) yield [session, binding];
  }

  /** Applies a settlement or a write that was meant for a remote owner to the local one. */
  private settleLocally(owner: Owner, { kind, relayed, bytes, start, end, done }: PendingSettlement): void {
    const { session } = relayed;
    const scan = kind === 'write' ? new WriteScan() : new SettlementScan();
    const lease = new Lease();
    try {
      scan.read(bytes, start, end);
      lease.read(bytes, scan.leaseStart, scan.leaseEnd);
      let isExhausted = false;
      if (scan instanceof WriteScan) applyWrite(owner, session.id, lease, scan, bytes, this.clock.now());
      else isExhausted = settle(owner, session.id, lease, scan, bytes, this.clock.now());
      owner.settled(
        () => done(undefined, isExhausted),
        () => this.settleRemotely(session, owner.shard, bytes, start, end, done, kind),
      );
    } catch (error) {
      done(toHubError(error));
    }
  }
}
