/**
 * Divides the slots of a broker among its followers, so that a quarter stays for those with work to do.
 *
 * A follower that waits, for an event or for its receiver, keeps its slot while there is room. Otherwise the follower
 * that has made no progress for the longest time is evicted. One receiver gets at most 1/16 of the slots for requests.
 */
export class Slots {
  readonly #maxWaiting: number;
  readonly #maxRequests: number;
  readonly #waiting = new Set<Waiter>();
  /** By origin. */
  readonly #receivers = new Map<string, Receiver>();

  constructor(slots: number) {
    this.#maxWaiting = Math.floor((slots * 3) / 4);
    this.#maxRequests = Math.ceil(slots / 16);
  }

  /** Counts a follower as waiting, until the result is disposed of or the follower is evicted. */
  wait(waiter: Waiter): Disposable {
    const waiting = this.#waiting;
    waiting.add(waiter);
    if (waiting.size > this.#maxWaiting) {
      const longest = waiting.values().reduce((a, b) => (b.activeAt < a.activeAt ? b : a));
      waiting.delete(longest);
      longest.evict();
    }
    return { [Symbol.dispose]: () => void waiting.delete(waiter) };
  }

  /** Waits for the follower's turn at a receiver, which lasts until the result is disposed of. Rejects if `signal` aborts. */
  async turn(origin: string, waiter: Waiter, signal: AbortSignal): Promise<Disposable> {
    signal.throwIfAborted();
    const receiver = this.#receivers.get(origin) ?? { requests: 0, queue: new Set() };
    this.#receivers.set(origin, receiver);
    if (receiver.requests < this.#maxRequests) receiver.requests++;
    else await this.#queue(receiver, waiter, signal);
    return {
      [Symbol.dispose]: () => {
        const [next] = receiver.queue;
        if (next) next();
        else if (--receiver.requests === 0) this.#receivers.delete(origin);
      },
    };
  }

  #queue({ queue }: Receiver, waiter: Waiter, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        queue.delete(leave);
        this.#waiting.delete(waiter);
        signal.removeEventListener('abort', leave);
        if (signal.aborted) reject(signal.reason as Error);
        else resolve();
      };
      queue.add(leave);
      signal.addEventListener('abort', leave);
      this.wait(waiter);
    });
  }
}

/** A follower that waits. */
export interface Waiter {
  /** When it last made progress, in Unix milliseconds. */
  readonly activeAt: number;
  /** Makes it give up its slot. */
  evict(): void;
}

interface Receiver {
  requests: number;
  /** Each function passes the turn to a follower. */
  readonly queue: Set<() => void>;
}
