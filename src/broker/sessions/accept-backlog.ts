import type { LoadReport } from '../../cluster/cluster.ts';
import type { Clock } from '../../std/clock.ts';

/** A longer wait for the accept makes a client repeat its attempt, because a session needs several more iterations. */
const MAX_WAIT_MS = 250;
/** How long a client whose attempt has failed may pause before its next attempt, in its SDK or in TCP. */
const RETRY_MS = 5000;

/**
 * Tells whether new connections are waiting for this broker.
 *
 * Node accepts one connection in each iteration of the event loop, and does not expose the kernel's queue. So the queue
 * counts as empty after an iteration without a new connection.
 */
export class AcceptBacklog {
  private readonly clock: Clock;
  /** When the first connection was accepted after the queue was last empty. Undefined while the queue is empty. */
  private since: number | undefined;
  private hasAccepted = false;
  private behindAt = -Infinity;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Whether more connections may be waiting now. */
  get isAccepting(): boolean {
    return this.since !== undefined;
  }

  /** Whether connections have recently waited so long that some clients may still be trying to connect. */
  get isBehind(): boolean {
    return this.clock.elapsed() - this.behindAt < RETRY_MS;
  }

  /** The part of this broker's heartbeat that tells the others, whose grace periods must wait too. */
  loadReport(): Pick<LoadReport, 'isBehind'> {
    return this.isBehind ? { isBehind: true } : {};
  }

  /** Call for each new connection. */
  accepted(): void {
    this.hasAccepted = true;
    if (this.since !== undefined) return;
    this.since = this.clock.elapsed();
    this.checkAfterIteration(this.since);
  }

  private checkAfterIteration(since: number): void {
    this.clock.soon(() => {
      const now = this.clock.elapsed();
      if (now - since > MAX_WAIT_MS) this.behindAt = now;
      if (this.hasAccepted) this.checkAfterIteration(since);
      else this.since = undefined;
      this.hasAccepted = false;
    });
  }
}
