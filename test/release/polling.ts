import { setTimeout as sleep } from 'node:timers/promises';

/** Long enough that polling does not starve the broker. */
const INTERVAL_MS = 100;

/** Repeats a call while the broker answers `unavailable`, as it does while shards move or NATS is slow. */
export async function whenAvailable<T>(call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      // Each version of the SDK has its own HubError class.
      if ((error as { code?: unknown }).code !== 'unavailable') throw error;
    }
    await sleep(INTERVAL_MS);
  }
}

/** Resolves when a condition that queries the broker holds. */
export async function poll(condition: () => Promise<boolean>): Promise<void> {
  while (!(await whenAvailable(condition))) await sleep(INTERVAL_MS);
}
