import { HubError, limitReached } from '../std/errors.ts';
import { PREFIX_BYTES } from './stream.ts';

/** So much memory is taken for a message before it comes. */
const FIRST_BYTES = 64 * 1024;
const NOTHING = Buffer.alloc(0);

/**
 * Cuts the body of a request into messages
 * (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md, "Length-Prefixed-Message").
 */
export class MessageReader {
  #message: Buffer | undefined;
  readonly #most: number;
  /** A prefix that did not come in one piece. */
  #prefix = NOTHING;
  #prefixed = 0;
  /** The message that is coming, in a buffer that grows with it. */
  #body = NOTHING;
  #length = 0;
  #filled = 0;

  /** @param most the size of the largest message that is accepted, in bytes. */
  constructor(most: number) {
    this.#most = most;
  }

  /** Whether the body would end in the middle of a message. */
  get isWithin(): boolean {
    return this.#prefixed > 0;
  }

  /** The memory that an incomplete message takes, in bytes. */
  get heldBytes(): number {
    return this.#body.length;
  }

  /**
   * Reads `bytes[at, end)` until a message is complete, and returns where that is, or `end`.
   *
   * @throws HubError `exhausted` if the message is too large, `invalid` if it is compressed.
   */
  next(bytes: Buffer, at: number, end: number): number {
    if (this.#prefixed === 0 && end - at >= PREFIX_BYTES) {
      const start = at + PREFIX_BYTES;
      const length = this.#check(bytes, at);
      if (end - start >= length) {
        // The bytes are part of something larger, which would stay in memory with the message.
        this.#message = Buffer.from(bytes.subarray(start, start + length));
        return start + length;
      }
    }
    return this.#collect(bytes, at, end);
  }

  /** Returns the message that {@link next} has completed, if any, and forgets it: the next one may be long in coming. */
  take(): Buffer | undefined {
    const message = this.#message;
    this.#message = undefined;
    return message;
  }

  #check(prefix: Buffer, at: number): number {
    const length = prefix.readUInt32BE(at + 1);
    if (prefix[at] !== 0)
      throw new HubError('invalid', 'a message is compressed, and no grpc-encoding says how');
    if (length > this.#most) {
      throw limitReached(
        'grpc.maxMessageBytes',
        `the message has ${length} bytes, and may have ${this.#most}`,
      );
    }
    return length;
  }

  #collect(bytes: Buffer, start: number, end: number): number {
    let at = start;
    if (this.#prefixed < PREFIX_BYTES) {
      if (this.#prefixed === 0) this.#prefix = Buffer.allocUnsafe(PREFIX_BYTES);
      const size = Math.min(PREFIX_BYTES - this.#prefixed, end - at);
      bytes.copy(this.#prefix, this.#prefixed, at, at + size);
      at += size;
      this.#prefixed += size;
      if (this.#prefixed < PREFIX_BYTES) return at;
      this.#length = this.#check(this.#prefix, 0);
      this.#prefix = NOTHING;
      this.#body = Buffer.allocUnsafe(Math.min(this.#length, FIRST_BYTES));
    }
    const size = Math.min(this.#length - this.#filled, end - at);
    const filled = this.#filled + size;
    if (filled > this.#body.length) {
      const larger = Buffer.allocUnsafe(Math.min(this.#length, Math.max(2 * this.#body.length, filled)));
      this.#body.copy(larger, 0, 0, this.#filled);
      this.#body = larger;
    }
    bytes.copy(this.#body, this.#filled, at, at + size);
    this.#filled = filled;
    if (filled === this.#length) {
      this.#message = this.#body;
      this.#body = NOTHING;
      this.#prefixed = this.#filled = 0;
    }
    return at + size;
  }
}
