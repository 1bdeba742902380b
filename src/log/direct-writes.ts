import type { Clock } from '../std/clock.ts';

/** Larger writes come when there is much to do, which the thread pool lets go on meanwhile. In bytes. */
const SMALL_BYTES = 128 * 1024;
/** A write that takes no longer stops the thread about as long as a batch of tasks does. In milliseconds. */
const QUICK_MS = 0.5;
/** A disk that has once stopped the thread for so long is not trusted for {@link WARY_MS}, however quick it is. */
const STALL_MS = 100;
const WARY_MS = 60_000;

/**
 * Decides which durable writes the calling thread makes itself, instead of the thread pool: small ones, while the disk
 * is quick. Whatever they hold up would mostly wait for them anyway, and two threads fewer have to be woken for each.
 *
 * It goes by the last write, whichever way that went. So the first write to a disk is never direct, nor is any to a
 * slow one. And only one is in a turn of the event loop, because the answers to it leave when the turn is over.
 */
export class DirectWrites {
  readonly #clock: Clock;
  #isQuick = false;
  #isTurnUsed = false;
  #waryUntil = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether a write of so many bytes should be direct. */
  suits(bytes: number): boolean {
    return this.#isQuick && !this.#isTurnUsed && bytes <= SMALL_BYTES;
  }

  /** Call this when a write begins, and the returned function when it has ended. */
  time(isDirect: boolean): () => void {
    const clock = this.#clock;
    const began = clock.elapsed();
    if (isDirect) {
      this.#isTurnUsed = true;
      clock.soon(() => (this.#isTurnUsed = false));
    }
    return () => {
      const now = clock.elapsed();
      // The others also wait for this thread, so their time says less about the disk.
      if (isDirect && now - began > STALL_MS) this.#waryUntil = now + WARY_MS;
      this.#isQuick = now - began <= QUICK_MS && now >= this.#waryUntil;
    };
  }
}
