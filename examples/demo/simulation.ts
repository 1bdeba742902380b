import { setTimeout as sleep } from 'node:timers/promises';

/** A random whole number from `min` to `max`. */
export function between(min: number, max: number): number {
  return min + Math.floor(Math.random() * (max - min + 1));
}

/** A random item of a list that is not empty. */
export function pick<T>(items: readonly T[]): T {
  return items[between(0, items.length - 1)]!;
}

/** Waits for a random time, in place of a call to a model or a database. Rejects when the signal is aborted. */
export function delay(minMs: number, maxMs: number, signal: AbortSignal): Promise<void> {
  return sleep(between(minMs, maxMs), undefined, { signal });
}

/** Roughly the number of tokens that a model would count. */
export function tokensOf(text: string): number {
  return Math.ceil(text.length / 4);
}

/** Calls `arrive` about `perSecond` times a second, in waves, until the signal is aborted. */
export async function inWaves(perSecond: number, arrive: () => void, signal: AbortSignal): Promise<void> {
  const began = performance.now();
  while (!signal.aborted) {
    const seconds = (performance.now() - began) / 1000;
    // Two periods, so that the charts don't visibly repeat.
    const wave = 1 + 0.32 * Math.sin(seconds / 14) + 0.13 * Math.sin(seconds / 5.3);
    const gapMs = 1000 / (perSecond * wave);
    await delay(0.6 * gapMs, 1.4 * gapMs, signal).then(arrive, () => {});
  }
}
