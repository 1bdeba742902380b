import type { Clock, Timer } from '../std/clock.ts';

/** Milliseconds without an answer after which a question is sent once more. */
export const HEDGE_MS = 250;

/**
 * Asks JetStream a question that changes nothing, again and again until one of them is answered or fails ("hedged
 * requests": J. Dean and L. A. Barroso, The Tail at Scale, 2013).
 *
 * While servers elect a leader, they drop its questions without a word. A timeout that is long enough for a slow server
 * would end seconds after the election.
 */
export async function hedged<T>(clock: Clock, ask: () => Promise<T>): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  let next: Timer | undefined;
  const send = (): void => {
    ask().then(resolve, reject);
    next = clock.after(HEDGE_MS, send);
  };
  send();
  try {
    return await promise;
  } finally {
    next?.cancel();
  }
}
