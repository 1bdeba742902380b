import type { AccessControl, Caller } from '../../auth/access-control.ts';
import { Permissions } from '../../auth/policy/permissions.ts';
import type { Principal } from '../../auth/policy/principal.ts';
import { loopback } from '../../auth/policy/principal.ts';
import type { Broker } from '../../broker/broker.ts';
import type { Store } from '../../cluster/store.ts';
import { WEBHOOKS_NAMESPACE } from '../../core/namespace.ts';
import type { Clock, Random } from '../../std/clock.ts';
import type { Logger } from '../../std/logger.ts';
import type { Client } from '../client.ts';
import { SigningKeys, WEBHOOK_KEY_DOCUMENT } from '../task-tokens/signing-key.ts';
import { AllowList } from './allow-list.ts';
import type { WebhookFormats } from './format.ts';
import type { Network } from './network.ts';
import type { RegistrarServices } from './registrar.ts';
import { Registrar } from './registrar.ts';
import { Seal } from './seal.ts';
import { Sender } from './sender.ts';
import { Slots } from './slots.ts';
import { SubscriptionQuota } from './subscription-quota.ts';
import { SubscriptionStore } from './subscription-store.ts';
import type { WebhookClient } from './webhook-client.ts';
import type { WebhookWorkerOptions } from './worker.ts';
import { WebhookWorker } from './worker.ts';

/**
 * The webhooks of a broker. Each webhook is a task in a reserved namespace, and every broker that is ready works on those
 * tasks. Create this before the broker starts.
 */
export class Webhooks {
  readonly #options: WebhooksOptions;
  readonly #quota: SubscriptionQuota;
  #services: (RegistrarServices & WebhookWorkerOptions) | undefined;
  #worker: WebhookWorker | undefined;

  constructor(options: WebhooksOptions) {
    const { broker, clock, webhooks } = options;
    this.#options = options;
    this.#quota = new SubscriptionQuota(broker, clock, webhooks?.maxPerNamespace ?? 0);
    broker.watch((phase) => {
      const services = phase === 'ready' ? this.#enabled() : undefined;
      if (services) this.#worker ??= new WebhookWorker(services);
      else void this.stop();
    });
  }

  /** The webhooks as a caller may use them. */
  of(caller: Caller): WebhookClient {
    return new Registrar(this.#enabled(), caller, this.#options.clientOf(caller));
  }

  /** Leaves the webhooks in progress to other brokers, or to the next start. */
  async stop(): Promise<void> {
    const worker = this.#worker;
    this.#worker = undefined;
    await worker?.stop();
  }

  /** Not in the constructor, because the API can't create clients before it has this object. */
  #enabled(): (RegistrarServices & WebhookWorkerOptions) | undefined {
    const { webhooks: settings, broker, store, clock, random, logger } = this.#options;
    if (!settings || this.#services) return this.#services;
    const allowList = new AllowList(settings.allow, settings.allowNetworks);
    const seal = new Seal(new SigningKeys(store, clock, random, WEBHOOK_KEY_DOCUMENT));
    const client = this.#clientIn(WEBHOOKS_NAMESPACE);
    return (this.#services = {
      ...settings,
      broker,
      allowList,
      seal,
      client,
      clientIn: (namespace) => this.#clientIn(namespace),
      store: new SubscriptionStore(client, seal, this.#quota),
      sender: new Sender({ ...settings, allowList, clock }),
      slots: new Slots(settings.concurrency),
      metrics: broker.metrics,
      clock,
      random,
      logger,
    });
  }

  /** The broker itself, as an administrator of one namespace. */
  #clientIn(namespace: string): Client {
    const { access, clientOf } = this.#options;
    const principal: Principal = { ...loopback('admin'), name: 'broker:webhooks', namespace };
    const call = { peer: 'in-process', action: 'webhooks' };
    return clientOf(access.delegated(principal, Permissions.of(principal, undefined), call));
  }
}

/** The dependencies of {@link Webhooks}. */
export interface WebhooksOptions {
  /** `undefined` while webhooks are off. */
  readonly webhooks?: WebhookSettings | undefined;
  readonly broker: Pick<
    Broker,
    'router' | 'cluster' | 'history' | 'shardMap' | 'metrics' | 'watch' | 'childCreator'
  >;
  readonly access: AccessControl;
  readonly store: Store;
  readonly clientOf: (caller: Caller) => Client;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** The configuration keys `webhooks.*`, and what the composition root provides. */
export interface WebhookSettings {
  readonly allow: readonly string[];
  readonly allowNetworks: readonly string[];
  /** The current signing secrets. */
  readonly secrets: () => readonly string[];
  readonly timeoutMs: number;
  readonly maxAttempts: number;
  readonly backoffMs: number;
  readonly concurrency: number;
  readonly maxPerTask: number;
  readonly maxPerNamespace: number;
  readonly formats: WebhookFormats;
  readonly network: Network;
}
