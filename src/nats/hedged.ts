import type { Clock, Timer } from '../std/clock.ts';

/** Milliseconds without a response after which the request is sent again. */
export const HEDGE_MS = 250;

/**
 * Repeats a read-only JetStream request until one attempt succeeds or fails ("hedged requests": J. Dean and L. A.
 * Barroso, The Tail at Scale, 2013).
 *
 * During a leader election, servers silently drop requests. A timeout that is long enough for a slow server would
 * expire seconds after the election.
 */
export async function hedged<T>(clock: Clock, request: () => Promise<T>): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  let next: Timer | undefined;
  const send = (): void => {
    request().then(resolve, reject);
    next = clock.after(HEDGE_MS, send);
  };
  send();
  try {
    return await promise;
  } finally {
    next?.cancel();
  }
}
