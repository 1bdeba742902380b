import { fromBinary } from '@bufbuild/protobuf';
import type { Link } from '../../cluster/link.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { SettlementScan } from '../../wire/native/client-frame.ts';
import type { EdgeVisitor, RelayedAttachment, RelayedSession } from '../../wire/peer/gateway-ops.ts';
import { EdgeOpsReader } from '../../wire/peer/gateway-ops.ts';
import { ProgressUpdateSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { LeaseName } from '../../wire/native/lease.ts';
import { Lease } from '../../wire/native/lease.ts';
import { OwnerOps } from '../../wire/peer/owner-ops.ts';
import type { TakeoverBarrier } from './takeover-barrier.ts';
import { NOT_YOURS } from '../owner/consumer.ts';
import { RemoteSession } from './remote-session.ts';
import type { Owner } from '../owner/owner.ts';
import type { ProgressFanout } from '../sessions/progress.ts';
import { bind, resize, seatOf } from '../sessions/binding.ts';
import type { SessionRegistry } from '../sessions/registry.ts';
import { settle } from '../owner/settlement.ts';
import type { ShardManager } from '../shard-manager.ts';
import type { SettlementDedup } from './settlement-dedup.ts';

/** Options of {@link RemoteGateway}. */
export interface RemoteEdgeOptions {
  readonly clock: Clock;
  readonly shards: ShardManager;
  readonly sessions: SessionRegistry;
  readonly progress: ProgressFanout;
  readonly barrier: TakeoverBarrier;
}

/** The gateway broker at the other end of a link. Executes the operations that it sends for its sessions. */
export class RemoteGateway implements EdgeVisitor {
  readonly link: Link;
  private readonly ops: OwnerOps;
  private readonly options: RemoteEdgeOptions;
  /** By the reference numbers that the gateway has assigned. */
  private readonly guests = new Map<number, RemoteSession>();
  private readonly settlements: SettlementDedup;
  private readonly reader = new EdgeOpsReader();
  private readonly scan = new SettlementScan();
  private readonly lease = new Lease();
  /** The settlements accepted from the current message, by owner. They are acknowledged once committed. */
  private readonly accepted = new ChurnMap<Owner, number[]>();
  /** When the current message arrived. */
  private now = 0;

  /** `settlements` has those that were accepted from this gateway on earlier links. */
  constructor(link: Link, settlements: SettlementDedup, options: RemoteEdgeOptions) {
    this.link = link;
    this.ops = new OwnerOps(link);
    this.settlements = settlements;
    this.options = options;
  }

  /** Reads a message in `bytes[start, end)`. */
  hear(bytes: Buffer, start: number, end: number): void {
    this.now = this.options.clock.now();
    try {
      this.reader.read(bytes, start, end, this);
    } finally {
      for (const [owner, calls] of this.accepted)
        owner.settled(
          () => this.answer(calls),
          () => this.settlements.forget(calls),
        );
      this.accepted.clear();
    }
  }

  /** Call when the link has drained. */
  resume(): void {
    for (const guest of this.guests.values()) guest.resume();
  }

  /** Removes all attachments in a shard that is no longer served here. */
  unseat(shard: number): void {
    for (const guest of this.guests.values()) {
      for (const seat of guest.seats.values()) if (seat.shard === shard) guest.unseat(seat);
    }
  }

  /** Call when the link has closed, which leaves the state of its sessions unknown. */
  lost(): void {
    for (const ref of this.guests.keys()) this.moved(ref);
  }

  // Incoming operations

  session(ref: number, told: RelayedSession): void {
    const { sessions, shards } = this.options;
    const known = sessions.get(told.id);
    const guest = this.guests.get(ref);
    if (guest && guest === known) {
      guest.incarnation = told.incarnation;
      return;
    }
    if (known && known.incarnation > told.incarnation) return this.ops.replaced(ref, known.incarnation);
    const fresh = new RemoteSession(ref, told, this.link, this.ops, shards);
    this.guests.set(ref, fresh);
    sessions.relay(fresh);
  }

  attach(ref: number, attachment: RelayedAttachment): void {
    const guest = this.guest(ref);
    const { number, mailbox, shard, agent, listener, window, maxWindow, attachedAt } = attachment;
    const owner = this.options.shards.owner(shard);
    // The gateway will report to the next owner of the shard.
    if (!guest || !owner) return;
    if (!guest.seats.has(number)) {
      const types = new Set(attachment.types);
      const taskIds = new Set(attachment.taskIds);
      const spec = { sink: guest, number, agent, listener, window, maxWindow, attachedAt, types, taskIds };
      const seat = seatOf(mailbox, shard, spec);
      guest.seats.set(number, seat);
      bind(seat, owner);
    }
    this.ops.attached(ref, number);
  }

  detach(ref: number, number: number): void {
    const guest = this.guest(ref);
    const seat = guest?.seats.get(number);
    if (seat) guest?.unseat(seat);
  }

  window(ref: number, number: number, window: number): void {
    const seat = this.guest(ref)?.seats.get(number);
    if (!seat) return;
    seat.window = window;
    resize(seat, this.options.shards.owner(seat.shard));
  }

  pause(ref: number, paused: boolean): void {
    this.guest(ref)?.pause(paused);
  }

  taken(ref: number, number: number, count: number): void {
    this.guest(ref)?.took(number, count);
  }

  reported(shard: number, _revision: number, counter: number): void {
    this.options.barrier.reported(shard, counter, this.link.peer);
  }

  settle(ref: number, call: number, bytes: Buffer, start: number, end: number): void {
    const guest = this.guest(ref);
    if (!guest) return;
    const { scan, lease } = this;
    try {
      scan.read(bytes, start, end);
      lease.read(bytes, scan.leaseStart, scan.leaseEnd);
      const owner = this.owner(lease.shard);
      if (!this.hasTaken(call, owner, lease)) {
        settle(owner, guest.session, lease, scan, bytes, this.now);
        const { order, tag, delivery } = lease;
        this.settlements.add(call, { epoch: owner.begun, order, tag, delivery });
      }
      const calls = this.accepted.get(owner);
      if (calls) calls.push(call);
      else this.accepted.set(owner, [call]);
    } catch (error) {
      this.ops.refused(call, toHubError(error));
    }
  }

  extend(ref: number, lease: Lease, runMs: number): void {
    const guest = this.guest(ref);
    if (!guest) return;
    try {
      this.owner(lease.shard).holders.extend(lease, guest.session, runMs);
    } catch (error) {
      if (toHubError(error).code !== 'unavailable') guest.abort(lease, 'the lease has ended');
    }
  }

  progress(ref: number, bytes: Buffer, start: number, end: number): void {
    const guest = this.guest(ref);
    if (!guest) return;
    try {
      const update = fromBinary(ProgressUpdateSchema, bytes.subarray(start, end));
      this.lease.read(update.lease, 0, update.lease.length);
      this.options.progress.report(this.owner(this.lease.shard), this.lease, guest.session, update);
    } catch {
      // Best effort: progress of an ended lease is useless.
    }
  }

  reconcile(ref: number, shard: number, call: number, leases: readonly LeaseName[]): void {
    const guest = this.guest(ref);
    const owner = this.options.shards.owner(shard);
    if (!guest || !owner) return;
    // The gateway ignores all deliveries until it reads the response to this call, so make none.
    guest.withhold(() => {
      for (const lease of owner.reconcile(guest, leases, 'all')) {
        guest.abort(lease, NOT_YOURS);
        guest.leaseEnded(lease);
      }
      this.ops.reconciled(ref, shard, call);
    });
  }

  gone(ref: number, counts: boolean): void {
    const guest = this.dismiss(ref);
    if (guest) this.options.sessions.end(guest.session, counts);
  }

  moved(ref: number): void {
    const guest = this.dismiss(ref);
    if (guest) this.options.sessions.lose(guest.session);
  }

  // Helpers

  /** The session with this reference number, unless a later incarnation is known. */
  private guest(ref: number): RemoteSession | undefined {
    const guest = this.guests.get(ref);
    return guest?.connected === true ? guest : undefined;
  }

  /** Removes a session that the gateway no longer has. Returns it, unless another gateway has reported it since. */
  private dismiss(ref: number): RemoteSession | undefined {
    const guest = this.guests.get(ref);
    this.guests.delete(ref);
    guest?.leave();
    return guest && this.options.sessions.get(guest.session) === guest ? guest : undefined;
  }

  private owner(shard: number): Owner {
    const owner = this.options.shards.owner(shard);
    if (owner) return owner;
    throw new HubError('unavailable', `shard ${shard} is not served by this broker`, { retryAfterMs: 100 });
  }

  /** Whether the owner has already accepted this settlement, so that only the acknowledgement must be repeated. */
  private hasTaken(call: number, owner: Owner, { order, tag, delivery }: LeaseName): boolean {
    const known = this.settlements.get(call);
    const same = known?.epoch === owner.begun && known.order === order;
    return same && known.tag === tag && known.delivery === delivery;
  }

  /** Acknowledges committed settlements. Consecutive calls are sent as one range. */
  private answer(calls: readonly number[]): void {
    this.settlements.answer(calls);
    for (let at = 0; at < calls.length;) {
      const first = calls[at]!;
      let count = 1;
      while (calls[at + count] === first + count) count++;
      this.ops.settled(first, count);
      at += count;
    }
  }
}
