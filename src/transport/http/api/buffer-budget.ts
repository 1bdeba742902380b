import { limitReached } from '../../../std/errors.ts';

/** Bounds the memory of all request bodies and unread responses of the API, or of other calls. */
export class BufferBudget {
  readonly #limit: number;
  readonly #key: string;
  #total = 0;

  /** @param key the configuration key of the limit, for errors. */
  constructor(limitBytes: number, key = 'http.apiMaxBufferBytes') {
    this.#limit = limitBytes;
    this.#key = key;
  }

  /** Opens the reservation of one exchange, which is released when `signal` is aborted. */
  reserve(signal: AbortSignal): Reservation {
    let held = 0;
    const resize = (bytes: number): void => {
      const charged = bytes <= FREE_BYTES || signal.aborted ? 0 : bytes;
      const others = this.#total - held;
      // A single buffer above the limit is accepted, or its request could never succeed.
      if (charged > held && others > 0 && others + charged > this.#limit)
        throw limitReached(this.#key, 'the buffers for requests and responses are full', 1000);
      this.#total = others + charged;
      held = charged;
    };
    signal.addEventListener('abort', () => resize(0), { once: true });
    return { resize };
  }
}

/** The memory that one exchange holds. */
export interface Reservation {
  /** Sets the size of the buffer. @throws HubError `exhausted` if it grows beyond the budget. */
  resize(bytes: number): void;
}

/** Returns a function that adds a buffer to `whole`, which is charged with the sum of them. */
export function divide(whole: Reservation): () => Reservation {
  let sum = 0;
  return () => {
    let held = 0;
    const resize = (bytes: number): void => {
      whole.resize(sum - held + bytes);
      sum += bytes - held;
      held = bytes;
    };
    return { resize };
  };
}

/** Buffers up to this size are never refused. The connection limit bounds them. */
const FREE_BYTES = 16 * 1024;
