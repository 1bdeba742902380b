import type { Clock } from './clock.ts';
import { sleep } from './clock.ts';

/** How long and how often a condition is checked, in milliseconds. */
const WAIT_MS = 2000;
const POLL_MS = 5;

/** Waits a limited time for a condition that normally holds within moments. Resolves with whether it holds. */
export async function waitFor(clock: Clock, holds: () => boolean): Promise<boolean> {
  const deadline = clock.elapsed() + WAIT_MS;
  while (!holds() && clock.elapsed() < deadline) await sleep(clock, POLL_MS);
  return holds();
}
