import type { Clock } from '../../std/clock.ts';

/** A tick of the event loop that takes this long counts as blocked. */
export const SLICE_MS = 250;
/** The pause after a blocked tick, as a share of that tick. Large results need several round trips to leave. */
const PAUSE_SHARE = 0.05;
/** Below {@link SLICE_MS}, so that a pause is never mistaken for a blocked tick. */
const MAX_PAUSE_MS = 200;
/** One more asynchronous handler may start per tick for every this many that have started without blocking. */
const RAMP_STARTS = 16;

/**
 * Decides when the handlers of a connection may start, so that handlers that block the event loop don't hold back
 * heartbeats and settlements.
 *
 * Handlers start back to back until the tick of the event loop has taken {@link SLICE_MS}; a pause for I/O follows. An
 * asynchronous handler may block later, when the SDK can't interrupt. So these start one per tick at first, and in
 * growing numbers while no tick is blocked.
 */
export class Pacer {
  /** How often the event loop was found blocked. */
  blockedTicks = 0;
  private readonly clock: Clock;
  private readonly flush: () => void;
  /** Callers that were not admitted, served round-robin. */
  private readonly waiting = new Set<() => void>();
  /** When the first handler of this tick started; undefined if none has. */
  private tickStart: number | undefined;
  /** When the event loop was last known not to be blocked. */
  private lastActive: number;
  private asyncInTick = 0;
  private asyncSinceBlocked = 0;
  private pauses = 0;
  private hasSessionEnded = false;

  /** @param flush writes pending messages to the connection */
  constructor(clock: Clock, flush: () => void) {
    this.clock = clock;
    this.flush = flush;
    this.lastActive = clock.elapsed();
  }

  /** Whether a handler may start now. If not, `retry` is called once when it may. */
  admit(retry: () => void): boolean {
    if (this.hasSessionEnded) return true;
    const now = this.clock.elapsed();
    if (!this.hasRoom(now)) {
      this.waiting.add(retry);
      return false;
    }
    if (this.tickStart === undefined) this.beginTick(now);
    return true;
  }

  /** Called when an admitted handler has returned a promise. */
  suspended(): void {
    this.asyncInTick++;
    this.asyncSinceBlocked++;
  }

  /** Called when such a promise has settled, and the handler's settlement is queued. */
  finished(): void {
    const now = this.clock.elapsed();
    if (now - this.lastActive >= SLICE_MS) {
      // The time was spent waiting or blocking. Only an overdue pause tells which, but pausing is cheap in both cases.
      if (this.pauses > 0) this.blockedTicks++;
      this.pause(0);
    }
    this.lastActive = now;
  }

  /** Called when the session has ended: there is nothing left to send, so all handlers may start. */
  onSessionEnd(): void {
    this.hasSessionEnded = true;
    const waiting = [...this.waiting];
    this.waiting.clear();
    for (const retry of waiting) retry();
  }

  private hasRoom(now: number): boolean {
    if (this.pauses > 0 || this.asyncInTick > this.asyncSinceBlocked / RAMP_STARTS) return false;
    return this.tickStart === undefined || now - this.tickStart < SLICE_MS;
  }

  private beginTick(start: number): void {
    // The tasks after an idle time may be of another kind.
    if (start - this.lastActive >= SLICE_MS) this.asyncSinceBlocked = 0;
    this.tickStart = this.lastActive = start;
    this.clock.soon(() => {
      this.lastActive = this.clock.elapsed();
      this.tickStart = undefined;
      this.asyncInTick = 0;
      const tickMs = this.lastActive - start;
      if (tickMs < SLICE_MS) return this.resume();
      this.blockedTicks++;
      this.pause(Math.min(tickMs * PAUSE_SHARE, MAX_PAUSE_MS));
    });
  }

  private pause(ms: number): void {
    const { clock } = this;
    this.pauses++;
    this.asyncSinceBlocked = 0;
    this.flush();
    const end = (): void => {
      this.pauses--;
      this.resume();
    };
    // An overdue heartbeat takes one more tick to be written, and HTTP/2 another one to send it.
    clock.after(ms, () => clock.soon(() => clock.soon(end)));
  }

  private resume(): void {
    for (const retry of this.waiting) {
      if (!this.hasRoom(this.clock.elapsed())) return;
      this.waiting.delete(retry);
      retry();
    }
  }
}
