import type { Clock } from '../../std/clock.ts';
import type { Journal } from './journal.ts';

/** How long an owner may rely on the last confirmation by the log, in milliseconds. */
const SURE_MS = 1000;
/** An owner stops delivering when an append has been unanswered for this long, in milliseconds. */
const UNANSWERED_MS = 500;

/** Options of {@link OwnershipCheck}. */
export interface StandingOptions {
  readonly clock: Clock;
  readonly journal: Journal;
  /** See `Cluster.heardSince`. */
  readonly heardSince: () => number;
}

/**
 * Whether an owner may assume that it still is the owner.
 *
 * A process that was suspended goes on as if nothing had happened. It would deliver tasks that others have finished
 * since, until it reads that it was replaced. So an owner is sure only for a short time after the log has accepted a
 * record from it, or as long as the other brokers have heard this one without a break since then, because nobody takes
 * its shards meanwhile. This only avoids useless work. What keeps two owners apart is the log.
 */
export class OwnershipCheck {
  private readonly options: StandingOptions;
  private proving = false;

  constructor(options: StandingOptions) {
    this.options = options;
  }

  /** Whether the log answers in time. */
  answered(now: number): boolean {
    return this.options.journal.unanswered(now) <= UNANSWERED_MS;
  }

  /** Whether it is sure now that it was not replaced. */
  get confirmed(): boolean {
    const { clock, journal, heardSince } = this.options;
    const since = journal.confirmedAt;
    const age = clock.now() - since;
    // If the clock was set back since then, the times can't be compared.
    return age >= 0 && (age <= SURE_MS || heardSince() <= since);
  }

  /**
   * Calls `proved` when the log has confirmed that it still is the owner. Does nothing while another such question is
   * open.
   */
  prove(proved: () => void): void {
    if (this.proving) return;
    this.proving = true;
    this.options.journal.prove(() => {
      this.proving = false;
      proved();
    });
  }
}
