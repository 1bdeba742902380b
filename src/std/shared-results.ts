import type { Clock } from './clock.ts';

interface Entry<T> {
  readonly result: Promise<T>;
  readonly startedAt: number;
  isPending: boolean;
}

/** Lets callers share a computation while it runs, and its result until that is `maxAgeMs` old. Errors are not kept. */
export class SharedResults<T> {
  readonly #clock: Pick<Clock, 'elapsed'>;
  readonly #maxAgeMs: number;
  readonly #entries = new Map<string, Entry<T>>();

  constructor(clock: Pick<Clock, 'elapsed'>, maxAgeMs: number) {
    this.#clock = clock;
    this.#maxAgeMs = maxAgeMs;
  }

  /** The result for `key`. Callers must not modify it. */
  get(key: string, compute: () => Promise<T>): Promise<T> {
    const now = this.#clock.elapsed();
    for (const [other, { isPending, startedAt }] of this.#entries)
      if (!isPending && now - startedAt >= this.#maxAgeMs) this.#entries.delete(other);
    const known = this.#entries.get(key);
    if (known) return known.result;
    const entry = { result: compute(), startedAt: now, isPending: true };
    this.#entries.set(key, entry);
    entry.result.then(
      () => (entry.isPending = false),
      () => this.#entries.delete(key),
    );
    return entry.result;
  }
}
