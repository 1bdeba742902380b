import type { Broker } from '../../broker/broker.ts';
import { LEASE_LOST } from '../../broker/owner/queues/consumer.ts';
import type { Deliveries } from '../../broker/owner/queues/lease-table.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import { HubError } from '../../std/errors.ts';
import type { LeaseId } from '../../wire/native/frames/lease.ts';
import { Lease, leaseBytes, leaseHash, copyLeaseId } from '../../wire/native/frames/lease.ts';
import { LeaseDigest } from './lease-digest.ts';
import type { ResultWindows } from './result-windows.ts';
import type { LeaseTokens } from './lease-token.ts';

/** A snapshot of the leases that the client should hold, taken when it is asked to list them. */
interface LeaseSnapshot {
  /** The deliveries of each shard whose owner was on this broker. */
  readonly byShard: readonly (Deliveries | undefined)[];
  /** The relay's logical time of the snapshot. */
  readonly after: number;
  /** The results that were waiting for credit. The client may get them after it has made its list. */
  readonly waiting: readonly LeaseId[];
}

const NONE: Deliveries = new Map();

/** The dependencies of {@link SessionLeases}. */
export interface SessionLeasesOptions {
  readonly session: LocalSession;
  readonly broker: Broker;
  /** Masks leases, so that the client can't forge any. */
  readonly tokens: LeaseTokens;
  /** Returns the windows for results, if the session has recently had a result. */
  readonly results: () => Pick<ResultWindows, 'waitingLeases' | 'has'> | undefined;
  /** Tells the client to abort a lease, which is given in its masked form. */
  readonly abort: (lease: Uint8Array, reason: string) => void;
}

/**
 * The leases of a session. Masks and unmasks them, and reconciles the leases that the client holds with those that the
 * owners have recorded.
 */
export class SessionLeases {
  /** The lease that {@link unmask} or {@link unmaskInPlace} read last. */
  readonly lease = new Lease();
  private readonly options: SessionLeasesOptions;
  private readonly digest = new LeaseDigest();
  /** Set while the client's list of leases is awaited. */
  private snapshot: LeaseSnapshot | undefined;

  constructor(options: SessionLeasesOptions) {
    this.options = options;
  }

  get count(): number {
    return this.digest.count;
  }

  /** See `Heartbeat` in `session.proto`. */
  get hash(): number {
    return this.digest.hash;
  }

  /** Adds a lease that the client holds. Returns its masked form, which is valid until the next call. */
  add(lease: LeaseId): LeaseId {
    const masked = this.mask(lease);
    this.digest.add(hashOf(masked));
    return masked;
  }

  /** Removes a lease that has ended. */
  remove(lease: LeaseId): void {
    this.digest.remove(hashOf(this.mask(lease)));
  }

  /** The masked lease, serialized. */
  bytesOf(lease: LeaseId): Buffer {
    return leaseBytes(this.mask(lease));
  }

  /**
   * Unmasks a lease from the client into {@link lease}. Returns its owner, if the owner is on this broker.
   *
   * @throws HubError `invalid` if the lease is malformed.
   */
  unmask(bytes: Uint8Array): Owner | undefined {
    this.lease.read(bytes, 0, bytes.length);
    this.options.tokens.unmask(this.lease);
    return this.owner();
  }

  /** Like {@link unmask}, for a lease in `bytes[start, end)`, which is overwritten with its unmasked form. */
  unmaskInPlace(bytes: Uint8Array, start: number, end: number): Owner | undefined {
    this.options.tokens.unmaskInPlace(bytes, start, end, this.lease);
    return this.owner();
  }

  /**
   * Compares the client's lease digest with the session's. Returns true if the client should be asked to list its
   * leases.
   */
  disagree(count: number, hash: number): boolean {
    // One request at a time: the response to an earlier request would not include later deliveries.
    if (!this.digest.disagrees(count, hash) || this.snapshot) return false;
    const { session, broker, results } = this.options;
    const { shards, relay } = broker;
    const byShard = Array.from({ length: shards.count }, (_, shard) =>
      shards.owner(shard)?.queues.leaseTable.deliveriesTo(session.id),
    );
    this.snapshot = { byShard, after: relay.now, waiting: results()?.waitingLeases() ?? [] };
    return true;
  }

  /** Handles the list that the client was asked for. */
  listed(leases: readonly Uint8Array[]): void {
    const { snapshot } = this;
    if (!snapshot) return;
    const results = this.options.results();
    const waiting = snapshot.waiting
      .filter((lease) => results?.has(lease))
      .map((lease) => this.bytesOf(lease));
    this.reconcile([...leases, ...waiting], snapshot);
    this.snapshot = undefined;
  }

  /** Discards the pending list request, which was sent on the previous connection. */
  reconnected(): void {
    this.snapshot = undefined;
  }

  /** Handles the list of leases that the client sends when it resumes the session. */
  resumed(leases: readonly Uint8Array[]): void {
    this.reconcile(leases, undefined);
  }

  /**
   * Compares the client's leases with the owners' records. Aborts leases that the client should not hold, and releases
   * leases that the client never received.
   */
  private reconcile(leases: readonly Uint8Array[], snapshot: LeaseSnapshot | undefined): void {
    const { session, broker } = this.options;
    const byShard = this.groupByShard(leases);
    const { shards, relay } = broker;
    for (let shard = 0; shard < shards.count; shard++) {
      const listed = byShard.get(shard) ?? [];
      const owner = shards.owner(shard);
      if (owner)
        this.abortAll(owner.reconcile(session, listed, snapshot ? (snapshot.byShard[shard] ?? NONE) : 'all'));
      else if (!snapshot) relay.reconcile(session, shard, listed);
      // A shard can't be compared during its handover. The next heartbeats will detect a remaining mismatch.
      else if (!shards.isLeaving(shard)) {
        const { stale, missed } = relay.compare(session.id, shard, listed, snapshot.after);
        this.abortAll(stale);
        // These deliveries never reached the client.
        for (const lease of missed) relay.release(session, lease, 0);
      }
    }
  }

  private groupByShard(leases: readonly Uint8Array[]): Map<number, LeaseId[]> {
    const byShard = new Map<number, LeaseId[]>();
    for (const bytes of leases) {
      try {
        this.unmask(bytes);
      } catch {
        this.options.abort(bytes, 'the lease is invalid');
        continue;
      }
      const lease = copyLeaseId(this.lease);
      const list = byShard.get(lease.shard);
      if (list) list.push(lease);
      else byShard.set(lease.shard, [lease]);
    }
    return byShard;
  }

  private abortAll(leases: readonly LeaseId[]): void {
    for (const lease of leases) this.options.abort(this.bytesOf(lease), LEASE_LOST);
  }

  private mask(lease: LeaseId): LeaseId {
    return this.options.tokens.maskLease(lease);
  }

  private owner(): Owner | undefined {
    const { shards } = this.options.broker;
    const { shard } = this.lease;
    if (shard < shards.count) return shards.owner(shard);
    throw new HubError('invalid', `there is no shard ${shard}`, { field: 'lease' });
  }
}

function hashOf({ shard, order, tag, delivery }: LeaseId): number {
  return leaseHash(shard, order, tag, delivery);
}
