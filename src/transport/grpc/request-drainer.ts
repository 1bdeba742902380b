import type { ServerHttp2Stream } from 'node:http2';
import { constants } from 'node:http2';
import type { Clock } from '../../std/clock.ts';

/** How long a client has to end a request that has been answered. A busy proxy needs hundreds of milliseconds. */
const DRAIN_MS = 1000;

/**
 * Ends the requests that were answered before they were complete (https://www.rfc-editor.org/rfc/rfc9113#section-8.1).
 * grpc-js would keep such a stream until the client closes it.
 *
 * The server's reset is delayed, because proxies send their own reset after such an answer. Node counts a reset of a
 * closed stream against the connection, but does not report it.
 */
export class RequestDrainer {
  readonly #clock: Clock;
  readonly #draining = new WeakSet<ServerHttp2Stream>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Watches a new stream. Call it before grpc-js handles the stream. */
  open(stream: ServerHttp2Stream): void {
    // Node itself resets an answered stream that was neither read nor paused, such as that of an unknown method.
    stream.pause().once('finish', () => this.#drain(stream));
  }

  /** Whether a stream ends with a reset other than the delayed one. Call it while the stream closes, because Node then forgets its state. */
  isReset(stream: ServerHttp2Stream): boolean {
    if (stream.rstCode !== constants.NGHTTP2_NO_ERROR || stream.state.localClose !== 1) return true;
    return this.#draining.has(stream) && !stream.readableEnded;
  }

  #drain(stream: ServerHttp2Stream): void {
    if (stream.readableEnded) return;
    stream.resume();
    if (stream.closed || stream.state.remoteClose === 1) return;
    this.#draining.add(stream);
    this.#clock.after(DRAIN_MS, () => {
      this.#draining.delete(stream);
      // Flow control may still hold back the status.
      if (stream.state.localClose === 0) this.#drain(stream);
      else stream.close();
    });
  }
}
