import type { Clock, Timer } from '../../../../src/std/clock.ts';

const NEVER: Timer = { cancel() {} };

/** The clock of one process. After the process has died, none of its timers fire. */
export class ProcessClock implements Clock {
  isDead = false;
  /** The skew of its wall clock, in milliseconds. */
  skewMs = 0;
  /** The same clock without the skew. */
  readonly steady: Clock = {
    now: () => this.clock.now(),
    elapsed: () => this.clock.elapsed(),
    after: (ms, run) => this.after(ms, run),
    soon: (run) => this.soon(run),
  };
  private readonly clock: Clock;
  /** The callbacks that became due while the process was suspended. */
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
    if (this.isDead) return NEVER;
    let cancelled = false;
    const timer = this.clock.after(ms, () =>
      this.runIfAlive(() => {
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
    this.clock.soon(() => this.runIfAlive(run));
  }

  /** Kills the process. */
  end(): void {
    this.isDead = true;
  }

  get paused(): boolean {
    return this.held !== undefined;
  }

  /** Suspends the process until {@link resume}. */
  pause(): void {
    this.held ??= [];
  }

  /** Resumes the process, and runs the callbacks that became due. */
  resume(): void {
    const held = this.held ?? [];
    this.held = undefined;
    for (const run of held) this.soon(run);
  }

  private runIfAlive(run: () => void): void {
    if (this.isDead) return;
    if (this.held) this.held.push(run);
    else run();
  }
}
