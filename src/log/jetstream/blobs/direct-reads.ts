import type { NatsConnection } from 'nats';
import { fromNatsError } from '../../../nats/errors.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Logger } from '../../../std/logger.ts';
import { asBuffer } from '../../../wire/codec/bytes.ts';

/** Milliseconds until a direct read counts as lost, and for which none is tried after a failure. */
const REQUEST_MS = 1000;
const PAUSE_MS = 10_000;

/** Options of {@link DirectReads}. */
export interface DirectReadsOptions {
  readonly nats: NatsConnection;
  readonly stream: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Reads messages from any replica of a stream. The replica sends the stored bytes, whereas the leader's API sends them as
 * base64 in JSON, which costs both sides much more CPU time. Only for messages that never change.
 */
export class DirectReads {
  readonly #options: DirectReadsOptions;
  /** By `Clock.elapsed`. The pause keeps a hung replica from delaying every read. */
  #pausedUntil = -Infinity;

  constructor(options: DirectReadsOptions) {
    this.#options = options;
  }

  /** The message with that subject and sequence number. After `undefined`, the caller must ask the leader. Never rejects. */
  async get(subject: string, seq: number): Promise<Buffer | undefined> {
    const { nats, stream, clock } = this.#options;
    if (clock.elapsed() < this.#pausedUntil) return undefined;
    const api = `$JS.API.DIRECT.GET.${stream}`;
    try {
      const { headers, data } = await nats.request(api, JSON.stringify({ seq }), { timeout: REQUEST_MS });
      return headers?.get('Nats-Subject') === subject ? asBuffer(data) : undefined;
    } catch (error) {
      if (fromNatsError(error, 'reading').code === 'permission') this.#turnOff(api);
      else this.#pausedUntil = Math.max(this.#pausedUntil, clock.elapsed() + PAUSE_MS);
      return undefined;
    }
  }

  #turnOff(api: string): void {
    const message = `backlogs and large payloads are read slowly; allow the NATS user to publish to ${api}, and restart the broker`;
    if (this.#pausedUntil < Infinity) this.#options.logger.warn({}, message);
    this.#pausedUntil = Infinity;
  }
}
