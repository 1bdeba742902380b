import type { Clock, Timer } from '../../../src/std/clock.ts';

const NEVER: Timer = { cancel() {} };

/** The clock of one process. When the process has died, nothing that it had planned happens. */
export class Life implements Clock {
  over = false;
  /** How much its wall clock is wrong, in milliseconds. */
  skewMs = 0;
  /** The same clock without that error. */
  readonly steady: Clock = {
    now: () => this.clock.now(),
    elapsed: () => this.clock.elapsed(),
    after: (ms, run) => this.after(ms, run),
    soon: (run) => this.soon(run),
  };
  private readonly clock: Clock;
  /** What became due while the process slept. */
  private held: (() => void)[] | undefined;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  now(): number {
    return this.clock.now() + this.skewMs;
  }

  elapsed(): number {
    return this.clock.elapsed();
  }

  after(ms: number, run: () => void): Timer {
    if (this.over) return NEVER;
    let cancelled = false;
    const timer = this.clock.after(ms, () =>
      this.live(() => {
        if (!cancelled) run();
      }),
    );
    return {
      cancel() {
        cancelled = true;
        timer.cancel();
      },
    };
  }

  soon(run: () => void): void {
    this.clock.soon(() => this.live(run));
  }

  /** The process dies. */
  end(): void {
    this.over = true;
  }

  get paused(): boolean {
    return this.held !== undefined;
  }

  /** The process does nothing until {@link resume}, like one that is suspended or swapped out. */
  pause(): void {
    this.held ??= [];
  }

  /** The process wakes, and does everything that became due. */
  resume(): void {
    const held = this.held ?? [];
    this.held = undefined;
    for (const run of held) this.soon(run);
  }

  private live(run: () => void): void {
    if (this.over) return;
    if (this.held) this.held.push(run);
    else run();
  }
}
