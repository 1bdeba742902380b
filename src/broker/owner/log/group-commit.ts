import type { Clock } from '../../../std/clock.ts';

/** With fewer transitions per record than this, lingering would save little and double the latency of a request. */
const BUSY_THRESHOLD = 50;

/**
 * The linger time that the busy owners of a broker share, so that their records leave together: in one disk commit or
 * one write to NATS, and with one frame of acknowledgements per worker.
 */
export class GroupCommitWindow {
  private readonly clock: Clock;
  private readonly ms: number;
  private readonly busyThreshold: number;
  private endsAt = -Infinity;
  private waiting: (() => void)[] = [];

  /**
   * @param ms the length of a window, in milliseconds.
   * @param busyThreshold the number of transitions per record at which an owner counts as busy.
   */
  constructor(clock: Clock, ms: number, busyThreshold = BUSY_THRESHOLD) {
    this.clock = clock;
    this.ms = ms;
    this.busyThreshold = busyThreshold;
  }

  /** Whether a window is open. */
  get isOpen(): boolean {
    return this.waiting.length > 0 || this.clock.elapsed() < this.endsAt;
  }

  /** Call when an owner has sent a record. Returns whether the owner is busy, and opens a window if so. */
  written(transitions: number): boolean {
    if (transitions < this.busyThreshold) return false;
    if (!this.isOpen) this.endsAt = this.clock.elapsed() + this.ms;
    return true;
  }

  /** Calls `write` at the end of the open window, in the same tick as all other waiting writers. */
  atEnd(write: () => void): void {
    if (this.waiting.push(write) > 1) return;
    this.clock.after(Math.max(0, this.endsAt - this.clock.elapsed()), () => {
      const { waiting } = this;
      this.waiting = [];
      for (const each of waiting) each();
    });
  }
}
