import type { Clock, Timer } from '../../std/clock.ts';

/**
 * How long to wait for the reports of live brokers, in milliseconds. An overloaded broker needs seconds. The wait for a
 * broker that has failed ends as soon as that broker counts as dead.
 */
const TIMEOUT_MS = 5000;

interface Waiting {
  readonly epoch: number;
  readonly remaining: Set<string>;
  readonly passed: () => void;
  readonly timer: Timer;
}

/**
 * Holds the deliveries of a shard after a takeover until every gateway has reported the leases of its sessions. If the
 * former owner crashed, the log lacks its last leases.
 */
export class TakeoverBarrier {
  private readonly clock: Clock;
  private readonly waiting = new Map<number, Waiting>();

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Calls `passed` when all these gateways have reported to this epoch of the shard, or after a timeout. */
  raise(shard: number, epoch: number, gateways: Iterable<string>, passed: () => void): void {
    this.drop(shard);
    const remaining = new Set(gateways);
    if (remaining.size === 0) return passed();
    const timer = this.clock.after(TIMEOUT_MS, () => this.pass(shard));
    this.waiting.set(shard, { epoch, remaining, passed, timer });
  }

  /** Call when the gateway has sent its full report to this epoch of the shard. */
  reported(shard: number, epoch: number, gateway: string): void {
    const waiting = this.waiting.get(shard);
    if (waiting?.epoch !== epoch) return;
    waiting.remaining.delete(gateway);
    if (waiting.remaining.size === 0) this.pass(shard);
  }

  /** Stops waiting for gateways that are no longer live. */
  dropDead(isLive: (gateway: string) => boolean): void {
    for (const [shard, { remaining }] of this.waiting) {
      for (const gateway of remaining) if (!isLive(gateway)) remaining.delete(gateway);
      if (remaining.size === 0) this.pass(shard);
    }
  }

  /** Stops waiting, because this broker no longer has the shard. */
  drop(shard: number): void {
    this.waiting.get(shard)?.timer.cancel();
    this.waiting.delete(shard);
  }

  /** Stops waiting for all shards. */
  close(): void {
    for (const shard of [...this.waiting.keys()]) this.drop(shard);
  }

  private pass(shard: number): void {
    const waiting = this.waiting.get(shard);
    this.drop(shard);
    waiting?.passed();
  }
}
