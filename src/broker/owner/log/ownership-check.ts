import type { Cluster } from '../../../cluster/cluster.ts';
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
  readonly cluster: Pick<Cluster, 'isStandalone' | 'isCutOff'>;
}

/**
 * A leader lease: whether an owner may assume that it still owns its shard.
 *
 * An owner that is suspended or cut off does not read that it was replaced, and would deliver tasks that others have
 * finished. So ownership counts as confirmed only for a short time after the log has accepted one of the owner's
 * records. Heartbeats confirm nothing, because a broker may hear its own while no other broker does.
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
    const { clock, logWriter, cluster } = this.options;
    if (cluster.isStandalone) return true;
    const age = clock.now() - logWriter.confirmedAt;
    // If the clock was set back since then, the times can't be compared.
    if (age < 0) return false;
    // With a log that is always slow, each confirmation would otherwise have expired when it arrives.
    return age <= LEASE_MS || (age <= LEASE_MS + logWriter.usualCommitMs && !cluster.isCutOff);
  }

  /**
   * Calls `done` at the next commit, which confirms the ownership unless it comes too late. Does nothing while another
   * confirmation is awaited.
   */
  confirm(done: () => void): void {
    if (this.confirming) return;
    this.confirming = true;
    this.options.logWriter.atNextCommit(() => {
      this.confirming = false;
      done();
    });
  }
}
