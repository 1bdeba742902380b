import type { Clock, Timer } from '../../../std/clock.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';

const ABORT_GRACE_MS = 10_000;

/** Options of {@link AbortedLeases}. */
export interface AbortedLeasesOptions {
  readonly clock: Clock;
  /** How long an aborted handler counts as running if its worker does not settle it, in milliseconds. Default: 10 s. */
  readonly abortGraceMs?: number | undefined;
}

interface AbortedLease {
  readonly epoch: number | undefined;
  readonly grace: Timer;
  readonly callbacks: (() => void)[];
}

/**
 * Tracks aborted leases whose handlers may still be running: until the worker settles the lease, or the grace period
 * ends. That state is only in the memory of the owner that aborted them.
 */
export class AbortedLeases {
  private readonly options: AbortedLeasesOptions;
  /** By {@link leaseKey}. */
  private readonly leases = new Map<string, AbortedLease>();

  constructor(options: AbortedLeasesOptions) {
    this.options = options;
  }

  /**
   * Calls `stopped` when the handler of an aborted lease no longer counts as running. `knowsEpoch` says whether the lease
   * has the epoch that its holder uses.
   */
  whenStopped(lease: LeaseId, knowsEpoch: boolean, stopped: () => void): void {
    const { clock, abortGraceMs = ABORT_GRACE_MS } = this.options;
    const key = leaseKey(lease);
    const known = this.leases.get(key);
    if (known) return void known.callbacks.push(stopped);
    const grace = clock.after(abortGraceMs, () => this.stop(key));
    this.leases.set(key, { epoch: knowsEpoch ? lease.epoch : undefined, grace, callbacks: [stopped] });
  }

  /** Call when a worker has settled a lease, which may have been aborted. */
  settled(lease: LeaseId): void {
    if (this.leases.size === 0) return;
    const key = leaseKey(lease);
    // After a crash, another worker may have the same delivery number from an earlier epoch.
    if ((this.leases.get(key)?.epoch ?? lease.epoch) === lease.epoch) this.stop(key);
  }

  /** Cancels the grace periods, without calling their callbacks. */
  close(): void {
    for (const { grace } of this.leases.values()) grace.cancel();
    this.leases.clear();
  }

  private stop(key: string): void {
    const lease = this.leases.get(key);
    if (!lease) return;
    lease.grace.cancel();
    this.leases.delete(key);
    for (const stopped of lease.callbacks) stopped();
  }
}

/** Identifies a lease within its shard. */
export function leaseKey({ order, tag, delivery }: LeaseId): string {
  return `${order}/${tag}/${delivery}`;
}
