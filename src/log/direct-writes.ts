/** Larger writes come when there is much to do, which the thread pool lets go on meanwhile. In bytes. */
const SMALL_BYTES = 128 * 1024;
/** A write that takes no longer stops the thread about as long as a batch of tasks does. In milliseconds. */
const QUICK_MS = 0.5;
/** A disk that has once stopped the thread for so long is not trusted for {@link WARY_MS}, however quick it is in between. */
const STALL_MS = 100;
const WARY_MS = 60_000;

/**
 * Decides which writes the calling thread makes itself, instead of the thread pool: small ones, while the disk is quick.
 * Whatever they hold up would mostly wait for them anyway, and two threads fewer have to be woken for each.
 *
 * It goes by the last write, whichever way that went. So the first write to a disk is never direct, nor is any to a
 * slow one. Times are in milliseconds, from any clock that is not set.
 */
export class DirectWrites {
  #isQuick = false;
  #waryUntil = -Infinity;

  /** Whether a write of so many bytes should be direct. */
  suits(bytes: number): boolean {
    return this.#isQuick && bytes <= SMALL_BYTES;
  }

  /** Notes when a write has begun and ended. */
  took(began: number, ended: number, wasDirect: boolean): void {
    // The others also wait for this thread, so their time says less about the disk.
    if (wasDirect && ended - began > STALL_MS) this.#waryUntil = ended + WARY_MS;
    this.#isQuick = ended - began <= QUICK_MS && ended >= this.#waryUntil;
  }
}
