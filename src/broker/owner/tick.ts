import type { Clock } from '../../std/clock.ts';

/**
 * The pace at which the busy owners of a broker write their decisions. They share it, so that their records leave
 * together: in one commit to the disk, or one write to NATS, and with one frame of answers for each worker.
 */
export class Tick {
  private readonly clock: Clock;
  private readonly ms: number;
  private endsAt = -Infinity;
  private waiting: (() => void)[] = [];

  /** @param ms how long a tick lasts, in milliseconds. */
  constructor(clock: Clock, ms: number) {
    this.clock = clock;
    this.ms = ms;
  }

  /** Whether a tick has begun, and not ended. */
  get runs(): boolean {
    return this.waiting.length > 0 || this.clock.elapsed() < this.endsAt;
  }

  /** Begins a tick, unless one runs. */
  begin(): void {
    if (!this.runs) this.endsAt = this.clock.elapsed() + this.ms;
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
