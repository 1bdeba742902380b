import { fromBinary } from '@bufbuild/protobuf';
import type { SessionEnd } from '../../core/requeue-cause.ts';
import type { Link } from '../../cluster/link.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { SettlementScan } from '../../wire/native/frames/client-frame.ts';
import type { GatewayVisitor, RelayedAttachment, RelayedSession } from '../../wire/peer/gateway-ops.ts';
import { Flow, GatewayOpsReader } from '../../wire/peer/gateway-ops.ts';
import { ProgressUpdateSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { LeaseId } from '../../wire/native/frames/lease.ts';
import { Lease } from '../../wire/native/frames/lease.ts';
import { OwnerOps } from '../../wire/peer/owner-ops.ts';
import type { TakeoverBarrier } from './takeover-barrier.ts';
import { LEASE_LOST } from '../owner/queues/consumer.ts';
import type { RemoteSessionServices } from './remote-session.ts';
import { RemoteSession } from './remote-session.ts';
import type { Owner } from '../owner/owner.ts';
import type { ProgressFanout } from '../sessions/progress.ts';
import { bind, resize, createBinding } from '../sessions/binding.ts';
import type { SessionRegistry } from '../sessions/registry.ts';
import { settle } from '../owner/delivery/settlement.ts';
import type { SettlementDedup } from './settlement-dedup.ts';
import { WriteScan } from '../../wire/native/frames/write-scan.ts';
import { applyWrite } from '../owner/delivery/write.ts';

/** Options of {@link RemoteGateway}. */
export interface RemoteGatewayOptions extends RemoteSessionServices {
  readonly clock: Clock;
  readonly sessions: SessionRegistry;
  readonly progress: ProgressFanout;
  readonly barrier: TakeoverBarrier;
}

/** The gateway broker at the other end of a link. Executes the operations that it sends for its sessions. */
export class RemoteGateway implements GatewayVisitor {
  readonly link: Link;
  private readonly ops: OwnerOps;
  private readonly options: RemoteGatewayOptions;
  /** By the reference numbers that the gateway has assigned. */
  private readonly remoteSessions = new Map<number, RemoteSession>();
  private readonly settlements: SettlementDedup;
  private readonly reader = new GatewayOpsReader();
  private readonly scan = new SettlementScan();
  private readonly writeScan = new WriteScan();
  private readonly lease = new Lease();
  /** The settlements and writes accepted from the current message, by owner. They are acknowledged once committed. */
  private readonly accepted = new ChurnMap<Owner, number[]>();
  /** Whether the acks of all those settlements may wait. */
  private acksMayWait = true;
  /** When the current message arrived. */
  private now = 0;

  /** `settlements` has those that were accepted from this gateway on earlier links. */
  constructor(link: Link, settlements: SettlementDedup, options: RemoteGatewayOptions) {
    this.link = link;
    this.ops = new OwnerOps(link);
    this.settlements = settlements;
    this.options = options;
  }

  /** The number of its sessions whose copies may not have reached it yet. */
  get awaitingCopies(): number {
    return [...this.remoteSessions.values()].filter((remote) => remote.hasCopiesInTransit).length;
  }

  /** Reads a message in `bytes[start, end)`. */
  receive(bytes: Buffer, start: number, end: number): void {
    this.now = this.options.clock.now();
    try {
      this.reader.read(bytes, start, end, this);
    } finally {
      for (const [owner, calls] of this.accepted)
        owner.settled(
          () => this.acknowledge(calls),
          () => this.settlements.forget(calls),
          this.acksMayWait,
        );
      this.accepted.clear();
      this.acksMayWait = true;
    }
  }

  /** Call when the link has drained. */
  resume(): void {
    for (const remote of this.remoteSessions.values()) remote.resume();
  }

  /** Removes all attachments in a shard that is no longer served here. */
  unbindShard(shard: number): void {
    for (const remote of this.remoteSessions.values()) {
      for (const binding of remote.bindings.values())
        if (binding.shard === shard) remote.removeBinding(binding);
    }
  }

  /** Call when the link has closed, which leaves the state of its sessions unknown. */
  lost(): void {
    for (const ref of this.remoteSessions.keys()) {
      const remote = this.remove(ref);
      if (remote) this.options.sessions.lose(remote.id, 'broker_failed');
    }
  }

  // Incoming operations

  session(ref: number, reported: RelayedSession): void {
    const { sessions } = this.options;
    const known = sessions.get(reported.id);
    const remote = this.remoteSessions.get(ref);
    if (remote && remote === known) {
      remote.incarnation = reported.incarnation;
      return;
    }
    if (known && known.incarnation > reported.incarnation) return this.ops.replaced(ref, known.incarnation);
    const fresh = new RemoteSession(ref, reported, this.link, this.ops, this.options);
    this.remoteSessions.set(ref, fresh);
    sessions.relay(fresh);
  }

  attach(ref: number, attachment: RelayedAttachment): void {
    const remote = this.remote(ref);
    const { number, mailbox, shard, agent, listener, window, maxWindow, attachedAt } = attachment;
    const owner = this.options.shards.owner(shard);
    // The gateway will report to the next owner of the shard.
    if (!remote || !owner) return;
    // The gateway ignores the reports and requests of a borrower that precede this.
    this.ops.attached(ref, number);
    if (remote.bindings.has(number)) return;
    const types = new Set(attachment.types);
    const taskIds = new Set(attachment.taskIds);
    if (listener) remote.readsPayloadRefs = attachment.readsPayloadRefs === true;
    else remote.replayVersion = attachment.replayVersion ?? 0;
    const lender = attachment.borrows ? remote.lenderOf(number) : undefined;
    // A gateway of the previous release sets no flag for the streams of the event bus, which have no incarnation.
    const isInSession = attachment.isInSession === true;
    const consumes = listener && (attachment.consumes === true || (!isInSession && remote.incarnation === 0));
    const spec = {
      sink: remote,
      number,
      agent,
      listener,
      consumes,
      isInSession,
      window,
      maxWindow,
      attachedAt,
      types,
      taskIds,
      lender,
    };
    const binding = createBinding(mailbox, shard, spec);
    remote.bindings.set(number, binding);
    bind(binding, owner);
  }

  detach(ref: number, number: number): void {
    const remote = this.remote(ref);
    const binding = remote?.bindings.get(number);
    if (binding) remote?.removeBinding(binding);
  }

  window(ref: number, number: number, window: number): void {
    const binding = this.remote(ref)?.bindings.get(number);
    if (!binding) return;
    binding.window = window;
    resize(binding, this.options.shards.owner(binding.shard));
  }

  lend(ref: number, number: number, count: number, isQueued: boolean): void {
    this.remote(ref)?.bindings.get(number)?.consumers[0]?.borrower?.lend(count, isQueued);
  }

  flow(ref: number, flow: number): void {
    const remote = this.remote(ref);
    if (!remote) return;
    if (remote.acksMayWait && flow !== Flow.acksMayWait) this.options.shards.flushDeferred();
    remote.acksMayWait = flow === Flow.acksMayWait;
    remote.pause(flow === Flow.paused);
  }

  taken(ref: number, number: number, count: number): void {
    this.remote(ref)?.ackCopies(number, count);
  }

  reported(shard: number, _revision: number, counter: number): void {
    this.options.barrier.reported(shard, counter, this.link.peer);
  }

  settle(ref: number, call: number, bytes: Buffer, start: number, end: number): void {
    const remote = this.remote(ref);
    if (!remote) return;
    const { scan, lease } = this;
    try {
      scan.read(bytes, start, end);
      lease.read(bytes, scan.leaseStart, scan.leaseEnd);
      const owner = this.owner(lease.shard);
      if (!this.isDuplicate(call, owner, lease)) {
        const isExhausted = settle(owner, remote.id, lease, scan, bytes, this.now);
        const { order, tag, delivery } = lease;
        this.settlements.add(call, { epoch: owner.currentEpoch, order, tag, delivery, isExhausted });
      }
      if (this.settlements.get(call)!.isExhausted) this.ops.exhausted(call);
      this.acksMayWait &&= remote.acksMayWait;
      this.accept(owner, call);
    } catch (error) {
      this.ops.refused(call, toHubError(error));
    }
  }

  write(ref: number, call: number, bytes: Buffer, start: number, end: number): void {
    const remote = this.remote(ref);
    if (!remote) return;
    const { writeScan: scan, lease } = this;
    try {
      scan.read(bytes, start, end);
      lease.read(bytes, scan.leaseStart, scan.leaseEnd);
      const owner = this.owner(lease.shard);
      applyWrite(owner, remote.id, lease, scan, bytes, this.now);
      this.accept(owner, call);
    } catch (error) {
      this.ops.refused(call, toHubError(error));
    }
  }

  extend(ref: number, lease: Lease, runMs: number): void {
    const remote = this.remote(ref);
    if (!remote) return;
    try {
      this.owner(lease.shard).queues.leaseTable.extend(lease, remote.id, runMs);
    } catch (error) {
      if (toHubError(error).code !== 'unavailable') remote.abort(lease, 'the lease has ended');
    }
  }

  progress(ref: number, bytes: Buffer, start: number, end: number): void {
    const remote = this.remote(ref);
    if (!remote) return;
    try {
      const update = fromBinary(ProgressUpdateSchema, bytes.subarray(start, end));
      this.lease.read(update.lease, 0, update.lease.length);
      this.options.progress.report(this.owner(this.lease.shard), this.lease, remote.id, update);
    } catch {
      // Best effort: progress of an ended lease is useless.
    }
  }

  reconcile(ref: number, shard: number, call: number, leases: readonly LeaseId[]): void {
    const remote = this.remote(ref);
    const owner = this.options.shards.owner(shard);
    if (!remote || !owner) return;
    // The gateway ignores all deliveries until it reads the response to this call, so make none.
    remote.whilePaused(() => {
      for (const lease of owner.reconcile(remote, leases, 'all')) {
        remote.abort(lease, LEASE_LOST);
        remote.leaseEnded(lease);
      }
      this.ops.reconciled(ref, shard, call);
    });
  }

  endSession(ref: number, end: SessionEnd): void {
    const remote = this.remove(ref);
    if (remote) this.options.sessions.end(remote.id, end);
  }

  moved(ref: number): void {
    const remote = this.remove(ref);
    if (remote) this.options.sessions.lose(remote.id);
  }

  // Helpers

  private accept(owner: Owner, call: number): void {
    const calls = this.accepted.get(owner);
    if (calls) calls.push(call);
    else this.accepted.set(owner, [call]);
  }

  /** The session with this reference number, unless a later incarnation is known. */
  private remote(ref: number): RemoteSession | undefined {
    const remote = this.remoteSessions.get(ref);
    return remote?.connected === true ? remote : undefined;
  }

  /** Removes a session that the gateway no longer has. Returns it, unless another gateway has reported it since. */
  private remove(ref: number): RemoteSession | undefined {
    const remote = this.remoteSessions.get(ref);
    this.remoteSessions.delete(ref);
    remote?.close();
    return remote && this.options.sessions.get(remote.id) === remote ? remote : undefined;
  }

  private owner(shard: number): Owner {
    const owner = this.options.shards.owner(shard);
    if (owner) return owner;
    throw new HubError('unavailable', `shard ${shard} is not served by this broker`, { retryAfterMs: 100 });
  }

  /** Whether the owner has already accepted this settlement, so that only the acknowledgement must be repeated. */
  private isDuplicate(call: number, owner: Owner, { order, tag, delivery }: LeaseId): boolean {
    const known = this.settlements.get(call);
    const same = known?.epoch === owner.currentEpoch && known.order === order;
    return same && known.tag === tag && known.delivery === delivery;
  }

  /** Acknowledges committed settlements. Consecutive calls are sent as one range. */
  private acknowledge(calls: readonly number[]): void {
    this.settlements.acknowledge(calls);
    for (let at = 0; at < calls.length;) {
      const first = calls[at]!;
      let count = 1;
      while (calls[at + count] === first + count) count++;
      this.ops.settled(first, count);
      at += count;
    }
  }
}
