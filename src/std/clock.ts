/** A pending call scheduled by {@link Clock.after}. */
export interface Timer {
  /** Prevents the call if it has not run yet. Cancelling twice is harmless. */
  cancel(): void;
}

/**
 * The only source of time and of deferred calls above the adapters.
 *
 * The simulation runs whole brokers on a virtual clock, so nothing outside `std/system.ts` may read the machine's clock
 * or set its timers.
 */
export interface Clock {
  /** Wall-clock time in milliseconds since the Unix epoch. It may jump, so safety never depends on it. */
  now(): number;
  /** Milliseconds since some moment in the past. Does not jump with {@link now}, but may stop while the machine sleeps. */
  elapsed(): number;
  /** Calls `run` once, after at least `ms` milliseconds. */
  after(ms: number, run: () => void): Timer;
  /** Calls `run` once, after input that is already waiting has been read. */
  soon(run: () => void): void;
}

/** Resolves after at least `ms` milliseconds, or as soon as the signal is aborted. */
export function sleep(clock: Pick<Clock, 'after'>, ms: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const onAbort = (): void => {
      timer.cancel();
      resolve();
    };
    const timer = clock.after(ms, () => {
      signal?.removeEventListener('abort', onAbort);
      resolve();
    });
    signal?.addEventListener('abort', onAbort, { once: true });
  });
}

/** The only source of randomness above the adapters. */
export interface Random {
  /** A uniform random number in [0, 1). */
  float(): number;
  /** A uniform random unsigned 32-bit integer. */
  uint32(): number;
  /** An unguessable string of `2 × bytes` lower-case hexadecimal digits. */
  token(bytes: number): string;
}
