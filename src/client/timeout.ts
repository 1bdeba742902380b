import type { Clock } from '../std/clock.ts';

/** Resolves when `promise` does, or after `ms` milliseconds. */
export async function withTimeout(clock: Clock, ms: number, promise: Promise<unknown>): Promise<void> {
  const late = Promise.withResolvers<void>();
  const timer = clock.after(ms, late.resolve);
  await Promise.race([promise, late.promise]);
  timer.cancel();
}
