import type { Clock } from '../../../std/clock.ts';
import type { LogWriter } from './log-writer.ts';

/** How long an owner may rely on the last confirmation by the log, in milliseconds. */
const LEASE_MS = 1000;
/** An owner stops delivering when an append has been unacknowledged for this long, in milliseconds. */
const MAX_UNACKED_MS = 500;

/** Options of {@link OwnershipCheck}. */
export interface OwnershipCheckOptions {
  readonly clock: Clock;
  readonly logWriter: LogWriter;
  /** See `Cluster.reachableSince`. */
  readonly reachableSince: () => number;
}

/**
 * A leader lease: whether an owner may assume that it still owns its shard.
 *
 * A process that was suspended continues as if nothing had happened. Until it reads that it was replaced, it would
 * deliver tasks that others have finished. So ownership counts as confirmed only for a short time after the log has
 * accepted one of the owner's records, or for as long as this broker's heartbeats have been uninterrupted since then,
 * because no broker takes over its shards meanwhile. This only avoids wasted work. Safety comes from fencing in the
 * log.
 */
export class OwnershipCheck {
  private readonly options: OwnershipCheckOptions;
  private confirming = false;

  constructor(options: OwnershipCheckOptions) {
    this.options = options;
  }

  /** Whether the log acknowledges appends in time. */
  isLogResponsive(now: number): boolean {
    return this.options.logWriter.unackedMs(now) <= MAX_UNACKED_MS;
  }

  /** Whether the lease is valid now. */
  get confirmed(): boolean {
    const { clock, logWriter, reachableSince } = this.options;
    const since = logWriter.confirmedAt;
    const age = clock.now() - since;
    // If the clock was set back since then, the times can't be compared.
    return age >= 0 && (age <= LEASE_MS || reachableSince() <= since);
  }

  /** Calls `done` when the log has confirmed the ownership. Does nothing while another confirmation is in flight. */
  confirm(done: () => void): void {
    if (this.confirming) return;
    this.confirming = true;
    this.options.logWriter.confirm(() => {
      this.confirming = false;
      done();
    });
  }
}
