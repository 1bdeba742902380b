import type { Clock } from '../../std/clock.ts';

/** With fewer decisions in a record than this, waiting would save little, and double the time for a request. */
const MANY = 50;

/**
 * The pace at which the busy owners of a broker write their decisions. They share it, so that their records leave
 * together: in one commit to the disk, or one write to NATS, and with one frame of answers for each worker.
 */
export class GroupCommitWindow {
  private readonly clock: Clock;
  private readonly ms: number;
  private readonly many: number;
  private endsAt = -Infinity;
  private waiting: (() => void)[] = [];

  /**
   * @param ms how long a tick lasts, in milliseconds.
   * @param many from how many decisions in a record on its owner is busy.
   */
  constructor(clock: Clock, ms: number, many = MANY) {
    this.clock = clock;
    this.ms = ms;
    this.many = many;
  }

  /** Whether a tick has begun, and not ended. */
  get runs(): boolean {
    return this.waiting.length > 0 || this.clock.elapsed() < this.endsAt;
  }

  /** An owner has sent a record with these many decisions. Returns whether it is busy; then a tick runs. */
  written(decisions: number): boolean {
    if (decisions < this.many) return false;
    if (!this.runs) this.endsAt = this.clock.elapsed() + this.ms;
    return true;
  }

  /** Calls `write` at the end of the tick that runs, in one turn with all others who wait for that. */
  atEnd(write: () => void): void {
    if (this.waiting.push(write) > 1) return;
    this.clock.after(Math.max(0, this.endsAt - this.clock.elapsed()), () => {
      const { waiting } = this;
      this.waiting = [];
      for (const each of waiting) each();
    });
  }
}
