import type { Clock } from '../../std/clock.ts';

/** Lets callers wait, for a limited time, until a condition holds. */
export class Progress {
  private readonly clock: Clock;
  private readonly checks = new Set<() => void>();

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Resolves with true as soon as the condition holds, or with false after `timeoutMs`. */
  until(condition: () => boolean, timeoutMs: number): Promise<boolean> {
    if (condition()) return Promise.resolve(true);
    return new Promise((resolve) => {
      const end = (holds: boolean): void => {
        timer.cancel();
        this.checks.delete(check);
        resolve(holds);
      };
      const check = (): void => {
        if (condition()) end(true);
      };
      const timer = this.clock.after(timeoutMs, () => end(false));
      this.checks.add(check);
    });
  }

  /** Checks the conditions of all waiting callers. */
  notify(): void {
    for (const check of this.checks) check();
  }
}
