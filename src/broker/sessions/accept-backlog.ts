import type { LoadReport } from '../../cluster/cluster.ts';
import type { Clock } from '../../std/clock.ts';

/** A longer wait for the accept makes a client repeat its attempt, because a session needs several more iterations. */
const MAX_WAIT_MS = 250;
/** How long a client whose attempt has failed may pause before its next attempt, in its SDK or in TCP. */
const RETRY_MS = 5000;
/**
 * While connections wait, other work gets a turn after this many iterations, if they have taken as long as its last turn.
 * It always gets a turn after `MAX_PRIORITY_MS`.
 */
const TURN_ITERATIONS = 32;
const MAX_PRIORITY_MS = 400;
/**
 * With `--workers`, the supervisor passes the next connection only after this process has confirmed the last one. A busy
 * process waits this long for that connection, because it would otherwise get one for each turn of its other work.
 */
const HANDOVER_MS = 5;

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
  /** The end of the last iteration that has accepted a connection. */
  private acceptedAt = 0;
  /** The iterations since other work has had its turn, when that turn began or ended, and how long it took. */
  private iterations = 0;
  private turnAt = 0;
  private turnMs = 0;
  private behindAt = -Infinity;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Whether other work should wait, so that this iteration is short and the next connection is accepted soon. */
  get hasPriority(): boolean {
    return this.since !== undefined && this.iterations > 0;
  }

  /** Whether connections have recently waited so long that some clients may still be trying to connect. */
  get isBehind(): boolean {
    return this.clock.elapsed() - this.behindAt < RETRY_MS;
  }

  /** The part of this broker's heartbeat that tells the others, whose grace periods must wait too. */
  loadReport(): Pick<LoadReport, 'isBehind'> {
    return this.isBehind ? { isBehind: true } : {};
  }

  /** Call in each iteration that accepts a connection, or starts the handshake of one that has waited. */
  accepted(): void {
    this.hasAccepted = true;
    if (this.since !== undefined) return;
    this.since = this.turnAt = this.clock.elapsed();
    this.iterations = 0;
    this.checkAfterIteration(this.since);
  }

  private checkAfterIteration(since: number): void {
    this.clock.soon(() => {
      const now = this.clock.elapsed();
      if (now - since > MAX_WAIT_MS) this.behindAt = now;
      this.countIteration(now);
      if (this.hasAccepted) this.acceptedAt = now;
      const mayBeWaiting = this.hasAccepted || now - this.acceptedAt < Math.min(HANDOVER_MS, this.turnMs);
      this.hasAccepted = false;
      if (mayBeWaiting) this.checkAfterIteration(since);
      else this.since = undefined;
    });
  }

  private countIteration(now: number): void {
    const ms = now - this.turnAt;
    if (this.iterations++ === 0) {
      this.turnMs = ms;
      this.turnAt = now;
    } else if (ms > MAX_PRIORITY_MS || (this.iterations >= TURN_ITERATIONS && ms >= this.turnMs)) {
      this.iterations = 0;
      this.turnAt = now;
    }
  }
}
