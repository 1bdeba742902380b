/** How long a late heartbeat is remembered, in milliseconds. */
const MEMORY_MS = 30_000;
/** The next pause of a slow process may be this many times as long. */
const FACTOR = 4;
/** Bounds how much later the real failure of a slow broker is noticed, in milliseconds. */
const MAX_ALLOWANCE_MS = 3500;
/** Timers of a healthy process are late by less than this share of the heartbeat interval. */
const USUAL_LATENESS = 0.25;

/**
 * How late a broker has recently sent its heartbeats. A takeover adds work, so a slow broker that counts as dead would
 * slow down the others, until they count as dead too.
 */
export class Lateness {
  private readonly pulseMs: number;
  private lastSentAt = Infinity;
  private worstMs = 0;
  private worstAt = 0;

  constructor(pulseMs: number) {
    this.pulseMs = pulseMs;
  }

  /**
   * Call for each heartbeat. Only the sender's times count, because the network or this broker may be slow too.
   *
   * @param isConsecutive whether the heartbeat before it has arrived
   */
  observe(sentAt: number, isConsecutive: boolean, now: number): void {
    const lateMs = sentAt - this.lastSentAt - this.pulseMs * (1 + USUAL_LATENESS);
    this.lastSentAt = sentAt;
    if (!isConsecutive || lateMs <= this.recentMs(now)) return;
    this.worstMs = lateMs;
    this.worstAt = now;
  }

  /** How much longer than usual the broker may be silent, in milliseconds. */
  allowanceMs(now: number): number {
    return Math.min(FACTOR * this.recentMs(now), MAX_ALLOWANCE_MS);
  }

  /** The worst lateness fades, so that a smaller one replaces it in time. */
  private recentMs(now: number): number {
    return this.worstMs * Math.max(0, 1 - Math.abs(now - this.worstAt) / MEMORY_MS);
  }
}
