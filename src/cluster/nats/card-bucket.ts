import { HubError, retryable, toHubError } from '../../std/errors.ts';
import type { Store } from '../store.ts';
import { bucketStream } from './bucket.ts';
import type { NatsStoreOptions } from './store.ts';
import { NatsStore } from './store.ts';

/** The bucket for the cards of a cluster. It is opened on demand, so a broker starts even if NATS refuses it. */
export class CardBucket {
  readonly #options: NatsStoreOptions;
  #opening: Promise<NatsStore> | undefined;
  #isClosed = false;

  constructor(options: Omit<NatsStoreOptions, 'bucket' | 'pool'>) {
    this.#options = { ...options, bucket: 'cards' };
  }

  /** Opens or creates the bucket, once. Rejects with `unavailable`, or with `precondition` if NATS refuses it. */
  open(): Promise<Store> {
    if (this.#isClosed) return Promise.reject(new HubError('unavailable', 'the broker is stopping'));
    return (this.#opening ??= NatsStore.open(this.#options).catch((error: unknown) => {
      this.#opening = undefined;
      throw this.#refusal(toHubError(error));
    }));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const store = await this.#opening?.catch(() => undefined);
    await store?.close();
  }

  /** A client must not take the broker's missing permission or storage for its own. */
  #refusal(cause: HubError): HubError {
    if (retryable(cause) && cause.code !== 'exhausted') return cause;
    const stream = bucketStream(this.#options.prefix, 'cards');
    return new HubError('precondition', `the registry needs the stream ${stream} on NATS: ${cause.message}`, {
      cause,
    });
  }
}
