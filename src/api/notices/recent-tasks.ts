import type { Broker } from '../../broker/broker.ts';
import { callAll } from '../../broker/rpc/call-all.ts';
import { text } from '../../broker/rpc/method.ts';
import type { BrokerRpc } from '../../broker/rpc/broker-rpc.ts';
import { NamespaceCache } from './namespace-cache.ts';

const CAPACITY = 65_536;
const CLAIMS = 8192;
const MAX_MAILBOXES_PER_ID = 8;

/**
 * The mailboxes of the latest tasks, by id. An ended task is found only by mailbox and id, or in the search index, which
 * lags behind and may be absent.
 */
export class RecentTasks {
  /** The mailboxes of each id, one per line. */
  readonly #mailboxes = new NamespaceCache<string>(CAPACITY);
  readonly #claims = new NamespaceCache<true>(CLAIMS);
  readonly #rpc: BrokerRpc<string, string>;

  constructor({ router }: Pick<Broker, 'router'>) {
    this.#rpc = router.defineBrokerRpc({ name: 'RecentTask', request: text, response: text }, (key, done) => {
      const slash = key.indexOf('/');
      done(undefined, this.#mailboxes.get(key.slice(0, slash), key.slice(slash + 1)) ?? '');
    });
  }

  add(namespace: string, taskId: string, mailbox: string): void {
    const known = this.#mailboxes.get(namespace, taskId)?.split('\n') ?? [];
    const latest = [...new Set([mailbox, ...known])].slice(0, MAX_MAILBOXES_PER_ID);
    this.#mailboxes.set(namespace, taskId, latest.join('\n'));
  }

  /** See `NoticeClient.claim`. */
  claim(namespace: string, taskId: string): (() => void) | undefined {
    if (this.#claims.get(namespace, taskId)) return undefined;
    this.#claims.set(namespace, taskId, true);
    return () => this.#claims.delete(namespace, taskId);
  }

  /** Asks all brokers. */
  async find(namespace: string, taskId: string): Promise<string[]> {
    const responses = await callAll(this.#rpc, `${namespace}/${taskId}`);
    return [...new Set(responses.flatMap(({ response }) => (response ? response.split('\n') : [])))];
  }
}
