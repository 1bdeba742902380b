import type { AccessControl, Caller } from '../auth/access-control.ts';
import { taskTokenIn } from '../auth/tokens.ts';
import { BulkOperations } from '../broker/admin/bulk-operations.ts';
import type { BrokerDrain, PodOptions } from '../broker/drain/drain.ts';
import { PodDrain } from '../broker/drain/drain.ts';
import type { Broker } from '../broker/broker.ts';
import type { ErasureCounts } from '../broker/erasure/erasures.ts';
import { Erasures } from '../broker/erasure/erasures.ts';
import { AgentList } from '../broker/queries/cluster/agent-list.ts';
import { ClusterInfo } from '../broker/queries/cluster/cluster-info.ts';
import type { NatsStatusOptions } from '../broker/queries/cluster/nats-status.ts';
import { NatsStatus } from '../broker/queries/cluster/nats-status.ts';
import { ShardViews } from '../broker/queries/cluster/shards.ts';
import { Stats } from '../broker/queries/cluster/stats.ts';
import type { BrokerStatus } from '../broker/queries/cluster/status.ts';
import { DeadLetterGroups } from '../broker/queries/dead-letters/groups.ts';
import { MailboxCounts } from '../broker/queries/mailboxes/counts.ts';
import { MailboxDemand } from '../broker/queries/mailboxes/demand.ts';
import { MailboxList } from '../broker/queries/mailboxes/list.ts';
import { TaskWatch } from '../broker/queries/mailboxes/watch.ts';
import { ClusterOverview } from '../broker/queries/overview/overview.ts';
import { ShardTasks } from '../broker/queries/tasks/shard-tasks.ts';
import type { Store } from '../cluster/store.ts';
import type { RecentLatencies } from '../obs/sliding-histogram.ts';
import type { Clock, Random } from '../std/clock.ts';
import type { Done } from '../std/done.ts';
import { toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import type { CallInfo } from '../transport/call-info.ts';
import { Backups } from './backup/backups.ts';
import type { ClientServices, TaskClient } from './client.ts';
import { Client } from './client.ts';
import type { ControlStore } from './controls/control-store.ts';
import { MailboxControls } from './controls/mailbox-controls.ts';
import { auditErasureEnd } from './erasure-audit.ts';
import { noticeServices } from './notices/client.ts';
import type { PayloadsOptions } from './payloads/payloads.ts';
import { Payloads } from './payloads/payloads.ts';
import type { NamespaceQuotas } from './quotas/namespace-quotas.ts';
import type { QuotaLimits } from './quotas/quotas.ts';
import { Quotas } from './quotas/quotas.ts';
import { CardStore } from './registry/card-store.ts';
import { KnownMailboxes } from './registry/known-mailboxes.ts';
import { SessionAcceptor } from './sessions/acceptor.ts';
import { Backpressure } from './sessions/backpressure.ts';
import type { SessionSettings } from './sessions/session.ts';
import { Subscriptions } from './sessions/subscriptions.ts';
import { TokenHolder } from './task-tokens/holder.ts';
import { TaskTokens } from './task-tokens/task-tokens.ts';
import { TaskEvents } from './tasks/events.ts';
import { ForeignIds } from './tasks/foreign-ids.ts';
import { TaskHistory } from './tasks/history.ts';
import { TaskLookup } from './tasks/lookup.ts';
import { Publisher } from './tasks/publisher.ts';
import { RerunMarks } from '../broker/repair/rerun-marks.ts';
import { SettleById } from './tasks/settle-by-id.ts';
import { TaskSteps } from './tasks/steps.ts';
import { TaskTrees } from './trees/task-trees.ts';
import type { WebhookSettings } from './webhooks/webhooks.ts';
import { Webhooks } from './webhooks/webhooks.ts';

/**
 * The only way from a front end to the broker. A front end authenticates each call, and gets a {@link Client} that is
 * bound to the caller.
 *
 * Create the API before the broker starts, because the constructor registers the RPCs that other brokers call.
 */
export class Api {
  /** Stop them before the broker. */
  readonly webhooks: Webhooks;
  private readonly access: AccessControl;
  private readonly broker: Broker;
  private readonly clock: Clock;
  private readonly services: ClientServices;

  constructor(options: ApiOptions) {
    this.access = options.access;
    this.broker = options.broker;
    this.clock = options.clock;
    this.webhooks = new Webhooks({ ...options, clientOf: (caller) => new Client(this.services, caller) });
    this.services = { ...createServices(options), webhooks: this.webhooks };
  }

  /**
   * Authenticates a call. `done` is called synchronously unless a JWT must be verified. The error is `unauthenticated`
   * or, for the namespace that the call names, `permission` or `invalid`. A task token is refused with `permission`.
   */
  authenticate(call: CallInfo, done: Done<Client>): void {
    this.access.authenticate(call, (error, caller) => {
      if (error) done(error, undefined);
      else done(undefined, new Client(this.services, caller));
    });
  }

  /**
   * Like {@link authenticate}, but also accepts a task token.
   *
   * @param queryToken a token from the URL, which takes precedence over the header. It must be a task token, so that
   * long-lived credentials stay out of URLs.
   */
  authenticateForTask(call: CallInfo, queryToken: string | undefined, done: Done<TaskClient>): void {
    const { access, clock, services } = this;
    const token = queryToken ?? taskTokenIn(call.authorization);
    if (token === undefined) return this.authenticate(call, done);
    const clientOf = (caller: Caller): Client => new Client(services, caller);
    services.taskTokens
      .verify(token, call)
      .then((claims) => new TokenHolder(claims, call, { access, clock, clientOf }))
      .then(
        (holder) => done(undefined, holder),
        (error: unknown) => done(toHubError(error), undefined),
      );
  }

  /** The id of this broker. */
  get brokerId(): string {
    return this.broker.id;
  }

  /** Whether the cluster counts a broker as live. Undefined if this broker is standalone, isolated or not ready. */
  isBrokerLive(id: string): boolean | undefined {
    const { cluster, phase } = this.broker;
    return phase === 'ready' && cluster.isReachable ? cluster.isLive(id) : undefined;
  }

  /** The size of the largest input, see `limits.chunkBytes`. */
  get chunkBytes(): number {
    return this.broker.streamLimits.chunkBytes;
  }

  /** The number of open readers of task events. */
  get readers(): number {
    return this.services.events.readers;
  }

  /** The unfinished erasures of the cluster. */
  get erasures(): ErasureCounts {
    return this.services.admin.erasures.counts();
  }

  /** Calls `listener` now and after each change of the broker's phase or disk, with whether the broker accepts tasks. */
  watchReadiness(listener: (isReady: boolean) => void): void {
    const { broker } = this;
    const report = (): void => listener(broker.phase === 'ready' && !broker.log.disk?.isHung);
    report();
    broker.watch(report);
    broker.log.disk?.onChange(report);
  }
}

/** The dependencies of an {@link Api}. */
export interface ApiOptions {
  readonly broker: Broker;
  readonly access: AccessControl;
  /** Holds the key that signs task tokens, and the erasures. */
  readonly store: Store;
  /** Holds the pauses and throttles that are set at run time. */
  readonly controls: ControlStore;
  /** Returns the store for the cards of the registry, and opens it if necessary. */
  readonly openCards: () => Promise<Store>;
  readonly status: BrokerStatus;
  readonly drain: BrokerDrain;
  readonly namespaceQuotas: NamespaceQuotas;
  readonly latencies: RecentLatencies;
  readonly limits: QuotaLimits & PayloadsOptions['limits'] & { readonly readers: number };
  readonly payloadRetention: Pick<PayloadsOptions, 'graceMs' | 'historyBytes' | 'historySealedBytes'>;
  readonly settings: SessionSettings;
  /** The kind of log: `memory`, `file` or `jetstream`. */
  readonly logKind: string;
  readonly pod: PodOptions;
  readonly natsConnection?: NatsStatusOptions['natsConnection'];
  /** `undefined` while webhooks are off. */
  readonly webhooks?: WebhookSettings | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

function createServices(options: ApiOptions): Omit<ClientServices, 'webhooks'> {
  const { broker, clock, random, logger, status, settings } = options;
  const quotas = new Quotas(options);
  const payloads = new Payloads({ ...options, ...options.payloadRetention });
  const lookup = new TaskLookup(broker);
  const history = new TaskHistory(broker, lookup);
  const publisher = new Publisher(broker, quotas, payloads, lookup, new ForeignIds(broker, history));
  const events = new TaskEvents(broker, clock, options.limits.readers);
  const subscriptions = new Subscriptions({ broker, clock, random, logger, quotas });
  const shards = new ShardViews(broker, status);
  const cards = new CardStore({ open: options.openCards, clock, logger });
  const bulk = new BulkOperations(broker, clock);
  const controls = new MailboxControls(broker, options.controls, clock);
  const counts = new MailboxCounts(broker);
  const erasures = new Erasures({
    ...options,
    collector: payloads.collector,
    ended: (erasure) => auditErasureEnd(options.access.audit, erasure),
  });
  return {
    clock,
    publisher,
    lookup,
    payloads,
    subscriptions,
    sessions: new SessionAcceptor({ broker, clock, random, settings, quotas, publisher, lookup, payloads }),
    backpressure: new Backpressure(broker.overload, clock),
    localHubs: { clock, random, logger },
    events,
    random,
    schedules: broker,
    rerunMarks: new RerunMarks(broker.router, broker),
    steps: new TaskSteps(broker, events),
    history,
    trees: new TaskTrees({ broker, history, clock }),
    taskTokens: new TaskTokens({ store: options.store, history, audit: options.access.audit, clock, random }),
    taskLists: { broker, shardTasks: new ShardTasks(broker, clock), clock },
    deadLetterGroups: new DeadLetterGroups(broker, clock),
    demand: new MailboxDemand(broker),
    watch: new TaskWatch(broker.router, broker.shardMap),
    settleById: new SettleById({ broker, clock, taskBytes: settings.taskBytes, subscriptions }),
    cluster: new ClusterInfo(broker, status, options.logKind),
    registry: {
      broker,
      clock,
      cards,
      counts,
      known: new KnownMailboxes(broker, counts, clock),
    },
    notices: noticeServices({ broker, clock, subscriptions, quotas, taskBytes: settings.taskBytes }),
    overview: new ClusterOverview(options),
    admin: {
      broker,
      shards,
      mailboxes: new MailboxList(broker, clock),
      agents: new AgentList(broker),
      stats: new Stats({ ...options, shards }),
      bulk,
      controls,
      backups: new Backups({ ...options, bulk, controls, cards, payloads, erasures }),
      erasures,
      pod: new PodDrain({ broker, drain: options.drain, ...options.pod }),
      nats: new NatsStatus(options),
    },
  };
}
