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

  constructor(options: Omit<NatsStoreOptions, 'bucket'>) {
    // Without metrics: the connection would replace that of the cluster's bucket there, and is closed after a refusal.
    this.#options = { ...options, bucket: 'cards', metrics: undefined };
  }

  /** Opens or creates the bucket, once. Rejects with `unavailable`, or with `precondition` if NATS refuses it. */
  async open(): Promise<Store> {
    if (this.#isClosed) throw new HubError('unavailable', 'the broker is stopping');
    const store = await (this.#opening ??= NatsStore.open(this.#options).catch((error: unknown) => {
      this.#opening = undefined;
      throw this.#refusal(toHubError(error));
    }));
    return {
      get: (key, done) => store.get(key, (error, found) => done(error && this.#fault(error), found)),
      put: (key, value, revision, done) =>
        store.put(key, value, revision, (error, written) => done(error && this.#fault(error), written)),
      remove: (key, revision, done) =>
        store.remove(key, revision, (error) => done(error && this.#fault(error))),
      watch: (changed, ready) => store.watch(changed, ready),
    };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const store = await this.#opening?.catch(() => undefined);
    await store?.close();
  }

  /** The error of an operation on the open bucket. The remedies for a full log do not apply to cards. */
  #fault(cause: HubError): HubError {
    if (cause.code === 'conflict') return cause;
    if (cause.code !== 'exhausted') return this.#refusal(cause);
    const stream = bucketStream(this.#options.prefix, 'cards');
    const message = `NATS has no room in the stream ${stream}; delete unused cards, or increase the storage of NATS`;
    return new HubError('exhausted', message, { cause });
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
