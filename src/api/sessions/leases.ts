import type { Broker } from '../../broker/broker.ts';
import { NOT_YOURS } from '../../broker/owner/consumer.ts';
import type { Deliveries } from '../../broker/owner/lease-table.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import { HubError } from '../../std/errors.ts';
import type { LeaseName } from '../../wire/native/lease.ts';
import { Lease, leaseBytes, leaseHash, nameOf } from '../../wire/native/lease.ts';
import { LeaseDigest } from './lease-digest.ts';
import type { LeaseTokens } from './lease-token.ts';

/** What a client was expected to hold at some moment. */
interface Asked {
  /** For each shard that had its owner here. */
  readonly byShard: readonly (Deliveries | undefined)[];
  /** The moment by the relay's own count, see `Relay.now`. */
  readonly after: number;
}

const NONE: Deliveries = new Map();

/** The dependencies of {@link SessionLeases}. */
export interface SessionLeasesOptions {
  readonly session: LocalSession;
  readonly broker: Broker;
  /** Masks leases for the client, so that it can't make any up. */
  readonly seal: LeaseTokens;
  /** Tells the client that it does not hold a lease, given in the form that the client knows. */
  readonly abort: (lease: Uint8Array, reason: string) => void;
}

/**
 * The leases of a session. Translates between the form that the client knows and the one that owners know, and checks
 * that the client holds what the owners think it holds.
 */
export class SessionLeases {
  /** The lease that {@link open} or {@link openIn} read last. */
  readonly lease = new Lease();
  private readonly options: SessionLeasesOptions;
  private readonly held = new LeaseDigest();
  /** What the client held when it was asked for the list of its leases. Undefined if no answer is pending. */
  private asked: Asked | undefined;

  constructor(options: SessionLeasesOptions) {
    this.options = options;
  }

  get count(): number {
    return this.held.count;
  }

  /** See `Heartbeat` in `session.proto`. */
  get hash(): number {
    return this.held.hash;
  }

  /**
   * Adds a lease that the client holds. Returns it in the form that the client knows, which is valid until the next
   * call.
   */
  add(lease: LeaseName): LeaseName {
    const known = this.outward(lease);
    this.held.add(hashOf(known));
    return known;
  }

  /** Removes a lease that has ended. */
  remove(lease: LeaseName): void {
    this.held.remove(hashOf(this.outward(lease)));
  }

  /** The serialized lease, in the form that the client knows. */
  bytesOf(lease: LeaseName): Buffer {
    return leaseBytes(this.outward(lease));
  }

  /**
   * Reads a lease from the client into {@link lease}. Returns its owner, if that is on this broker.
   *
   * @throws HubError `invalid` if there can be no such lease.
   */
  open(bytes: Uint8Array): Owner | undefined {
    this.lease.read(bytes, 0, bytes.length);
    this.options.seal.open(this.lease);
    return this.owner();
  }

  /** Like {@link open}, for a lease in `bytes[start, end)`, which is overwritten with the form that owners know. */
  openIn(bytes: Uint8Array, start: number, end: number): Owner | undefined {
    this.options.seal.openIn(bytes, start, end, this.lease);
    return this.owner();
  }

  /**
   * Compares count and hash of the client's leases with ours. Returns true if the client should be asked for the full
   * list.
   */
  disagree(count: number, hash: number): boolean {
    // One question at a time: the answer to an earlier one doesn't include what was delivered since.
    if (!this.held.disagrees(count, hash) || this.asked) return false;
    const { session, broker } = this.options;
    const { shards, relay } = broker;
    const byShard = Array.from({ length: shards.count }, (_, shard) =>
      shards.owner(shard)?.holders.deliveriesTo(session.session),
    );
    this.asked = { byShard, after: relay.now };
    return true;
  }

  /** Handles the list that the client was asked for. */
  listed(leases: readonly Uint8Array[]): void {
    if (this.asked) this.reconcile(leases, this.asked);
    this.asked = undefined;
  }

  /** There is a new connection. Any question from the previous one is void. */
  reconnected(): void {
    this.asked = undefined;
  }

  /** Handles the list of leases that the client sends when it resumes the session. */
  resumed(leases: readonly Uint8Array[]): void {
    this.reconcile(leases, undefined);
  }

  /**
   * Compares the client's leases with what the owners know: aborts those it should not have, and releases those it
   * never got.
   */
  private reconcile(leases: readonly Uint8Array[], asked: Asked | undefined): void {
    const { session, broker } = this.options;
    const byShard = this.sorted(leases);
    const { shards, relay } = broker;
    for (let shard = 0; shard < shards.count; shard++) {
      const listed = byShard.get(shard) ?? [];
      const owner = shards.owner(shard);
      if (owner)
        this.abortAll(owner.reconcile(session, listed, asked ? (asked.byShard[shard] ?? NONE) : 'all'));
      else if (!asked) relay.reconcile(session, shard, listed);
      // While a shard is leaving, nobody can tell. If something is wrong, the next heartbeats will show it again.
      else if (!shards.isLeaving(shard)) {
        const { stale, missed } = relay.compare(session.session, shard, listed, asked.after);
        this.abortAll(stale);
        // They have never reached the client.
        for (const lease of missed) relay.release(session, lease, 0);
      }
    }
  }

  private sorted(leases: readonly Uint8Array[]): Map<number, LeaseName[]> {
    const byShard = new Map<number, LeaseName[]>();
    for (const bytes of leases) {
      try {
        this.open(bytes);
      } catch {
        this.options.abort(bytes, 'it is no lease of this broker');
        continue;
      }
      const lease = nameOf(this.lease);
      const list = byShard.get(lease.shard);
      if (list) list.push(lease);
      else byShard.set(lease.shard, [lease]);
    }
    return byShard;
  }

  private abortAll(leases: readonly LeaseName[]): void {
    for (const lease of leases) this.options.abort(this.bytesOf(lease), NOT_YOURS);
  }

  private outward(lease: LeaseName): LeaseName {
    return this.options.seal.seal(lease);
  }

  private owner(): Owner | undefined {
    const { shards } = this.options.broker;
    const { shard } = this.lease;
    if (shard < shards.count) return shards.owner(shard);
    throw new HubError('invalid', `there is no shard ${shard}`, { field: 'lease' });
  }
}

function hashOf({ shard, order, tag, delivery }: LeaseName): number {
  return leaseHash(shard, order, tag, delivery);
}
