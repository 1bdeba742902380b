import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { LeaseName } from '../../wire/native/lease.ts';
import { nameOf } from '../../wire/native/lease.ts';
import type { Binding } from '../sessions/binding.ts';

/** Counts the leases that arrive for any session. {@link RelayedLeases.compare} uses this as its time. */
export interface Arrivals {
  count: number;
}

interface Held extends LeaseName {
  /** How many leases had arrived before. */
  readonly number: number;
  readonly seat: Binding | undefined;
}

/**
 * The leases that a session of this broker has got from owners on other brokers, and those that its client says it
 * holds.
 */
export class RelayedLeases {
  private readonly arrivals: Arrivals;
  /** By shard and order. */
  private readonly held = new ChurnMap<number, ChurnMap<number, Held>>();
  /** What the client says it holds, by shard, until an owner has heard of it. */
  private readonly claimed = new Map<number, readonly LeaseName[]>();
  /** The latest calls that told owners what the session holds, by shard, until they answer. See {@link isFenced}. */
  private readonly fences = new Map<number, number>();

  constructor(arrivals: Arrivals) {
    this.arrivals = arrivals;
  }

  /** Adds a lease that has arrived, through this seat if it is known. */
  add(lease: LeaseName, seat: Binding | undefined): void {
    let leases = this.held.get(lease.shard);
    if (!leases) this.held.set(lease.shard, (leases = new ChurnMap<number, Held>()));
    const { shard, order, tag, delivery, epoch, slot } = lease;
    leases.set(order, { shard, order, tag, delivery, epoch, slot, number: this.arrivals.count++, seat });
    if (seat) seat.relayed++;
  }

  /** Removes a lease. Returns false if the session did not have it, though it may have a later one of the same task. */
  end({ shard, order, tag, delivery }: LeaseName): boolean {
    const leases = this.held.get(shard);
    const held = leases?.get(order);
    if (!leases || held?.tag !== tag || held.delivery !== delivery) return false;
    leases.delete(order);
    if (leases.size === 0) this.held.delete(shard);
    if (held.seat) held.seat.relayed--;
    return true;
  }

  /** The client says what it holds in the shard. Its owner does not know that yet. */
  claim(shard: number, leases: readonly LeaseName[]): void {
    this.claimed.set(shard, leases);
  }

  /** Whether the client has said what it holds in the shard, without naming this lease. */
  isMissing({ shard, order, delivery }: LeaseName): boolean {
    const claimed = this.claimed.get(shard);
    return claimed?.some((lease) => lease.order === order && lease.delivery === delivery) === false;
  }

  /** The latest lease of the same task. */
  find({ shard, order }: LeaseName): LeaseName | undefined {
    return this.held.get(shard)?.get(order);
  }

  /** The leases in the shard that have arrived, and those that only the client has named. */
  with(shard: number): LeaseName[] {
    const held = this.held.get(shard) ?? new ChurnMap<number, Held>();
    const claimed = this.claimed.get(shard) ?? [];
    return [...[...held.values()].map(nameOf), ...claimed.filter(({ order }) => !held.has(order))];
  }

  /** Whether leases in the shard have arrived, or the client has said what it holds there. */
  concerns(shard: number): boolean {
    return this.held.has(shard) || this.claimed.has(shard);
  }

  /** Shards in which it has leases, or says that it does. */
  get shards(): ReadonlySet<number> {
    const claimed = [...this.claimed].filter(([, leases]) => leases.length > 0);
    return new Set([...this.held.keys(), ...claimed.map(([shard]) => shard)]);
  }

  /**
   * Compares the leases in the shard with what the client lists. `stale`: listed, but the session does not have them.
   * `missed`: arrived `before` that time and not listed, so they have never reached the client.
   */
  compare(
    shard: number,
    listed: readonly LeaseName[],
    before: number,
  ): { stale: LeaseName[]; missed: LeaseName[] } {
    const held = this.held.get(shard) ?? new ChurnMap<number, Held>();
    const orders = new Set(listed.map(({ order }) => order));
    return {
      stale: listed.filter(({ order }) => !held.has(order)),
      missed: [...held.values()]
        .filter(({ order, number }) => number < before && !orders.has(order))
        .map(nameOf),
    };
  }

  // ── What owners have heard of it ─────────────────────────────────────────────────────────────

  /** The owner of the shard is told by this call what the session holds. */
  fence(shard: number, call: number): void {
    this.fences.set(shard, call);
  }

  /** Whether the owner of the shard has yet to hear what the session holds. What it delivers until then is void. */
  isFenced(shard: number): boolean {
    return this.fences.has(shard);
  }

  /** The owner has answered this call. If there was a later one, it has yet to answer that. */
  answered(shard: number, call: number): void {
    if (this.fences.get(shard) === call) this.heard(shard);
  }

  /** The owner of the shard knows everything that the session holds. */
  heard(shard: number): void {
    this.fences.delete(shard);
    this.claimed.delete(shard);
  }
}
