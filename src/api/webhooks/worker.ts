import type { Broker } from '../../broker/broker.ts';
import { PermanentError, RetryLater } from '../../client/tasks/failures.ts';
import type { Hub } from '../../client/hub/hub.ts';
import type { TaskContext } from '../../client/job/task-context.ts';
import type { Timer } from '../../std/clock.ts';
import { messageOf, retryable } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { Client } from '../client.ts';
import type { FollowerServices } from './follower.ts';
import { Follower } from './follower.ts';
import type { Seal } from './seal.ts';
import { SUBSCRIPTIONS_MAILBOX } from './subscription.ts';
import { TargetReader } from './target-reader.ts';

/** The pause before the next attempt to open the session, in milliseconds. */
const RECONNECT_MS = 1000;
/** How long followers may take to save their cursors when the worker stops, in milliseconds. */
const STOP_MS = 1000;

/** Works on the mailbox of subscriptions from its creation until {@link stop}, with one follower for each delivery. */
export class WebhookWorker {
  readonly #options: WebhookWorkerOptions;
  readonly #followers = new Set<Follower>();
  #hub: Hub | undefined;
  #reconnect: Timer | undefined;
  #isStopped = false;

  constructor(options: WebhookWorkerOptions) {
    this.#options = options;
    void this.#run();
  }

  /** Releases all subscriptions, and closes the session. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#reconnect?.cancel();
    for (const follower of this.#followers) follower.handOver();
    await this.#close();
  }

  async #run(): Promise<void> {
    const { client, concurrency, clock, logger } = this.#options;
    try {
      this.#hub = await client.connect({ name: 'webhooks' });
      if (!this.#isStopped) {
        const worker = await this.#hub.work(
          SUBSCRIPTIONS_MAILBOX,
          (task, context) => this.#handle(task, context),
          { concurrency, window: concurrency, agent: '' },
        );
        await worker.closed;
      }
    } catch (error) {
      if (!this.#isStopped) logger.warn({ error: messageOf(error) }, 'this broker sends no webhooks for now');
    }
    await this.#close();
    if (!this.#isStopped) this.#reconnect = clock.after(RECONNECT_MS, () => void this.#run());
  }

  async #close(): Promise<void> {
    await this.#hub?.close({ graceMs: STOP_MS }).catch(() => {});
  }

  async #handle(task: { id: string; payload: Uint8Array }, context: TaskContext): Promise<string> {
    const { seal, clientIn, broker } = this.#options;
    const subscription = await seal.open(task).catch((error: unknown) => {
      throw retryable(error) ? new RetryLater(RECONNECT_MS) : error;
    });
    if (!subscription) throw new PermanentError('the task is not a webhook that this cluster has registered');
    if (this.#isStopped) throw new RetryLater(1);
    const hasHistory = broker.history.records !== undefined;
    const target = new TargetReader(subscription, clientIn(subscription.target.namespace), hasHistory);
    const follower = new Follower(subscription, target, context, this.#options);
    this.#followers.add(follower);
    try {
      return await follower.run();
    } finally {
      this.#followers.delete(follower);
    }
  }
}

/** The dependencies of a {@link WebhookWorker}. */
export interface WebhookWorkerOptions extends FollowerServices {
  readonly broker: Pick<Broker, 'history'>;
  /** An administrator in the namespace of webhooks. */
  readonly client: Client;
  /** Returns an administrator in a namespace. */
  readonly clientIn: (namespace: string) => Client;
  readonly seal: Seal;
  readonly concurrency: number;
  readonly logger: Logger;
}
