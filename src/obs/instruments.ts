import type { Clock } from '../std/clock.ts';

/** A monotonic counter. Adding takes about a nanosecond and allocates nothing, unlike prom-client's `inc`. */
export class Counter {
  #value = 0;

  /** `n` must not be negative. */
  add(n = 1): void {
    this.#value += n;
  }

  get value(): number {
    return this.#value;
  }
}

/**
 * A histogram. Observing a value allocates nothing. It tries the last bucket first, because the values of a batch are
 * alike, and then searches from the lowest bound: for one or two dozen bounds, that was measured to be twice as fast
 * as a binary search (7-9 ns against 15-20 ns).
 */
export class Histogram {
  /** Upper bounds, inclusive, ascending. */
  readonly bounds: Float64Array;
  readonly #counts: Float64Array;
  #sum = 0;
  #last = 0;
  #peak = 0;

  constructor(bounds: readonly number[]) {
    this.bounds = Float64Array.from(bounds);
    this.#counts = new Float64Array(bounds.length + 1);
  }

  /** Counts `value`, in the unit of the bounds. Negative values, as after a clock was set back, count as 0. */
  observe(value: number): void {
    const seen = value > 0 ? value : 0;
    const bounds = this.bounds;
    let bucket = this.#last;
    if (seen > (bounds[bucket] ?? Infinity) || (bucket > 0 && seen <= (bounds[bucket - 1] as number))) {
      bucket = 0;
      while (bucket < bounds.length && seen > (bounds[bucket] as number)) bucket++;
      this.#last = bucket;
    }
    (this.#counts[bucket] as number) += 1;
    this.#sum += seen;
    if (seen > this.#peak) this.#peak = seen;
  }

  /** The largest value since the last call; 0 if there was none. */
  takePeak(): number {
    const peak = this.#peak;
    this.#peak = 0;
    return peak;
  }

  get sum(): number {
    return this.#sum;
  }

  /** Number of values up to each bound, and finally of all values. */
  cumulative(): Float64Array {
    let seen = 0;
    return this.#counts.map((count) => (seen += count));
  }
}

/**
 * One instrument per value of a label. After the first `maxValues` values, all others share the instrument `other`, so
 * that clients can't exhaust memory with label values. Callers should keep the instrument instead of looking it up
 * again.
 */
export class Labelled<T> {
  readonly #maxValues: number;
  readonly #create: (value: string) => T;
  readonly #instruments = new Map<string, T>();
  /** The last value that was looked up, because the next one is often the same. */
  #value: string | undefined;
  #last: T | undefined;

  constructor(maxValues: number, create: (value: string) => T) {
    this.#maxValues = maxValues;
    this.#create = create;
  }

  of(value: string): T {
    if (value === this.#value) return this.#last!;
    this.#last = this.#instruments.get(value) ?? this.#add(value);
    this.#value = value;
    return this.#last;
  }

  /** The label of a value's instrument: the value itself, or `other`. */
  label(value: string): string {
    this.of(value);
    return this.#instruments.has(value) ? value : OTHER;
  }

  /** All values and their instruments, in order of first use. */
  entries(): IterableIterator<[string, T]> {
    return this.#instruments.entries();
  }

  #add(value: string): T {
    if (this.#instruments.size >= this.#maxValues && value !== OTHER) return this.of(OTHER);
    const instrument = this.#create(value);
    this.#instruments.set(value, instrument);
    return instrument;
  }
}

/** The label value for all values beyond the limit of a {@link Labelled}. */
export const OTHER = 'other';

/** Reads closer together than this return the same rate, because a shorter interval is too noisy. */
const MIN_INTERVAL_MS = 100;
const WINDOW_MS = 10_000;
/** The window of the rates that load balancing acts on, in milliseconds. */
export const BALANCING_WINDOW_MS = 2000;

/**
 * How fast a total grows, per second, as an exponentially weighted moving average that follows 63 % of a change
 * within `windowMs`. It does no work between reads; after a long pause it is the average since the last read. Time
 * before the first read has no weight, as in Adam's bias correction (https://arxiv.org/abs/1412.6980 §3), so that a
 * new rate isn't too low.
 */
export class Rate {
  readonly #clock: Clock;
  readonly #total: () => number;
  readonly #windowMs: number;
  #readAt: number;
  #readTotal: number;
  #weighted = 0;
  #weight = 0;

  constructor(clock: Clock, total: () => number, windowMs = WINDOW_MS) {
    this.#clock = clock;
    this.#total = total;
    this.#windowMs = windowMs;
    this.#readAt = clock.now();
    this.#readTotal = total();
  }

  perSecond(): number {
    const now = this.#clock.now();
    const elapsed = now - this.#readAt;
    if (elapsed >= MIN_INTERVAL_MS) {
      const total = this.#total();
      const kept = Math.exp(-elapsed / this.#windowMs);
      // The total may have been reset, as for a shard that moved away and back.
      const increase = total < this.#readTotal ? total : total - this.#readTotal;
      this.#weighted = this.#weighted * kept + (increase / elapsed) * 1000 * (1 - kept);
      this.#weight = this.#weight * kept + (1 - kept);
      this.#readTotal = total;
    }
    if (elapsed >= MIN_INTERVAL_MS || elapsed < 0) this.#readAt = now;
    return this.#weight === 0 ? 0 : this.#weighted / this.#weight;
  }
}
