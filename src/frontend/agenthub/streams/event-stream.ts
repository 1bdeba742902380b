import type { StreamSink } from '../../../api/sessions/subscription.ts';
import { statusOf } from '../../../obs/internal-errors.ts';
import type { ServerCall } from '../../../transport/grpc/call.ts';

/** The response stream of a subscription. It stays usable after its end, because a subscription opens in steps. */
export class EventStream implements StreamSink {
  readonly peer: string;
  isOpen = true;
  /** Whether the broker has ended the stream, and not the client. */
  hasFailed = false;
  readonly #call: ServerCall<Buffer, Buffer>;
  /** Resolves when all earlier calls of {@link writeWhenReady} have written, and the stream has room. */
  #ready = Promise.resolve();
  #wake = (): void => {};
  #onFlushed = (): void => {};

  constructor(call: ServerCall<Buffer, Buffer>) {
    this.#call = call;
    this.peer = call.getPeer();
    call.on('close', () => {
      this.isOpen = false;
      this.#wake();
      this.#onFlushed();
    });
  }

  /** An empty event stands for one that a filter has dropped. */
  write(event: Buffer, written?: () => void): void {
    if (event.length > 0) this.#call.write(event, written);
    else written?.();
  }

  /** Encodes and writes an event when the stream has room, so that a slow client holds no copies. Never rejects. */
  writeWhenReady(encode: () => Buffer | undefined): Promise<void> {
    this.#ready = this.#ready
      .then(() => this.#writeAndWait(this.isOpen ? encode() : undefined))
      .catch((error: unknown) => this.fail(error));
    return this.#ready;
  }

  /** Like {@link writeWhenReady}, but resolves when the event has reached the socket, or the stream has ended. One at a time. */
  writeAndFlush(event: Buffer): Promise<void> {
    return new Promise((resolve) => {
      this.#onFlushed = resolve;
      this.#ready = this.#ready
        .then(() => (this.isOpen ? this.#writeAndWait(event, resolve) : resolve()))
        .catch((error: unknown) => this.fail(error));
    });
  }

  fail(error: unknown): void {
    if (!this.isOpen) return;
    this.hasFailed = true;
    this.#call.fail(statusOf(error));
  }

  onClose(listener: () => void): void {
    if (this.isOpen) this.#call.on('close', listener);
    else void Promise.resolve().then(listener);
  }

  #writeAndWait(event: Buffer | undefined, flushed?: () => void): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
      const taken = (): void => {
        resolve();
        flushed?.();
      };
      if (!event || this.#call.write(event, taken) || !this.isOpen) resolve();
    });
  }
}
