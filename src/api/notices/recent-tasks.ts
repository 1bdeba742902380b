import type { Broker } from '../../broker/broker.ts';
import { text } from '../../broker/rpc/method.ts';
import type { BrokerRpc } from '../../broker/rpc/router.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import { callAll } from '../admin/call-all.ts';

const CAPACITY = 32_768;
const CLAIMS = 4096;

/**
 * The mailboxes of the latest tasks, by id. An ended task is found only by mailbox and id, or in the search index, which
 * lags behind and may be absent.
 */
export class RecentTasks {
  readonly #mailboxes = new BoundedCache<string>(CAPACITY);
  readonly #claims = new BoundedCache<true>(CLAIMS);
  readonly #rpc: BrokerRpc<string, string>;

  constructor({ router }: Broker) {
    this.#rpc = router.defineBrokerRpc({ name: 'RecentTask', request: text, response: text }, (key, done) =>
      done(undefined, this.#mailboxes.get(key) ?? ''),
    );
  }

  add(namespace: string, taskId: string, mailbox: string): void {
    this.#mailboxes.set(`${namespace}/${taskId}`, mailbox);
  }

  /** See `NoticeClient.claim`. */
  claim(namespace: string, taskId: string): (() => void) | undefined {
    const key = `${namespace}/${taskId}`;
    if (this.#claims.get(key)) return undefined;
    this.#claims.set(key, true);
    return () => this.#claims.delete(key);
  }

  /** Asks all brokers. */
  async find(namespace: string, taskId: string): Promise<string[]> {
    const responses = await callAll(this.#rpc, `${namespace}/${taskId}`);
    return [...new Set(responses.flatMap(({ response }) => response || []))];
  }
}
