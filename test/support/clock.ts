import type { Clock, Timer } from '../../src/std/clock.ts';

interface Pending {
  readonly at: number;
  /** Orders timers that are due at the same time. */
  readonly order: number;
  readonly run: () => void;
}

/** The default start of virtual time: a round number that looks like a wall-clock time. */
const START = 1_000_000_000_000;

/**
 * A clock that advances only on request, for complete brokers in one thread.
 *
 * Deferred calls run in the order in which they were made. So do timers that are due at the same millisecond, unless
 * `random` is given, which then draws their order.
 */
export class VirtualClock implements Clock {
  #now: number;
  #timerCount = 0;
  #deferred: (() => void)[] = [];
  #deferredStart = 0;
  /** The next one to run is the last. */
  readonly #timers: Pending[] = [];
  readonly #random: (() => number) | undefined;
  #set = 0;

  constructor(options: { start?: number; random?: () => number } = {}) {
    this.#now = options.start ?? START;
    this.#random = options.random;
  }

  now(): number {
    return this.#now + this.#set;
  }

  elapsed(): number {
    return this.#now;
  }

  /** Sets the wall clock forward by `ms`, or back if negative. Timers are not affected. */
  set(ms: number): void {
    this.#set += ms;
  }

  after(ms: number, run: () => void): Timer {
    const order = this.#random?.() ?? this.#timerCount++;
    const timer: Pending = { at: this.#now + Math.max(0, ms), order, run };
    let low = 0;
    let high = this.#timers.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (isBefore(timer, this.#timers[middle] as Pending)) low = middle + 1;
      else high = middle;
    }
    this.#timers.splice(low, 0, timer);
    return {
      cancel: () => {
        const index = this.#timers.indexOf(timer);
        if (index !== -1) this.#timers.splice(index, 1);
      },
    };
  }

  soon(run: () => void): void {
    this.#deferred.push(run);
  }

  /** Number of deferred calls and timers that have not run yet. */
  get pending(): number {
    return this.#deferred.length - this.#deferredStart + this.#timers.length;
  }

  /** When the next timer is due; `Infinity` if there is none. */
  get nextTimer(): number {
    return this.#timers.at(-1)?.at ?? Infinity;
  }

  /** Runs one call that is due now. Returns whether there was one. */
  tick(): boolean {
    const run = this.#deferred[this.#deferredStart];
    if (run !== undefined) {
      if (++this.#deferredStart === this.#deferred.length) {
        this.#deferred = [];
        this.#deferredStart = 0;
      }
      run();
      return true;
    }
    const timer = this.#timers.at(-1);
    if (timer === undefined || timer.at > this.#now) return false;
    this.#timers.pop();
    timer.run();
    return true;
  }

  /** Runs one call. If none is due, time passes until the next timer. Returns whether there was one. */
  step(): boolean {
    if (this.tick()) return true;
    if (this.#timers.length === 0) return false;
    this.#now = this.nextTimer;
    return this.tick();
  }

  /** Lets `ms` pass, and runs everything that becomes due. */
  advance(ms: number): void {
    const until = this.#now + ms;
    for (;;) {
      while (this.tick());
      if (this.nextTimer > until) break;
      this.#now = this.nextTimer;
    }
    this.#now = until;
  }

  /**
   * Runs everything, letting time pass, until nothing is left or `until` returns true.
   *
   * @throws Error after `limit` calls, as something must be keeping itself busy.
   */
  run(until: () => boolean = () => false, limit = 1_000_000): void {
    for (let calls = 0; !until() && this.step(); calls++) {
      if (calls === limit) throw new Error(`still busy after ${limit} calls`);
    }
  }

  /** Drops everything that is pending, as when the process dies. */
  clear(): void {
    this.#deferred = [];
    this.#deferredStart = 0;
    this.#timers.length = 0;
  }
}

function isBefore(a: Pending, b: Pending): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}
